#!/usr/bin/env bash
# Prints the flash that the core and foca take on a Cortex-M4F, and the heap of a member on this machine.
# Needs `size` of binutils, and `rustup component add rust-src`.
set -euo pipefail
cd "$(dirname "$0")"
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/../../target}/footprint
target=thumbv7em-none-eabihf

# Not every toolchain offers a standard library for Cortex-M, so Cargo builds one from its source.
RUSTC_BOOTSTRAP=1 cargo build --locked --release --target "$target" -Z build-std=core,alloc \
    --features firmware --bin flash-rumormill --bin flash-foca
for library in rumormill foca; do
    # Flash holds code and constants ("text"), and the initial values of variables ("data").
    size "$CARGO_TARGET_DIR/$target/release/flash-$library" |
        awk -v library="$library" 'NR == 2 { print library ": " $1 + $2 " bytes of flash" }'
done

cargo run --locked --bin heap
