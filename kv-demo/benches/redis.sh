#!/usr/bin/env bash
# One node beside one redis-server on the same machine, in turns: requests per second by redis-benchmark, and how the two
# compare. Both keep what they acknowledged on disk, synced every second. Needs Debian's redis-server and redis-tools.
#
# usage: redis.sh PATH-TO-KV-DEMO [TURNS]
set -euo pipefail
kv=$(realpath "$1")
turns=${2:-5}
work=$(mktemp -d)
pids=()

clean_up() {
    for pid in "${pids[@]}"; do kill "$pid" 2>/dev/null || true; done
    wait 2>/dev/null || true
    rm -rf "$work"
}
trap clean_up EXIT

for tool in redis-server redis-benchmark redis-cli; do
    command -v "$tool" >/dev/null || { echo "no $tool: apt-get install redis-server redis-tools" >&2; exit 2; }
done

mkdir "$work/redis" "$work/ours"
redis-server --port 17379 --bind 127.0.0.1 --dir "$work/redis" --appendonly yes --appendfsync everysec --save '' \
    >"$work/redis.log" &
pids+=($!)
"$kv" node --bind 127.0.0.1:17946 --http 127.0.0.1:17500 --resp 127.0.0.1:17380 --data-dir "$work/ours" \
    --fsync everysec >/dev/null 2>"$work/ours.log" &
pids+=($!)
for port in 17379 17380; do
    # A first node serves only after it has waited 10 s for other members.
    for _ in $(seq 300); do
        if [ "$(redis-cli -p "$port" dbsize 2>/dev/null)" = 0 ]; then continue 2; fi
        sleep 0.1
    done
    echo "nothing answers on port $port" >&2
    tail "$work"/*.log >&2
    exit 1
done

# Requests per second.
measure() { # PORT TEST PIPELINE
    redis-benchmark -p "$1" -t "$2" -P "$3" -r 100000 -n 100000 --csv | sed -n '2s/[^,]*,"\([^"]*\)".*/\1/p'
}
for pipeline in 1 16; do
    echo "-P $pipeline: requests per second and how they compare, medians of $turns turns"
    printf '%-6s%10s%10s%8s   %s\n' "" kv-demo Redis ratio "ratio of each turn"
    for test in ping_mbulk set get incr sadd hset zadd mset; do
        # One right after the other: other work on the machine comes and goes.
        for _ in $(seq "$turns"); do
            echo "$(measure 17380 "$test" "$pipeline") $(measure 17379 "$test" "$pipeline")"
        done | python3 -c '
import statistics, sys
turns = [[float(rate) for rate in line.split()] for line in sys.stdin]
ours, theirs = map(statistics.median, zip(*turns))
ratio = statistics.median(ours / theirs for ours, theirs in turns)
each = " ".join(f"{ours / theirs:.2f}" for ours, theirs in turns)
print(f"{sys.argv[1]:6}{ours:10.0f}{theirs:10.0f}{ratio:8.2f}   {each}", flush=True)' "${test%%_*}"
    done
done
