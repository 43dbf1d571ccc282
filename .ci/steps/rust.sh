# shellcheck shell=bash
# Tests in Rust, the simulator and the experiment

# The README's test command passes.
step_test() {
    needs build
    # The alias selects the tests that the next line runs.
    cargo all-tests --no-run --quiet
    cargo test --workspace ${KEEP_GOING:+--no-fail-fast}
}

# The README's command for the property tests selects those of the simulator and of the store, and compiles nothing.
step_properties() {
    needs build
    cargo test --workspace --test it -- properties:: convergence:: --list 2>&1 | tee "$OUT/properties"
    if grep -q '^ *Compiling ' "$OUT/properties"; then
        fail "the command builds crates again: see the comment on shlex in Cargo.toml for a likely cause"
    fi
    check grep -q '^properties::any_faults_that_end' "$OUT/properties"
    check grep -q '^convergence::all_stores_are_equal' "$OUT/properties"
}

# The Rust tests pass that are ignored because they need a foreign program: Go, serf, redis-server or unshare.
step_foreign_test() {
    local names name
    needs build
    # Cargo cannot select tests by the reason for which they are ignored, and other ignored tests write files.
    mapfile -t names < <(git grep --untracked -h -A 3 '^ *#\[ignore = "needs ' -- '*.rs' \
        | awk '/#\[ignore/ { is_ignored = 1 } is_ignored && sub(/^ *(async )?fn /, "") { sub(/\(.*/, ""); print; is_ignored = 0 }')
    [ "${#names[@]}" != 0 ] || fail "no test is ignored with a reason that begins with 'needs'"
    export INTEROP_PEER=$DEBUG_DIR/examples/peer
    cargo test --workspace --tests --no-fail-fast -- --ignored "${names[@]}" | tee "$OUT/foreign-test.log"
    for name in "${names[@]}"; do
        grep -qE "test (.*::)?$name \.\.\." "$OUT/foreign-test.log" || fail "the test $name did not run"
    done
}

# The examples run on std's sockets, tokio, threads, mio and smol. In full, a tokio member of the latest release joins them.
step_runtimes() {
    local example released=()
    needs build
    check core/tests/two_std_members.sh "$DEBUG_DIR/examples/std_udp"
    "$DEBUG_DIR/examples/two_members" >/dev/null
    for example in watch_tokio watch_threads watch_mio; do
        "$DEBUG_DIR/examples/$example" ada localhost:0 </dev/null >/dev/null
    done
    check tests/own_loop.py "$DEBUG_DIR/examples/own_loop"
    check runtime-tokio/tests/service.sh "$DEBUG_DIR/examples/service"
    if is_whole; then
        build_released_member "$OUT/released-member"
        released=(--released "$OUT/released-member")
    fi
    check tests/mixed_runtimes.py "$DEBUG_DIR/examples/flags" "${released[@]}"
}

# The Rust tutorial and the README's section on linking the core work as written.
step_rust_tutorial() {
    needs build
    check tests/rust_tutorial.py "$DEBUG_DIR/kv-demo"
}

# The page to play with builds.
step_play() {
    use_checks_directory
    lab/play/build "$OUT/play.html"
}

# The committed page is the one that its sources make.
step_same_page() {
    local page seeds=()
    needs build play
    # Another compiler makes other bytes of the same simulator. So its behaviour is compared, and the rest as text.
    diff <(grep -v 'id="core"' lab/play/play.html) <(grep -v 'id="core"' "$OUT/play.html") \
        || fail "the page is stale: run lab/play/build"
    if is_whole; then seeds=(1000); fi
    for page in lab/play/play.html "$OUT/play.html"; do
        check node lab/play/same.mjs "$page" "$DEBUG_DIR/sim" "${seeds[@]}"
    done
}

# The README's comparison and experiment run in their quick forms.
step_experiment() {
    needs build
    # All rows of the comparison with processes, but few broadcasts. Their times depend on the machine, and are not judged.
    "$DEBUG_DIR/kv-lab" compare --repeat 2 --broadcasts 2 --out "$OUT/compare"
    test -s "$OUT/compare/comparison.json"
    "$DEBUG_DIR/kv-lab" experiment --quick --out "$OUT/quick"
    test -s "$OUT/quick/results.json"
    "$DEBUG_DIR/kv-demo" report "$OUT/quick" >/dev/null
    check tests/recount.py "$DEBUG_DIR/kv-demo" --count "$(if is_whole; then echo 200; else echo 20; fi)"
    check tests/recount_links.py "$DEBUG_DIR/kv-lab"
}

# The swarms begin above the seeds that Cargo's tests run.
FIRST_SEED=1000

# The invariants hold in 20 random simulations.
step_swarm() {
    needs build
    check "$DEBUG_DIR/sim" swarm --start "$FIRST_SEED" --seeds 20
}

# No combination of two faults among three members breaks a promise of the core.
step_explore() {
    needs build
    # Only the debug build has the core's assertions.
    check "$DEBUG_DIR/sim" explore
}

# The packet decoder survives 20 s of fuzzing.
step_fuzz_packet() {
    install_fuzzer
    cargo fuzz build --sanitizer none packet
    run_fuzzer packet
}

install_fuzzer() {
    # It only starts other programs, so optimising it would take longer than all that it does here.
    command -v cargo-fuzz >/dev/null || cargo install cargo-fuzz --locked --debug
}

run_fuzzer() { # TARGET CARGO-FLAG...
    local target=$1 found captured=() search=()
    found=$(mktemp -d "$OUT/found-$target-XXXX")
    # What real peers sent, beside the seeds.
    case $target in packet | stream) captured=("$PWD"/core/tests/captured/*/"${target}s") ;; esac
    # Hardly two runs have the same hit counts, so only the set of edges reached counts.
    if [ "$target" = node ]; then search=(-use_counters=0 -len_control=0 -max_len=256); fi
    # A backtrace would push the finding out of the end of the log.
    if ! RUST_BACKTRACE=0 cargo fuzz run --sanitizer none "${@:2}" "$target" "$found" "$PWD/fuzz/corpus/$target" \
        "${captured[@]}" -- "${search[@]}" -seed=1 -max_total_time=20 -rss_limit_mb=256 -print_final_stats=1 >"$found.log" 2>&1; then
        tail -40 "$found.log"
        fail "fuzzing $target failed"
    fi
    echo "$target: $(grep -E '^(Done|inputs per run)' "$found.log" | tail -2 | paste -sd ' ')"
}
