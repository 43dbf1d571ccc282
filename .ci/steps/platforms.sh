# shellcheck shell=bash
# The long parts for other systems and processors

OTHER_SYSTEMS=(aarch64-apple-darwin x86_64-pc-windows-msvc)
# A 64-bit Linux runs the programs of this target without further libraries, if they are linked statically.
TARGET_32_BIT=i686-unknown-linux-gnu

# The packages whose tests run in the emulators.
EMULATED=(rumormill rumormill-net rumormill-mio rumormill-tokio)

# The libraries and the lab's program type-check for macOS and Windows.
step_platforms() {
    local target
    rustup target add "${OTHER_SYSTEMS[@]}"
    use_checks_directory
    # No C compiler for these targets is installed, so this also fails if one of the packages comes to need C code.
    for target in "${OTHER_SYSTEMS[@]}"; do
        check cargo check "${LIBRARIES[@]/#/--package=}" --package kv-lab --target "$target"
    done
}

# The pinned seeds give the same runs on 32-bit x86.
step_replay() {
    install_packages i686-linux-gnu-gcc:{gcc-i686-linux-gnu,libc6-dev-i386-cross}
    rustup target add "$TARGET_32_BIT"
    use_checks_directory
    # Optimising the simulator's tests would take much longer than these few runs do.
    cargo test --package kv-swarm --test it --target "$TARGET_32_BIT" --config "target.$TARGET_32_BIT.linker='i686-linux-gnu-gcc'" \
        --config "target.$TARGET_32_BIT.rustflags='-C target-feature=+crt-static'" \
        --config profile.dev.package.rumormill.opt-level=0 --config profile.dev.package.rumormill-sim.opt-level=0 \
        --config profile.dev.package.kv-swarm.opt-level=0 \
        -- replay::pinned | tee "$OUT/replay.log"
    grep -q '^test replay::pinned.* ok$' "$OUT/replay.log" || fail "the test of the pinned seeds did not run"
}

# The tests of the core and of the mio and tokio runtimes pass for Windows, under Wine.
step_wine() {
    install_packages wine:wine x86_64-w64-mingw32-gcc:gcc-mingw-w64-x86-64-win32 /usr/lib/wine/wine64:wine64
    # Without the overrides, Wine would offer to download .NET and a browser engine.
    export WINEPREFIX=$OUT/wine WINEDEBUG=-all WINEDLLOVERRIDES='mscoree,mshtml='
    trap 'wineserver --kill || true' EXIT
    wineboot
    # Rust's standard library needs ProcessPrng, which Wine 8 lacks. Without it, every program silently exits with 53.
    x86_64-w64-mingw32-gcc -shared -x c - -ladvapi32 -o "$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll" <<'END'
#include <windows.h>
BOOLEAN WINAPI SystemFunction036(void *, ULONG);
__declspec(dllexport) BOOL WINAPI ProcessPrng(BYTE *bytes, SIZE_T len) { return SystemFunction036(bytes, len); }
END
    CARGO_TARGET_X86_64_PC_WINDOWS_GNU_RUNNER=wine test_emulated x86_64-pc-windows-gnu
}

# The tests of the core and of the mio and tokio runtimes pass for Linux on 64-bit ARM, under qemu.
step_arm() {
    install_packages qemu-aarch64:qemu-user
    export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_MUSL_LINKER=rust-lld CARGO_TARGET_AARCH64_UNKNOWN_LINUX_MUSL_RUNNER=qemu-aarch64
    # qemu runs unoptimised code so slowly that optimising everything repays the longer build.
    export RUSTC_WRAPPER='' CARGO_PROFILE_DEV_OPT_LEVEL=1
    # The skipped tests start their own program again, which the host's kernel cannot execute.
    test_emulated aarch64-unknown-linux-musl --tests -- --skip the_variable_replaces_the_seeds --skip an_operator_consents_with_the_word
    test_emulated aarch64-unknown-linux-musl --doc
}

test_emulated() { # TARGET CARGO-FLAG...
    rustup target add "$1"
    # An emulator is too slow for the full form of the tests, and `whole-test` runs that form natively.
    CARGO_TARGET_DIR=$CARGO_TARGET_DIR/emulated env -u RUMORMILL_WHOLE \
        cargo test --locked --no-fail-fast --target "$1" "${EMULATED[@]/#/--package=}" "${@:2}"
}
