# shellcheck shell=bash
# Tools and builds, which run by themselves when another step needs them

# Debian's packages, each after the program that shows whether it is installed. The scripts install their own clients.
DEBIAN_PACKAGES=(
    buildah:buildah chromium:chromium curl:curl debootstrap:debootstrap dig:bind9-dnsutils faketime:faketime g++:g++ gcc:gcc
    go:golang-go ip:iproute2 mkfs.ext4:e2fsprogs musl-gcc:musl-tools nft:nftables node:nodejs npm:npm openssl:openssl
    prometheus-alertmanager:prometheus-alertmanager promtool:prometheus python3:python3 redis-server:redis-server
    serf:serf shellcheck:shellcheck ssh:openssh-client sshd:openssh-server strace:strace systemd-analyze:systemd
    update-ca-certificates:ca-certificates valgrind:valgrind
)

# Installs Rust's components, and as root on Debian the missing packages.
step_tools() {
    rustup component add rustfmt clippy
    rustup target add thumbv7em-none-eabihf wasm32-unknown-unknown

    local entry missing=() policy=/usr/sbin/policy-rc.d
    for entry in "${DEBIAN_PACKAGES[@]}"; do
        command -v "${entry%:*}" >/dev/null || missing+=("${entry#*:}")
    done
    python3 -c 'import ensurepip' 2>/dev/null || missing+=(python3-venv)
    python3 -c 'import yaml' 2>/dev/null || /usr/bin/python3 -c 'import yaml' 2>/dev/null || missing+=(python3-yaml)
    if [ "${#missing[@]}" = 0 ]; then return; fi
    if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
        echo "some steps will fail without these packages of Debian: ${missing[*]}"
        return
    fi
    # The tests need only the programs, so this policy keeps the packages from starting their services.
    if [ ! -e $policy ]; then
        trap 'rm /usr/sbin/policy-rc.d' EXIT
        printf '#!/bin/sh\nexit 101\n' >$policy
        chmod +x $policy
    fi
    apt-get update -qq
    DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "${missing[@]}" >/dev/null
}

# The clone has the commits of all releases.
step_history() {
    local release
    for release in "${RELEASES[@]}"; do
        git cat-file -e "$release^{commit}" 2>/dev/null \
            || fail "this clone lacks the release $release: run 'git fetch --unshallow'"
    done
}

# Go is new enough to build the peers.
step_go() {
    go build -C runtime-mio/tests/interop/peer -buildvcs=false -o /dev/null . \
        || fail "the Go peers need Go 1.26.7 or newer, see https://go.dev/doc/install"
}

# Builds the tests, the examples and the programs.
step_build() {
    cargo test --workspace --no-run
}

# Builds the optimised program.
step_release() {
    cargo build --release --package kv-demo
}

# Builds the program of the latest release, once on each machine.
step_released_program() {
    if [ -x "$RELEASED_KV" ]; then return; fi
    needs history
    mkdir -p "$OUT/released" "$CACHE"
    git archive "${RELEASES[0]}" | tar -x -C "$OUT/released"
    # With today's profile, the dependencies that both programs have are built already.
    sed -n '/^\[profile.release/,/^$/p' Cargo.toml >"$OUT/profile.toml"
    CARGO_PROFILE_RELEASE_DEBUG=0 cargo build --release --config "$OUT/profile.toml" \
        --manifest-path "$OUT/released/Cargo.toml" --package kv-demo --bin kv-demo
    cp "$RELEASE_DIR/kv-demo" "$RELEASED_KV.new"
    mv "$RELEASED_KV.new" "$RELEASED_KV"
    rm -r "$OUT/released"
    # This puts today's program back into the place that the release's program has taken.
    step_release
}
RELEASED_KV=$CACHE/kv-demo-${RELEASES[0]}

# Sets KV to the debug build of the program, or with `release` to the optimised build.
needs_program() { # [release]
    if [ "${RUMORMILL_PROGRAM:-}" ]; then
        KV=$(realpath "$RUMORMILL_PROGRAM")
    elif [ "${1:-}" = release ]; then
        needs release
        KV=$RELEASE_DIR/kv-demo
    else
        needs build
        KV=$DEBUG_DIR/kv-demo
    fi
}
