# shellcheck shell=bash
# The long parts, which run by name and with `all`

# The Rust tests pass with all their cases.
step_whole_test() {
    if is_whole; then
        needs test
    else
        RUMORMILL_WHOLE=1 cargo test --workspace ${KEEP_GOING:+--no-fail-fast}
    fi
}

# No drawn program fares worse with this library than with that of the latest release.
step_regressions() {
    needs history
    lab/regressions/regressions.py
}

# The quick tests pass without the features that the rest of the workspace turns on.
step_quick() {
    CARGO_TARGET_DIR=$CARGO_TARGET_DIR/quick env -u RUMORMILL_WHOLE -u STORE_SEEDS -u RUSTC_WRAPPER cargo quick
}

# Programs with caches, locks, limits and jobs go on while a node or a cell's leader is killed.
step_redis_programs() {
    needs_program
    check tests/redis/caches/programs.py "$KV" --times 2
    check tests/redis/cell/programs.py "$KV" --times 2 --pause 5
    check tests/redis/queues/queues.py "$KV" --only arq --times 2
    check tests/redis/queues/waiters.py "$KV" --clients 1000 --seconds 5
}

# Nomad places a job, and Patroni fails over, with a node and a cell in Consul's place.
step_consul_programs() {
    needs_program
    check tests/services/programs.py "$KV"
}

# Our members do not harm a cluster of Alertmanager, Serf, memberlist or Consul that they have joined.
step_guests() {
    needs_program
    check tests/guests.py "$KV"
}

# Addresses, default names and rejoining also work in the scenarios that must wait for timeouts.
step_addresses_long() {
    needs_program
    check tests/address_moves.py "$KV"
    check tests/default_names.py "$KV"
    check tests/own_seeds.py "$KV"
    check tests/lan_discovery.py "$KV"
    check tests/rejoining.py "$KV"
}

# The package works on a clean Debian.
step_debian() {
    needs_program
    check deploy/test-package.sh "$KV"
}

# The README's commands for the lab work in a directory of their own, without the features that the workspace turns on.
step_lab() {
    export CARGO_TARGET_DIR=$CARGO_TARGET_DIR/lab
    cargo run --locked -p kv-lab -- compare --runtime sim --out "$OUT/lab-readme"
    check cmp "$OUT/lab-readme/comparison.svg" docs/drawings/comparison.svg
    cargo run --locked -p kv-lab -- compare --repeat 2 --broadcasts 2 --out "$OUT/lab-compare"
    test -s "$OUT/lab-compare/comparison.json"
    cargo run --locked -p kv-lab -- experiment --quick --out "$OUT/lab-quick"
    test -s "$OUT/lab-quick/results.json"
    cargo run --locked -p kv-lab -- experiment --suite thesis --out "$OUT/lab-suite"
    test -s "$OUT/lab-suite/report.html"
}

# Clippy finds nothing in the benchmarks that are separate workspaces.
step_lab_lints() {
    local folder
    use_checks_directory
    for folder in lab/footprint lab/peers/{packets,worlds,networks/drivers/rumormill} lab/regressions; do
        check cargo clippy --manifest-path "$folder/Cargo.toml" --locked --all-targets -- -D warnings
    done
}

# The optimised program runs the experiment, and in virtual time gives the same bytes as the debug build.
step_optimised() {
    local build
    needs build release
    "$RELEASE_DIR/kv-demo" experiment --quick --out "$OUT/quick-release"
    test -s "$OUT/quick-release/results.json"
    "$RELEASE_DIR/kv-demo" report "$OUT/quick-release" >/dev/null
    for build in debug release; do
        "$CARGO_TARGET_DIR/$build/kv-demo" experiment --runtime sim --seed 7 --format json --out "$OUT/$build" >"$OUT/$build.json"
    done
    check cmp "$OUT/debug.json" "$OUT/release.json"
}

# The README's light build installs, follows the README and the tutorial, survives kills, and works beside the optimised build.
step_light() {
    local light=$OUT/light/bin/kv-demo
    needs_program release
    cargo install --locked --path kv-demo --profile light --root "$OUT/light"
    check tests/light_build.py "$light" --optimised "$KV"
    check tests/docs.py "$light" --only readme,tutorial
    check tests/crash.py "$light" --times 2
    check tests/cell.py "$light" --times 2
}

# Benchmarks with limits, for an idle machine: the cost of a client in a crowd, and the latency of writes.
step_timings() {
    needs released-program
    needs_program release
    # One round measures as little as 20 ms of processor time, which a single disturbance can double. So the scripts run
    # several rounds, and compare the medians.
    check tests/crowds.py "$KV" --clients 1000 --keys 1000 --rounds 3 --lenient
    check tests/services/crowd.py "$KV" --rounds 5 --lenient
    check tests/redis/big_keys.py "$KV" --elements 50000 --kinds set --within-ms 500
    check tests/nat.sh "$KV" 2
    check tests/store.py "$KV" --cut 10
    check tests/upgrade.py "$RELEASED_KV" "$KV" --only upgrade,lossy
    check tests/paths.py "$KV" traffic backbone-traffic
}

# Seventy nodes of the latest release roll to this commit without loss.
step_large_upgrade() {
    needs released-program
    needs_program release
    check tests/large_upgrade.py "$KV" --from "$RELEASED_KV"
    check tests/paths.py "$KV" upgrade backbone-faults --from "$RELEASED_KV"
    check tests/cell_backup.py "$KV" previous-release --released "$RELEASED_KV"
}

# Every fuzz target survives 20 s.
step_fuzz() {
    local target first second
    install_fuzzer
    cargo fuzz build --sanitizer none --all-features
    # Two run at a time.
    (for target in packet envelope network store disk cluster; do run_fuzzer $target --all-features; done) &
    first=$!
    (for target in stream roundtrip node cell group; do run_fuzzer $target --all-features; done) &
    second=$!
    wait $first || first=failed
    wait $second
    [ $first != failed ]
}

# Counts the instructions per packet, and takes times beside foca and memberlist.
step_speed() {
    local version
    needs go
    if ! command -v gungraun-runner >/dev/null; then
        version=$(sed -n '/^name = "gungraun-runner"$/{n;s/version = "\(.*\)"/\1/p}' lab/peers/Cargo.lock)
        cargo install gungraun-runner --version "$version" --locked --debug
    fi
    check lab/peers/packets/instructions.sh
    # The exit code 1 stands for a missed time, which a busy machine may cause. Any other code is a failure.
    cargo run --release --manifest-path lab/peers/packets/Cargo.toml --locked || [ $? = 1 ]
}

# A soak beside memberlist, a swarm of 200 seeds, and a thousand nodes in virtual time.
step_worlds() {
    local part sim=$RELEASE_DIR/sim
    needs build release
    check runtime-mio/tests/interop/soak.sh --seconds 40

    "$DEBUG_DIR/sim" swarm --seeds 20 --format json >"$OUT/debug.json"
    "$sim" swarm --seeds 20 --format json >"$OUT/release.json"
    check cmp "$OUT/debug.json" "$OUT/release.json"
    for part in 0 100; do
        "$sim" swarm --start $((FIRST_SEED + part)) --seeds 100 --format json >"$OUT/part$part.json"
    done
    check "$sim" merge "$OUT"/part*.json
    check "$sim" crowd --nodes 200 --seconds 5
    check "$RELEASE_DIR/kv-demo" experiment --runtime sim --dim 10 --repeat 1 --keep figures --out "$OUT/thousand"
    if is_whole; then check cargo test --release --package kv-lab --test simulated -- --ignored quiet; fi
}

# No combination of three faults among three members, or of two among four, breaks a promise of the core.
step_explore_long() {
    needs build
    check "$DEBUG_DIR/sim" explore --long
}

# The libraries have fitting licences, build with the oldest Rust, and work as packages and as git dependencies.
step_packages() {
    local oldest toolchain
    command -v cargo-deny >/dev/null || cargo install cargo-deny --locked --debug
    check cargo deny check --hide-inclusion-graph licenses bans sources

    oldest=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
    # Any patch release of that version will do, but rustup finds a toolchain only by the name under which it was installed.
    if ! toolchain=$(rustup toolchain list | grep -oE -m 1 "^${oldest}[.-][^ ]+"); then
        toolchain=$oldest
        rustup toolchain install "$toolchain" --profile minimal
    fi
    check cargo "+$toolchain" check "${LIBRARIES[@]/#/--package=}"

    use_packages
    use_git_dependencies
}

use_packages() {
    local version library patches=() packages=$CARGO_TARGET_DIR/package
    version=$(package_field rumormill version)
    # Cargo knows a package by its version and by the path at which it was packed, and would build on the package of
    # another commit. So each run has a path of its own.
    mkdir -p "$OUT/packing" "$CARGO_TARGET_DIR"
    ln -s "$CARGO_TARGET_DIR" "$OUT/packing/target"
    CARGO_TARGET_DIR=$OUT/packing/target cargo package "${LIBRARIES[@]/#/--package=}"
    cargo publish --dry-run --no-verify "${LIBRARIES[@]/#/--package=}"
    for library in rumormill rumormill-cluster rumormill-group rumormill-mio rumormill-net rumormill-sim rumormill-store; do
        patches+=(--config "patch.crates-io.$library.path='$packages/$library-$version'")
    done
    cargo run --manifest-path "$packages/rumormill-tokio-$version/Cargo.toml" "${patches[@]}" --example two_members
}

use_git_dependencies() {
    local library example url=file://$PWD program=$OUT/program
    mkdir -p "$program/src/bin"
    cp runtime-mio/examples/two_nodes.rs runtime-tokio/examples/two_members.rs "$program/src/bin"
    cp Cargo.lock "$program"
    {
        printf '[workspace]\n[package]\nname = "program"\nedition = "2024"\n[dependencies]\n'
        printf 'tokio = { version = "1", features = ["macros", "rt-multi-thread"] }\n'
        for library in "${LIBRARIES[@]}" rumormill-coord; do
            echo "$library = { git = '$url' }"
        done
    } >"$program/Cargo.toml"
    for example in two_nodes two_members; do
        cargo run --manifest-path "$program/Cargo.toml" --bin $example
    done
    cargo install --git "$url" --locked --debug --root "$OUT/installed" kv-swarm
    "$OUT/installed/bin/rumormill-sim" run --seed 1 >/dev/null
}

# The example on QUIC passes clippy, runs, and refuses peers without the cluster's certificate.
step_quic() {
    local example=(--locked --manifest-path runtime-tokio/examples/quic/Cargo.toml)
    check cargo clippy "${example[@]}" --all-targets -- -D warnings
    check cargo run "${example[@]}"
    check cargo test "${example[@]}"
}

# The image works and is joined by a host name, and the files beside it fit the program.
step_image() {
    needs_program release
    check deploy/test.sh "$KV"
    # The image has no laboratory.
    use_checks_directory
    check cargo clippy --package kv-demo --no-default-features --bins -- -D warnings
}

# Nodes and a cell with the settings of the Kubernetes manifests serve their clients through restarts and scaling.
step_manifests() {
    needs history released-program
    needs_program release
    check tests/python.sh tests/manifests.py "$KV" --from "$RELEASED_KV" --from-commit "${RELEASES[0]}"
}

# The cell's tests pass with the published raft-proto, which git dependents get.
step_unpatched() {
    .ci/unpatched
}

# The switch and the peers' drivers of the benchmark on real networks pass their linters.
step_network_peers() {
    needs go
    use_checks_directory
    check gcc -std=c23 -Wall -Wextra -Werror -fsyntax-only lab/peers/networks/switch.c
    check test -z "$(gofmt -l lab/peers/networks/drivers/gossipsub)"
    check go vet -C lab/peers/networks/drivers/gossipsub .
    check cargo clippy --manifest-path lab/peers/networks/drivers/iroh/Cargo.toml --locked -- -D warnings
}

# A test finds each planted bug.
step_bugs() {
    local crate
    needs release
    # These tests run many cases under a time limit, so they must be optimised.
    unset RUSTC_WRAPPER
    for crate in core group coord store; do check "$RELEASE_DIR/sim" mutants --crate $crate; done
}
