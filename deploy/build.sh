#!/usr/bin/env bash
# Builds kv-demo as one static program for Linux, and prints its path. image.sh and packages.sh pack it. It needs Rust by
# rustup, and a C compiler for musl and that architecture.
#
# usage: build.sh [ARCH [PROFILE]]     amd64 or arm64, without it this machine's; cargo's profile, without it release
set -euo pipefail
cd "$(dirname "$0")/.."
. deploy/common.sh
arch=${1:-$native} profile=${2:-release}
target=$(target_of "$arch")

compiler=${target%%-*}-linux-musl-gcc
if [ "$arch" = "$native" ]; then
    command -v "$compiler" >/dev/null || compiler=musl-gcc
    need "$compiler" "apt install musl-tools"
else
    # Debian's compiler for musl only starts the cross compiler, which also links.
    linker=${target%%-*}-linux-gnu-gcc
    cross=gcc-${linker%-gcc}
    for tool in "$compiler" "$linker"; do
        need "$tool" "dpkg --add-architecture $arch && apt update && apt install ${cross//_/-} musl-dev:$arch"
    done
    variable=${target^^}
    export "CARGO_TARGET_${variable//-/_}_LINKER=$linker"
fi
export "CC_${target//-/_}=$compiler"
rustup target add "$target" >&2
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}

# The image must stay small, so nearly all crates are optimised for size. Packages that are not named here keep their
# levels from Cargo.toml.
small=(--config 'profile.release.debug=false' --config 'profile.release.strip="symbols"' --config 'profile.release.opt-level="z"' \
    --config 'profile.release.lto="fat"' --config 'profile.release.codegen-units=1')
for crate in rumormill rumormill-coord rumormill-group rumormill-host rumormill-mio rumormill-redis rumormill-sim rumormill-store \
    kv-catalog kv-node bytes mio raft redb simple-dns tokio; do
    small+=(--config "profile.release.package.$crate.opt-level=\"z\"")
done
# The allocator and Lua are in C, and keep a little more speed.
for crate in libmimalloc-sys mlua-sys; do
    small+=(--config "profile.release.package.$crate.opt-level=\"s\"")
done
# Other projects' crates are written for builds without overflow checks, which take room. Raft and redb keep them, because
# they compute with numbers from peers and from disks that may be damaged.
small+=(--config 'profile.release.package."*".overflow-checks=false')
for crate in raft redb; do
    small+=(--config "profile.release.package.$crate.overflow-checks=true")
done
# Panics name the source files of other projects' crates without the directory into which cargo has unpacked them.
cargo fetch --locked --target "$target" >&2
rustflags=
for sources in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*; do
    rustflags+="'--remap-path-prefix=$sources/=',"
done
# Without a frame pointer, the unwind tables describe every push and pop, and code that is optimised for size has many of
# them. With one, they describe only where a function begins and returns. ARM has frame pointers by default.
if [ "$arch" = amd64 ]; then rustflags+="'-Cforce-frame-pointers=yes',"; fi
small+=(--config "target.$target.rustflags=[$rustflags]")
# Packed, the addresses that a static program corrects when it starts take 0.3 MB less. On ARM it has none.
link=()
if [ "$arch" = amd64 ]; then
    link=(-C 'link-arg=-Wl,-z,pack-relative-relocs')
    # The linker that comes with Rust also merges identical functions.
    lld=$(rustc --print target-libdir)/../bin/gcc-ld
    link+=(-C "link-arg=-B$lld" -C link-arg=-fuse-ld=lld -C 'link-arg=-Wl,--icf=all,-O2')
fi
# A server needs no commands of the experiment.
cargo rustc --profile "$profile" --locked --package kv-demo --bin kv-demo --no-default-features --target "$target" \
    "${small[@]}" -- "${link[@]}" >&2

if [ "$profile" = dev ]; then profile=debug; fi
echo "$CARGO_TARGET_DIR/$target/$profile/kv-demo"
