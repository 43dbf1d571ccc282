#!/usr/bin/env bash
# Three nodes on addresses of this machine, and clients that follow what runs there. `services.sh` starts it in namespaces
# of its own, with which all ends that it starts.
#
# usage: walk.sh PATH-TO-KV-DEMO FOLDER-OF-CONFIGURATIONS WORK-FOLDER CLIENT...
set -euo pipefail
kv=$1 here=$2 work=$3
clients=("${@:4}")
cd "$work"
PATH=$work/bin:$PATH

fail() {
    echo "services.sh: $*" >&2
    tail -n 20 ./*.log >&2
    exit 1
}

ip link set lo up
echo 'nameserver 127.0.0.1' >resolv.conf
echo 'hosts: files dns' >nsswitch.conf
mount --bind resolv.conf /etc/resolv.conf
mount --bind nsswitch.conf /etc/nsswitch.conf

# A wire to another host.
unshare --net sleep infinity &
other=$!
for _ in $(seq 100); do
    if [ "$(readlink "/proc/$other/ns/net")" != "$(readlink /proc/self/ns/net)" ]; then break; fi
    sleep 0.05
done
ip link add wire type veth peer name wire netns "$other"
on_other() { nsenter --target "$other" --net "$@"; }
ip address add 10.77.0.1/24 dev wire && ip link set wire up
on_other ip address add 10.77.0.2/24 dev wire && on_other ip link set wire up

# A machine: a node at the ports of Consul's agents, and a web server that says where it is.
declare -A node web
machine() { # ADDRESS ARGUMENT...
    local address=$1
    shift
    "$kv" node --in-memory --name "node-${address##*.}" --bind "$address" --http "$address:8500" --dns "$address:53" "$@" \
        >"node-$address.out" 2>"node-$address.log" &
    node[$address]=$!
    mkdir "$address"
    echo "$address" >"$address/index.html"
    python3 -m http.server 8080 --bind "$address" --directory "$address" >/dev/null 2>"web-$address.log" &
    web[$address]=$!
    for _ in $(seq 300); do
        if curl -fs "$address:8080" >/dev/null && curl -fs "$address:8500/healthz" >/dev/null; then return; fi
        sleep 0.1
    done
    fail "the machine $address does not start"
}

register() { # ADDRESS
    if [ -x bin/walk ] && [ "$1" = 127.0.0.3 ]; then
        walk register "$1"
    else
        curl -fsS -X PUT "$1:8500/v1/agent/service/register" -d '{"Name": "web", "Port": 8080, "Tags": ["v2"],
            "Check": {"HTTP": "http://'"$1"':8080/", "Interval": "500ms", "Timeout": "1s"}}'
    fi || fail "the node at $1 does not take a service"
}

start() { # CLIENT
    case $1 in
        dnsmasq)
            dnsmasq --no-daemon --conf-file=/dev/null --port 5300 --listen-address 127.0.0.1 --bind-interfaces \
                --no-resolv --no-hosts '--server=/consul/127.0.0.1#53'
            ;;
        haproxy) haproxy -f "$here/haproxy.cfg" ;;
        prometheus)
            prometheus --config.file "$here/prometheus.yml" --storage.tsdb.path prometheus --web.listen-address 127.0.0.1:9090
            ;;
        consul-template) consul-template -consul-addr 127.0.0.1:8500 -template "$here/web.ctmpl:rendered" ;;
        # One program follows in all three ways.
        go-health) walk follow . ;;
        traefik) traefik traefik.out ;;
    esac >"$1.log" 2>&1 &
}

# Where a client finds the service, an address a line.
sees() { # CLIENT
    case $1 in
        dig) dig +short web.service.consul ;;
        dnsmasq) dig +short @127.0.0.1 -p 5300 web.service.consul ;;
        resolve-*) "$1" web.service.consul ;;
        # Each request goes to the next server.
        haproxy) for _ in 1 2 3 4 5 6; do curl -fs 127.0.0.1:8000; done ;;
        prometheus)
            curl -fs '127.0.0.1:9090/api/v1/targets?state=active' | grep -o '"instance":"[^:]*' | cut -d '"' -f 4
            ;;
        consul-template) grep . rendered ;;
        go-*) cat "${1#go-}" ;;
        traefik) cat traefik.out ;;
    esac 2>/dev/null | sort -u
}

all_see() { # WHAT ADDRESS...
    local what=$1 since=$SECONDS client
    shift
    for client in "${clients[@]}"; do
        # Consul's catalog has all that runs, well or ill.
        if [ "$client $what" = "go-catalog a service that died alone" ]; then continue; fi
        for _ in $(seq 300); do
            if [ "$(sees "$client")" = "$(printf '%s\n' "$@")" ]; then continue 2; fi
            sleep 0.1
        done
        fail "$client does not follow $what: it sees $(sees "$client" | paste -sd ' '), not $*"
    done
    echo "$what: seen by all in $((SECONDS - since)) s"
}

# Without a word to anybody.
end() { # PID...
    kill -9 "$@"
    # The shell would tell of it.
    wait "$@" 2>/dev/null || true
}

machine 127.0.0.1
machine 127.0.0.2 --join 127.0.0.1
machine 127.0.0.3 --join 127.0.0.1
register 127.0.0.1
register 127.0.0.2
for client in "${clients[@]}"; do start "$client"; done
all_see "a service" 127.0.0.1 127.0.0.2
register 127.0.0.3
all_see "one more" 127.0.0.1 127.0.0.2 127.0.0.3
end "${node[127.0.0.2]}" "${web[127.0.0.2]}"
all_see "a machine that died" 127.0.0.1 127.0.0.3
end "${web[127.0.0.1]}"
all_see "a service that died alone" 127.0.0.3

# Two hosts on that wire, which have no address of each other.
"$kv" keygen >keys
found() { "$kv" node --in-memory --name "$1" --bind "$2" --http "$2:8501" --insecure http --join lan --label lan --encrypt-key-file keys >/dev/null 2>"lan-$1.log"; }
export kv
export -f found
found ada 10.77.0.1 &
on_other bash -c 'found bob 10.77.0.2' &
since=$SECONDS
for _ in $(seq 300); do
    if grep -qs 'joined member=bob' lan-ada.log; then
        echo "--join lan: two nodes found each other in $((SECONDS - since)) s"
        exit
    fi
    sleep 0.1
done
fail "two nodes on one wire do not find each other"
