#!/usr/bin/env bash
# Eight nodes on five hosts that are told nothing but whom to join, and whose datagrams come from elsewhere than
# others send to. Two hosts are behind NAT with forwarded ports, so that each of their three nodes seems to speak
# from where another is reached. One node has two addresses and advertises the second. One gets another address in
# mid-run, leaves and comes back there. All must choose mode `matching` by themselves, 200 keys must be
# everywhere within a second, those around the move within ten, and nobody may be taken for dead.
#
# The hosts are network namespaces that this script makes and removes. Needs root, iproute2, nftables and curl.
# Without them it says so and exits with 77, unless RUMORMILL_REQUIRE_HOSTS=1 makes that a failure.
#
# usage: nat.sh PATH-TO-KV-DEMO [LATE]
# LATE is how many keys may take up to ten seconds, for a machine that has other work: none unless said.
set -euo pipefail
kv=$(realpath "$1")
late_max=${2:-0}
tag=rumor$$
work=$(mktemp -d)
declare -A pids=()
PATH=$PATH:/usr/sbin:/sbin

skip() {
    rm -rf "$work"
    if [ "${RUMORMILL_REQUIRE_HOSTS:-0}" = 1 ]; then
        echo "this must not be skipped (RUMORMILL_REQUIRE_HOSTS=1): $1" >&2
        exit 1
    fi
    echo "skipped: $1"
    exit 77
}
for tool in ip nft curl; do
    command -v "$tool" >/dev/null || skip "no $tool: apt-get install iproute2 nftables curl"
done
[ "$(id -u)" = 0 ] || skip "network namespaces need root"
ip netns add "$tag-open" 2>"$work/netns.err" || skip "no network namespaces ($(cat "$work/netns.err"))"

clean_up() {
    local status=$?
    for pid in "${pids[@]}"; do kill "$pid" 2>/dev/null || true; done
    wait 2>/dev/null || true
    for host in open router inside behind two moves; do ip netns del "$tag-$host" 2>/dev/null || true; done
    if [ "$status" != 0 ]; then tail -n 5 "$work"/*.log >&2 2>/dev/null || true; fi
    rm -rf "$work"
}
trap clean_up EXIT
trap 'exit 1' INT TERM HUP

fail() {
    echo "$1" >&2
    exit 1
}

# ── The hosts ────────────────────────────────────────────────────────────────────────────────────
# open, two and moves share a network with the router; inside and behind have one each behind it.

in_host() {
    local host=$1
    shift
    ip netns exec "$tag-$host" "$@"
}
for host in router inside behind two moves; do ip netns add "$tag-$host"; done
for host in open router inside behind two moves; do ip -n "$tag-$host" link set lo up; done
ip -n "$tag-open" link add net type bridge
ip -n "$tag-open" link set net up
ip -n "$tag-open" addr add 198.51.100.1/24 dev net
plug() { # HOST ADDRESS...: on the shared network
    local host=$1 addr
    shift
    ip -n "$tag-open" link add "$host" type veth peer name net netns "$tag-$host"
    ip -n "$tag-open" link set "$host" master net up
    ip -n "$tag-$host" link set net up
    for addr in "$@"; do ip -n "$tag-$host" addr add "$addr/24" dev net; done
}
plug router 198.51.100.2
plug two 198.51.100.3 198.51.100.4
plug moves 198.51.100.5
hide() { # HOST NETWORK: behind the router
    local host=$1 net=$2
    ip -n "$tag-router" link add "$host" type veth peer name net netns "$tag-$host"
    ip -n "$tag-router" link set "$host" up
    ip -n "$tag-router" addr add "$net.1/24" dev "$host"
    ip -n "$tag-$host" link set net up
    ip -n "$tag-$host" addr add "$net.2/24" dev net
    ip -n "$tag-$host" route add default via "$net.1"
    # For HTTP alone: nodes know nothing of the addresses inside.
    ip -n "$tag-open" route add "$net.0/24" via 198.51.100.2
}
hide inside 10.77.0
hide behind 10.77.1
in_host router sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
# The router keeps the ports of those inside where it can, which are the forwarded ones of others.
in_host router nft -f - <<'RULES'
table ip nat {
    chain prerouting {
        type nat hook prerouting priority dstnat;
        ip daddr 198.51.100.2 meta l4proto { tcp, udp } dnat to th dport map {
            7947 : 10.77.0.2 . 7946, 7948 : 10.77.1.2 . 7946, 7946 : 10.77.0.2 . 7947
        }
    }
    chain postrouting {
        type nat hook postrouting priority srcnat;
        ip saddr 10.77.0.0/16 masquerade
    }
}
RULES

# ── The nodes ────────────────────────────────────────────────────────────────────────────────────

#     host   bound  advertised         HTTP
nodes=(
    "open   7946 198.51.100.1:7946 198.51.100.1:30501"
    "inside 7946 198.51.100.2:7947 10.77.0.2:30502"
    "two    7946 198.51.100.4:7946 198.51.100.3:30503"
    "behind 7946 198.51.100.2:7948 10.77.1.2:30504"
    "moves  7946 198.51.100.5:7946 198.51.100.5:30505"
    "inside 7947 198.51.100.2:7946 10.77.0.2:30506"
    "open   7947 198.51.100.1:7947 198.51.100.1:30507"
    "open   7948 198.51.100.1:7948 198.51.100.1:30508"
)
field() { # NODE NUMBER
    local fields
    read -ra fields <<<"${nodes[$1]}"
    echo "${fields[$2]}"
}
start() {
    local node=$1 settings
    settings=(--in-memory --insecure gossip,http --name "node$node" --bind "0.0.0.0:$(field "$node" 1)" --advertise "$(field "$node" 2)"
        --http "$(field "$node" 3)" --join "$(field $((node == 0)) 2)")
    # The node that moves hears no confirmation of its keys once its address has gone. With the default timeout, its
    # leave can outlast failure detection, and the others then declare the node dead.
    if [ "$node" = 4 ]; then settings+=(--leave-timeout 2s); fi
    in_host "$(field "$node" 0)" "$kv" node "${settings[@]}" --check | grep -qx 'mode = "matching"' \
        || fail "node$node does not choose mode matching by itself"
    # `ip netns exec` becomes the node, so that signals reach it.
    ip netns exec "$tag-$(field "$node" 0)" "$kv" node "${settings[@]}" >/dev/null 2>>"$work/node$node.log" &
    pids[$node]=$!
}
# What all nodes answer to one request, one after the other.
ask_all() {
    local urls=() node
    for node in "${!nodes[@]}"; do urls+=("http://$(field "$node" 3)$1"); done
    in_host open curl -sS --max-time 1 "${urls[@]}" 2>/dev/null || true
}
millis() { date +%s%3N; }

slowest=0
late=0
# Stores keys here and there. Each must be everywhere within so many milliseconds.
tell() { # FIRST LAST MILLISECONDS
    local key began took teller everywhere
    everywhere=$(printf 'here%.0s' "${nodes[@]}")
    for key in $(seq "$1" "$2"); do
        teller=$((key % ${#nodes[@]}))
        # The one that moves may be away.
        if [ "$teller" = 4 ]; then teller=3; fi
        began=$(millis)
        in_host open curl -fsS "http://$(field "$teller" 3)/add?key=key$key&val=here" >/dev/null
        until [ "$(ask_all "/get?key=key$key")" = "$everywhere" ]; do
            took=$(($(millis) - began))
            [ "$took" -le 10000 ] || fail "key $key of node$teller is not everywhere after $took ms"
        done
        took=$(($(millis) - began))
        if [ "$took" -gt "$3" ]; then
            late=$((late + 1))
            echo "key $key of node$teller was everywhere after $took ms only"
            [ "$late" -le "$late_max" ] || fail "$late keys are late, and $late_max may be"
        fi
        if [ "$took" -gt "$slowest" ]; then slowest=$took; fi
    done
    echo "keys $1 to $2 were everywhere within $slowest ms each"
    slowest=0
}
all_see_all() {
    local _
    for _ in $(seq 150); do
        if [ "$(ask_all /members | grep -o '"live": *8' | wc -l)" = 8 ]; then return 0; fi
        sleep 0.2
    done
    fail "the nodes do not see each other"
}

for node in "${!nodes[@]}"; do start "$node"; done
echo "all choose mode matching by themselves"
all_see_all
tell 1 100 1000

ip -n "$tag-moves" addr del 198.51.100.5/24 dev net
ip -n "$tag-moves" addr add 198.51.100.6/24 dev net
kill "${pids[4]}"
wait "${pids[4]}" || true
nodes[4]="moves  7946 198.51.100.6:7946 198.51.100.6:30505"
start 4
tell 101 120 10000
all_see_all
tell 121 200 1000

if grep -h ': failed member=' "$work"/*.log >&2; then fail "somebody was taken for dead"; fi
echo "nobody was taken for dead"
