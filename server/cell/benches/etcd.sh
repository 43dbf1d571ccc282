#!/usr/bin/env bash
# Three servers of a cell and three of etcd, one kind after the other, under the same load, some times in turn. Prints
# requests per second and latencies in ms, and the ratio of the medians.
set -euo pipefail

usage="usage: $0 KV-DEMO [TURNS] [SECONDS]"
program=$(realpath "${1:?$usage}")
turns=${2:-3} seconds=${3:-5}
here=$(cd "$(dirname "$0")" && pwd)
command -v etcd >/dev/null || { echo "etcd is missing: apt-get install etcd-server" >&2; exit 1; }
work=$(mktemp -d)
trap 'end; rm -rf "$work"' EXIT
(cd "$here/load" && go build -buildvcs=false -o "$work/load" .)

started=()
end() {
    for process in "${started[@]}"; do kill "$process" 2>/dev/null || true; done
    for process in "${started[@]}"; do wait "$process" 2>/dev/null || true; done
    started=()
}

# Ports that are free now.
ports() {
    python3 - "$1" <<'END'
import socket, sys
sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(int(sys.argv[1]))]
print(*(s.getsockname()[1] for s in sockets))
END
}

cell() {
    local gossip client_ports all=()
    read -ra gossip <<<"$(ports 3)"
    read -ra client_ports <<<"$(ports 3)"
    for i in 0 1 2; do
        "$program" cell --name "s$i" --expect 3 --data-dir "$work/cell$1-$i" --bind "127.0.0.1:${gossip[i]}" \
            --http "127.0.0.1:${client_ports[i]}" --join "127.0.0.1:${gossip[0]}" 2>"$work/cell-$i.log" &
        started+=($!)
        all+=("127.0.0.1:${client_ports[i]}")
    done
    servers=$(IFS=,; echo "${all[*]}")
    until curl -fs -X PUT -d x "http://${all[0]}/v1/kv/ready" >/dev/null; do sleep 0.1; done
}

etcds() {
    local peer client_ports all=() cluster=()
    read -ra peer <<<"$(ports 3)"
    read -ra client_ports <<<"$(ports 3)"
    for i in 0 1 2; do cluster+=("s$i=http://127.0.0.1:${peer[i]}"); done
    for i in 0 1 2; do
        etcd --name "s$i" --data-dir "$work/etcd$1-$i" --log-level error \
            --listen-client-urls "http://127.0.0.1:${client_ports[i]}" --advertise-client-urls "http://127.0.0.1:${client_ports[i]}" \
            --listen-peer-urls "http://127.0.0.1:${peer[i]}" --initial-advertise-peer-urls "http://127.0.0.1:${peer[i]}" \
            --initial-cluster "$(IFS=,; echo "${cluster[*]}")" 2>"$work/etcd-$i.log" &
        started+=($!)
        all+=("127.0.0.1:${client_ports[i]}")
    done
    servers=$(IFS=,; echo "${all[*]}")
    until curl -fs "http://${all[0]}/health" | grep -q true; do sleep 0.1; done
}

for turn in $(seq "$turns"); do
    for kind in cell etcd; do
        if [ "$kind" = cell ]; then cell "$turn"; else etcds "$turn"; fi
        "$work/load" -kind "$kind" -servers "$servers" -seconds "$seconds" | tee -a "$work/all"
        end
    done
done
python3 - "$work/all" <<'END'
import statistics, sys
found = {}
for line in open(sys.argv[1]):
    kind, what, *figures = line.split()
    found.setdefault((what, kind), []).append([float(figure) for figure in figures])
print("| | server | per second | median ms | p99 ms | failed |")
for (what, kind), rows in sorted(found.items()):
    rate, median, late, failed = (statistics.median(column) for column in zip(*rows))
    print(f"| {what} | {kind} | {rate:.0f} | {median:.2f} | {late:.2f} | {failed:.0f} |")
for what in ("put", "get"):
    rate = lambda kind: statistics.median(row[0] for row in found[what, kind])
    each = " ".join(f"{cell[0] / etcd[0]:.2f}" for cell, etcd in zip(found[what, "cell"], found[what, "etcd"]))
    print(f"{what}: {rate('cell') / rate('etcd'):.2f} x etcd; in each turn: {each}")
END
