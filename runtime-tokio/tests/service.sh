#!/usr/bin/env bash
# Three processes of the example `service` share flags and elect a leader. SIGTERM ends the leader, another member takes
# over its job, and Ctrl-C ends the other two at once.
# Usage: service.sh PATH_OF_THE_EXAMPLE
set -euo pipefail
example=$(realpath "$1")
work=$(mktemp -d)
cd "$work"
declare -A pids=()
trap 'kill -KILL "${pids[@]}" 2>/dev/null || true; rm -rf "$work"' EXIT

fail() {
    echo "$1" >&2
    tail -n 20 ./*.log >&2
    exit 1
}
wait_for() { # COMMAND...
    for _ in $(seq 600); do
        if "$@"; then return; fi
        sleep 0.1
    done
    fail "never true: $*"
}
has_ended() { ! kill -0 "${pids[$1]}" 2>/dev/null; }
stop_with() { # SIGNAL NAME...
    local signal=$1
    shift
    for name; do kill -s "$signal" "${pids[$name]}"; done
    for name; do
        wait_for has_ended "$name"
        wait "${pids[$name]}" || fail "$name ended with $?"
        unset "pids[$name]"
        rm "$name.log"
    done
}

seeds=()
for name in ada bob eve; do
    "$example" "$name" 127.0.0.1:0 "${seeds[@]}" >"$name.log" 2>&1 &
    pids[$name]=$!
    wait_for grep -qs ' listens at ' "$name.log"
    seeds=("$(sed -n 's/.* listens at 127.0.0.1/localhost/p' ada.log)")
done
for name in ada bob eve; do
    for flag in started/{ada,bob,eve} last-job-by; do wait_for grep -q "^$flag = Some" "$name.log"; done
done
leader=$(grep -h ' runs the job' ./*.log | tail -n 1 | cut -d ' ' -f 1)
stop_with TERM "$leader"
wait_for grep -q ' runs the job' ./*.log
stop_with INT "${!pids[@]}"
echo "three members shared flags, replaced their leader $leader, and ended on SIGTERM and Ctrl-C"
