#!/usr/bin/env bash
# Builds the image, runs it, and lets it join a node outside of it by a host name. Each must read what the other
# wrote, the health check must pass although the token is in a file, and the store must outlive the container's end.
# Without a key the image must refuse to start. Then it compares the other files of this folder with the program.
#
# buildah runs the image in a root folder of its own and without further walls, which works on machines where
# containers may not start others. The two hosts are network namespaces that this script makes and removes. It
# needs root, iproute2, curl, buildah, promtool, systemd-analyze and PyYAML. Without them it says so and exits with 77,
# unless RUMORMILL_REQUIRE_IMAGE=1 makes that a failure.
#
# usage: test.sh PATH-TO-KV-DEMO
set -euo pipefail
kv=$(realpath "$1")
here=$(dirname "$(realpath "$0")")
# This bound in bytes only catches accidents, such as packing a debug build. image.sh prints the actual size.
largest=60000000
tag=rumor$$
work=$(mktemp -d)
store=(--root "$work/images" --runroot "$work/run" --storage-driver vfs)
PATH=$PATH:/usr/sbin:/sbin
unset KV_DEMO_INSECURE

skip() {
    rm -rf "$work"
    if [ "${RUMORMILL_REQUIRE_IMAGE:-0}" = 1 ]; then
        echo "this must not be skipped (RUMORMILL_REQUIRE_IMAGE=1): $1" >&2
        exit 1
    fi
    echo "skipped: $1"
    exit 77
}
for tool in ip curl buildah promtool systemd-analyze; do
    command -v "$tool" >/dev/null || skip "no $tool: apt-get install iproute2 curl buildah prometheus systemd"
done
python=$here/../tests/python.sh
"$python" -c 'import yaml' || skip "PyYAML cannot be installed"
[ "$(id -u)" = 0 ] || skip "network namespaces need root"
ip netns add "$tag-out" 2>"$work/netns.err" || skip "no network namespaces ($(cat "$work/netns.err"))"

# The process of the node in a container: the last one in the line that buildah began.
node_of() {
    local pid=$1 child
    while child=$(pgrep -P "$pid" | head -n 1) && [ -n "$child" ]; do pid=$child; done
    echo "$pid"
}
clean_up() {
    local status=$? pid
    for pid in $(jobs -p); do kill "$(node_of "$pid")" 2>/dev/null || true; done
    wait 2>/dev/null || true
    for host in out in; do ip netns del "$tag-$host" 2>/dev/null || true; done
    if [ "$status" != 0 ]; then tail -n 20 "$work"/*.log >&2 2>/dev/null || true; fi
    rm -rf "$work"
}
trap clean_up EXIT
trap 'exit 1' INT TERM HUP

fail() {
    echo "test.sh: $*" >&2
    exit 1
}

ip netns add "$tag-in"
ip -n "$tag-out" link add net type veth peer name net netns "$tag-in"
for host in out in; do
    ip -n "$tag-$host" link set lo up
    ip -n "$tag-$host" link set net up
done
ip -n "$tag-out" addr add 198.51.100.1/24 dev net
ip -n "$tag-in" addr add 198.51.100.2/24 dev net

# What a node answers; both have the usual port on their own loopback.
ask() { # HOST PATH
    ip netns exec "$tag-$1" curl -fsS --max-time 2 --header "Authorization: Bearer $(cat "$work/token")" \
        "http://127.0.0.1:30500$2" 2>/dev/null
}
becomes() { # EXPECTED HOST PATH
    for _ in $(seq 300); do
        if [ "$(ask "$2" "$3")" = "$1" ]; then return; fi
        sleep 0.1
    done
    fail "$3 of the node $2 never becomes '$1'"
}

# ── The image ────────────────────────────────────────────────────────────────────────────────────

"$here/image.sh" "$work/kv-demo.tar"
[ "$(stat -c %s "$work/kv-demo.tar")" -le "$largest" ] || fail "the image is larger than $largest bytes"
container=$(buildah "${store[@]}" from --quiet --add-host seed.test:198.51.100.1 "docker-archive:$work/kv-demo.tar")
said() { # FIELD: a command that the image names, word by word
    buildah "${store[@]}" inspect --format "{{range .Docker.Config.$1}}{{println .}}{{end}}" "$container" | sed '/^$/d'
}
# Its user reads the secrets as docs/how-to/deploying.md hands them over.
for secret in keys token; do
    "$kv" keygen >"$work/$secret"
    install --owner 65532 --mode 400 "$work/$secret" "$work/container.$secret"
done
in_container() {
    ip netns exec "$tag-in" buildah "${store[@]}" run --isolation chroot --volume "$work/container.keys:/keys:ro" \
        --volume "$work/container.token:/token:ro" --env KV_DEMO_ENCRYPT_KEY_FILE="${key_file-/keys}" "$container" -- "$@"
}
mapfile -t entry < <(said Entrypoint)
mapfile -t health < <(said Healthcheck.Test | sed 1d)

status=0
key_file='' in_container "${entry[@]}" >"$work/keyless.out" 2>&1 || status=$?
[ "$status" = 2 ] && grep -q -- --encrypt-key-file "$work/keyless.out" \
    || fail "the image does not ask for a key: $(cat "$work/keyless.out")"
if in_container "${health[@]}" 2>/dev/null; then fail "the health check passes without a node"; fi

# ── Two nodes ────────────────────────────────────────────────────────────────────────────────────

# `ip netns exec` becomes the node, so that signals reach it.
ip netns exec "$tag-out" "$kv" node --name out --in-memory --encrypt-key-file "$work/keys" >/dev/null 2>"$work/out.log" &
outside=$!
in_container "${entry[@]}" --name in --join seed.test --http 0.0.0.0:30500 --http-token-file /token >/dev/null 2>"$work/in.log" &
inside=$!
becomes "the node is ready" out /readyz
becomes "the node is ready" in /readyz
becomes "" out "/add?key=from-outside&val=green"
becomes "" in "/add?key=from-inside&val=blue"
becomes green in "/get?key=from-outside"
becomes blue out "/get?key=from-inside"
in_container "${health[@]}" || fail "the health check fails"
if in_container kv-demo members 2>/dev/null; then fail "the node answers without its token"; fi
in_container kv-demo members --token-file /token >/dev/null || fail "the node does not take its token"
ask out /metrics >"$work/metrics"

# As `docker stop` does.
kill "$(node_of "$inside")"
wait "$inside" || fail "the container does not end well"
kill "$outside"
wait "$outside" || fail "the node outside does not end well"

# A cell has figures of its own.
ip netns exec "$tag-out" "$kv" cell --expect 1 --data-dir "$work/cell" --encrypt-key-file "$work/keys" >/dev/null 2>"$work/cell.log" &
cell=$!
for _ in $(seq 300); do
    if ip netns exec "$tag-out" curl -fsS http://127.0.0.1:8500/metrics >>"$work/metrics" 2>/dev/null; then break; fi
    sleep 0.1
done
kill "$cell"
wait "$cell" || fail "the cell does not end well"
if grep -h ': failed member=' "$work"/*.log; then fail "somebody was taken for dead"; fi

in_container "${entry[@]}" >/dev/null 2>"$work/again.log" &
inside=$!
becomes green in "/get?key=from-outside"
kill "$(node_of "$inside")"
wait "$inside" || fail "the container does not end well"
echo "the image runs, finds a node by its host name, and keeps its store"

"$python" "$here/check.py" "$kv" "$work/metrics"
