# shellcheck shell=bash
# Tools and builds, which run by themselves when another step needs them

# Debian's packages, each after the program that shows whether it is installed. The scripts could install some of these
# themselves, but several scripts run at once, and apt refuses to run twice.
DEBIAN_PACKAGES=(
    buildah:buildah chromium:chromium curl:curl debootstrap:debootstrap dig:bind9-dnsutils faketime:faketime g++:g++ gcc:gcc
    go:golang-go ip:iproute2 mkfs.ext4:e2fsprogs musl-gcc:musl-tools nft:nftables node:nodejs npm:npm openssl:openssl
    prometheus-alertmanager:prometheus-alertmanager promtool:prometheus python3:python3 redis-server:redis-server
    serf:serf shellcheck:shellcheck ssh:openssh-client sshd:openssh-server strace:strace systemd-analyze:systemd
    update-ca-certificates:ca-certificates valgrind:valgrind chromedriver:chromium-driver dnsmasq:dnsmasq-base haproxy:haproxy
)

# Installs Rust's components, and as root on Debian the missing packages.
step_tools() {
    rustup component add rustfmt clippy rust-src
    rustup target add wasm32-unknown-unknown

    local python unnamed=()
    python3 -c 'import ensurepip' 2>/dev/null || unnamed+=(:python3-venv)
    [ -d /usr/share/fonts/truetype/dejavu ] || unnamed+=(:fonts-dejavu-core)
    install_packages "${DEBIAN_PACKAGES[@]}" "${unnamed[@]}"

    python=$(<.python-version)
    python3 -c "import sys; sys.exit(sys.version_info < (${python/./, }))" \
        || fail "the scripts need Python $python or newer as python3, see https://www.python.org/downloads/"
}

# Installs each package whose program is missing, or that names no program. The subshell keeps the trap from the caller.
install_packages() ( # [PROGRAM]:PACKAGE...
    local entry missing=() policy=/usr/sbin/policy-rc.d
    for entry in "$@"; do
        command -v "${entry%:*}" >/dev/null || missing+=("${entry#*:}")
    done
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
)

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
        || fail "the Go peers need Go 1.27 or newer, see https://go.dev/doc/install"
}

# Builds the tests, the examples and the programs.
step_build() {
    cargo test --workspace --no-run
}

# Builds the optimised programs, in the same way as the benchmarks do.
step_release() {
    cargo build --release --locked
}

RELEASED_KV=$CACHE/kv-demo-${RELEASES[0]}

unpack_release() { # COMMIT DIRECTORY
    needs history
    mkdir -p "$2" "$CACHE"
    git archive "$1" | tar -x -C "$2"
    # Optimising our crates would take most of the build's time, and the upgrade tests put little load on them.
    sed -i '/^\[profile\.dev\.package\]/,/^\[/{/^rumormill/d}' "$2/Cargo.toml"
}

# Builds the program of a release without the lab, once on each machine.
build_release() { # COMMIT
    local commit=$1
    local sources=$OUT/release-$commit program=$CACHE/kv-demo-$commit
    if [ -x "$program" ]; then return; fi
    unpack_release "$commit" "$sources"
    # With its own target directory, the build neither waits for other builds nor replaces the program under test.
    CARGO_PROFILE_DEV_DEBUG=0 cargo build --locked --manifest-path "$sources/Cargo.toml" --target-dir "$sources/target" \
        --package kv-demo --bin kv-demo --no-default-features
    cp "$sources/target/debug/kv-demo" "$program.new"
    mv "$program.new" "$program"
    rm -r "$sources"
}

# Builds today's source of the tokio member `flags_member` against the libraries of the latest release.
build_released_member() { # PROGRAM
    local sources=$OUT/member-${RELEASES[0]}
    unpack_release "${RELEASES[0]}" "$sources"
    cp runtime-tokio/tests/programs/flags_member.rs "$sources/runtime-tokio/examples/released_member.rs"
    cargo build --locked --manifest-path "$sources/Cargo.toml" --target-dir "$sources/target" \
        --package rumormill-tokio --example released_member
    mv "$sources/target/debug/examples/released_member" "$1"
    rm -r "$sources"
}

# Builds the program of the latest release.
step_released_program() {
    build_release "${RELEASES[0]}"
}

# Adds files of the latest release to the tests of old formats. It runs only by name, once after each release.
step_record_formats() {
    needs released-program
    tests/record_formats.py "$RELEASED_KV"
}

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
