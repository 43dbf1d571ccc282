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

# The program is compiled with the same profile as the one that the benchmarks measure, and only loses its symbols. A
# server needs no commands of the experiment.
cargo rustc --profile "$profile" --locked --package kv-demo --bin kv-demo --no-default-features --target "$target" \
    -- -C strip=symbols >&2

if [ "$profile" = dev ]; then profile=debug; fi
echo "$CARGO_TARGET_DIR/$target/$profile/kv-demo"
