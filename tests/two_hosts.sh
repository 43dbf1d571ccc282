#!/usr/bin/env bash
# A cluster on two hosts, of which one gets another address meanwhile. It starts with the README's commands, and runs with
# the program's own defaults. The hosts are two network namespaces that this script makes and removes. Needs root and
# iproute2; without them it says so and exits with 77, unless RUMORMILL_REQUIRE_HOSTS=1 makes that a failure.
#
# usage: two_hosts.sh PATH-TO-KV-DEMO
set -euo pipefail
kv=$(realpath "$1")
a=192.0.2.1
b=192.0.2.2
tag=rumor$$
work=$(mktemp -d)
pids=()
unset KV_DEMO_INSECURE

if [ "$(id -u)" != 0 ] || ! command -v ip >/dev/null || ! ip netns add "$tag-a" 2>/dev/null; then
    echo "skipped: network namespaces need root and iproute2"
    rm -rf "$work"
    [ "${RUMORMILL_REQUIRE_HOSTS:-0}" != 1 ] || exit 1
    exit 77
fi

clean_up() {
    for pid in "${pids[@]}"; do kill "$pid" 2>/dev/null || true; done
    wait 2>/dev/null || true
    ip netns del "$tag-a" 2>/dev/null || true
    ip netns del "$tag-b" 2>/dev/null || true
    rm -rf "$work"
}
trap clean_up EXIT

ip netns add "$tag-b"
ip link add "$tag"a netns "$tag-a" type veth peer name "$tag"b netns "$tag-b"
ip -n "$tag-a" addr add "$a/24" dev "$tag"a
ip -n "$tag-b" addr add "$b/24" dev "$tag"b
for side in a b; do
    ip -n "$tag-$side" link set lo up
    ip -n "$tag-$side" link set "$tag$side" up
done

# Starts a node on a host. `ip netns exec` becomes the node, so that signals reach it.
start() {
    local side=$1
    shift
    ip netns exec "$tag-$side" "$kv" node --encrypt-key-file "$work/keys" "$@" >/dev/null &
    pids+=($!)
}
on_a() { ip netns exec "$tag-a" "$@"; }
on_b() { ip netns exec "$tag-b" "$@"; }

# Tries a command until it succeeds, for 30 s at most.
until_true() {
    for _ in $(seq 300); do
        if "$@" >/dev/null 2>&1; then return 0; fi
        sleep 0.1
    done
    echo "waited in vain for: $*" >&2
    return 1
}

echo "== two nodes, one per host"
"$kv" keygen >"$work/keys"
start a --data-dir "$work/a" 2>"$work/a.log"
start b --data-dir "$work/b" --join "$a" 2>"$work/b.log"
sees_two() { "$1" "$kv" members --format json | grep -q '"live": 2'; }
until_true sees_two on_a
until_true sees_two on_b
until_true on_a curl -fsS http://127.0.0.1:30500/readyz
on_a curl -fsS 'http://127.0.0.1:30500/add?key=color&val=green'
has_green() { test "$(on_b curl -fsS 'http://127.0.0.1:30500/get?key=color')" = green; }
until_true has_green
on_b "$kv" members

echo "== a node without the key"
keyless=(node --in-memory --name keyless --bind "$b:7947" --http 127.0.0.1:30501 --join "$a:7946")
code=0
on_b timeout 30 "$kv" "${keyless[@]}" 2>"$work/said" || code=$?
test "$code" = 2
grep -q -- --encrypt-key-file "$work/said"
ip netns exec "$tag-b" "$kv" "${keyless[@]}" --insecure gossip >/dev/null 2>"$work/keyless.log" &
pids+=($!)
is_turned_away() { { on_b "$kv" doctor --http 127.0.0.1:30501 || true; } | grep -- --encrypt-key-file; }
until_true is_turned_away
on_b curl -fs 'http://127.0.0.1:30501/get?key=color' && exit 1
sees_two on_a
echo "it does not start, and with --insecure gossip it is turned away"
for pid in "${pids[@]}"; do kill "$pid"; done
wait "${pids[@]}" || true
grep -q 'leaving the cluster' "$work/a.log"
pids=()

echo "== a host gets another address"
moved=192.0.2.3
start a --in-memory --bind "$a:7946" --name a --profile local 2>>"$work/a.log"
start b --in-memory --name b --profile local --join "$a" 2>>"$work/b.log"
until_true sees_two on_a
ip -n "$tag-b" addr del "$b/24" dev "$tag"b
ip -n "$tag-b" addr add "$moved/24" dev "$tag"b
sees_it_there() { on_a "$kv" members --format json | grep -q "\"addr\": \"$moved:7946\""; }
until_true sees_it_there
until_true sees_two on_a
echo "the other host has found it there"
for pid in "${pids[@]}"; do kill "$pid"; done
wait "${pids[@]}" || true
pids=()
ip -n "$tag-b" addr del "$moved/24" dev "$tag"b
ip -n "$tag-b" addr add "$b/24" dev "$tag"b

echo "== a token for the other host"
export KV_DEMO_HTTP_TOKEN=s3cret
start a --in-memory --bind "$a:7946" --http "$a:30500" 2>>"$work/a.log"
until_true on_b "$kv" members --http "$a:30500"
status() { on_b curl -sS -o "$work/said" -w '%{http_code}' "http://$a:30500$1" "${@:2}"; }
test "$(status /members)" = 401
grep -q KV_DEMO_HTTP_TOKEN "$work/said"
test "$(status /members -H 'Authorization: Bearer wrong')" = 401
test "$(status /members -u me:s3cret)" = 200
test "$(status /healthz)" = 200
KV_DEMO_HTTP_TOKEN='' on_b "$kv" leave --http "$a:30500" 2>"$work/said" && exit 1
grep -q KV_DEMO_HTTP_TOKEN "$work/said"
on_b "$kv" leave --http "$a:30500"
wait "${pids[@]}"
pids=()
unset KV_DEMO_HTTP_TOKEN
echo "who has it asks and operates from the other host, who has not is told of it"

echo "== a hypercube of sixteen, eight per host"
"$kv" topology hypercube --dim 4 --hosts "$a,$b" >"$work/cube.toml"
for number in $(seq 1 8); do
    start a --in-memory --config "$work/cube.toml" --name "Node$number" --mode matching 2>>"$work/cube.log"
done
for number in $(seq 9 16); do
    start b --in-memory --config "$work/cube.toml" --name "Node$number" --mode matching 2>>"$work/cube.log"
done
sees_sixteen() { "$1" "$kv" members --http 127.0.0.1:30500 --format json | grep -q '"live": 16'; }
until_true sees_sixteen on_a
until_true sees_sixteen on_b
until_true on_a curl -fsS http://127.0.0.1:30500/readyz
on_a curl -fsS 'http://127.0.0.1:30500/add?key=mgossip&val=better'
has_better() { test "$(on_b curl -fsS 'http://127.0.0.1:30507/get?key=mgossip')" = better; }
until_true has_better
echo "Node16 on the other host has the key"
