# shellcheck shell=bash
# Checks that run none of the project's code

PYTHON_LINTERS=(ruff==0.17.9 mypy==2.5.0)

# Rust is formatted, in every workspace.
step_format() {
    local lock_file
    check cargo fmt --all -- --check
    for lock_file in $(git ls-files '*/Cargo.lock'); do
        check cargo fmt --manifest-path "${lock_file%.lock}.toml" -- --check
    done
}

# Scripts pass ruff, mypy and shellcheck, except for the older ones in .ci/unlinted.
step_scripts() {
    local file first_line python=() typed=() shell=() linters
    linters=$CACHE/linters-$(echo "$(python3 --version) ${PYTHON_LINTERS[*]}" | cksum | cut -d ' ' -f 1)
    if [ ! -x "$linters/bin/mypy" ] || [ ! -x "$linters/bin/ruff" ]; then
        python3 -m venv "$linters"
        "$linters/bin/pip" install -q --disable-pip-version-check "${PYTHON_LINTERS[@]}"
    fi

    while read -r file; do
        [ -f "$file" ] || fail "$file does not exist: correct or remove its line in .ci/unlinted"
    done < <(grep -v '^#' .ci/unlinted)

    while read -r file; do
        if [[ ! -f $file || ! ($file = *.py || $file = *.sh || -x $file) ]]; then continue; fi
        first_line=$(head -n 1 "$file")
        if [[ $file = *.py || $first_line = '#!'*python* ]]; then
            python+=("$file")
            if [[ $file = tests/harness/* || /$file != */tests/* ]]; then typed+=("$file"); fi
        elif [[ $file != .ci/runner.sh && $file != .ci/steps/* && ($file = *.sh || $first_line = '#!'*sh) ]]; then
            shell+=("$file")
        fi
    done < <(git ls-files --cached --others --exclude-standard | grep -vxFf .ci/unlinted)

    check "$linters/bin/ruff" check --no-cache "${python[@]}"
    check "$linters/bin/ruff" format --no-cache --check "${python[@]}"
    check "$linters/bin/mypy" --strict --scripts-are-modules --cache-dir "$OUT/mypy" "${typed[@]}"
    # The runner and the steps share variables, so they are checked as the parts of .ci/run that they are.
    check shellcheck --external-sources --check-sourced "${shell[@]}"
}

# The GitHub workflow passes actionlint.
step_workflow() {
    local version=1.7.12 prefix
    prefix=$CACHE/actionlint-$version
    if [ ! -x "$prefix/bin/actionlint" ] && command -v micromamba >/dev/null; then
        micromamba create -y -q -p "$prefix" -c conda-forge "actionlint=$version" >/dev/null
    elif [ ! -x "$prefix/bin/actionlint" ]; then
        GOBIN=$prefix/bin go install "github.com/rhysd/actionlint/cmd/actionlint@v$version"
    fi
    "$prefix/bin/actionlint" .github/workflows/*.yml
}

# The core and the protocols above it use no clock, socket, thread, file or ambient randomness.
step_sans_io() {
    local groups cluster
    groups=$(package_field rumormill-group folder)
    cluster=$(package_field rumormill-cluster folder)
    grep -rnE 'Instant::now|SystemTime|std::(net|thread|time|io|fs|env)|println!|thread_rng|rand::' core/src "$groups/src" \
        "$cluster/src" >"$OUT/impure" || [ $? = 1 ]
    if grep -vE '^[^:]+:[0-9]+:\s*//|^core/src/time/std_clock.rs:[0-9]+:use std::time::Instant as StdInstant;$' "$OUT/impure"; then
        fail "the core must not use these: let a runtime pass in what they give"
    fi
}

# Imports run one way, links lead somewhere, the planted bugs still apply, and the data of each release is recorded.
step_repository() {
    cargo test --locked --manifest-path tests/repository/Cargo.toml
}

# Cargo lets one command at a time into a target directory, so the checks that run beside the tests have their own.
use_checks_directory() {
    export CARGO_TARGET_DIR=$CARGO_TARGET_DIR/checked
}

# Clippy finds nothing.
step_clippy() {
    use_checks_directory
    check cargo clippy --workspace --all-targets -- -D warnings
    check cargo clippy --manifest-path tests/repository/Cargo.toml --locked --all-targets -- -D warnings
}

# The core and the groups compile without an operating system.
step_no_std() {
    local libraries=(--package rumormill --package rumormill-group)
    use_checks_directory
    check cargo check "${libraries[@]}" --target wasm32-unknown-unknown
    # Not every toolchain offers a standard library for Cortex-M, so Cargo builds one from its source.
    RUSTC_BOOTSTRAP=1 check cargo check "${libraries[@]}" --target thumbv7em-none-eabihf -Z build-std=core,alloc
}

# The documentation builds without warnings.
step_rustdoc() {
    use_checks_directory
    RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --document-private-items
}

# The examples and the Rust listings of the latest release compile with today's libraries.
step_released_examples() {
    needs history
    use_checks_directory
    python3 .ci/released_examples.py "${RELEASES[0]}" "$OUT/programs"
    cargo check --manifest-path "$OUT/programs/Cargo.toml" --tests --keep-going
}
