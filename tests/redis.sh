#!/usr/bin/env bash
# Clients of Redis on two nodes, unchanged: redis-cli, redis-benchmark, redis-py, node-redis, ioredis, go-redis
# and redis-rs, in the versions that the files in redis/ name. Then a node beside a real redis-server.
# It installs what it needs by apt where it may. What lacks its tools is left out, and the exit code is 77, unless
# RUMORMILL_REQUIRE_CLIENTS=1.
#
# usage: redis.sh PATH-TO-KV-DEMO
set -euo pipefail
kv=$(realpath "$1")
here=$(dirname "$(realpath "$0")")/redis
work=$(mktemp -d)
password=s3cret-$RANDOM
pids=()

clean_up() {
    for pid in "${pids[@]}"; do kill "$pid" 2>/dev/null || true; done
    wait 2>/dev/null || true
    rm -rf "$work"
}
trap clean_up EXIT

fail() {
    echo "redis.sh: $*" >&2
    tail -n 20 "$work"/*.log >&2 || true
    exit 1
}

# Inside a walk, whose log is shown when it fails.
wrong() {
    echo "$*" >&2
    exit 1
}

has_venv() { python3 -c 'import ensurepip, venv' 2>/dev/null; }

if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
    packages=()
    command -v redis-cli >/dev/null || packages+=(redis-tools)
    command -v redis-server >/dev/null || packages+=(redis-server)
    has_venv || packages+=(python3-venv)
    command -v npm >/dev/null || packages+=(nodejs npm)
    if [ "${#packages[@]}" != 0 ]; then
        apt-get update -qq
        DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "${packages[@]}" >/dev/null
    fi
fi

# Starts a node. It prints its addresses.
start() { # NAME ARGUMENT...
    local name=$1
    shift
    KV_DEMO_RESP_PASSWORD=$password "$kv" node --name "$name" --bind 127.0.0.1:0 --http 127.0.0.1:0 \
        --resp 127.0.0.1:0 --insecure gossip,loopback "$@" >"$work/$name.out" 2>"$work/$name.log" &
    pids+=($!)
    for _ in $(seq 300); do
        if grep -q '^Redis clients' "$work/$name.out"; then return; fi
        sleep 0.1
    done
    fail "node $name does not start"
}

start a --dev
start b --in-memory --join "$(sed -n 's/^gossip on \([^ ]*\).*/\1/p' "$work/a.out")"
a=$(sed -n 's/^Redis clients on .*://p' "$work/a.out")
b=$(sed -n 's/^Redis clients on .*://p' "$work/b.out")

passed=0
walk() { # NAME COMMAND...
    local name=$1 since=$SECONDS
    shift
    ("$@" "$a" "$password") >"$work/$name.log" 2>&1 || fail "$name failed"
    passed=$((passed + 1))
    echo "$name: passed in $((SECONDS - since)) s"
}
exit_code=0
left_out() {
    echo "skipped: $1"
    exit_code=77
    [ "${RUMORMILL_REQUIRE_CLIENTS:-0}" != 1 ]
}

cli() { # PORT WORD...
    timeout 30 env REDISCLI_AUTH="$password" redis-cli -p "$@"
}
is() { # EXPECTED PORT WORD...
    local expected=$1 answer
    shift
    answer=$(cli "$@") || wrong "redis-cli $*"
    [ "$answer" = "$expected" ] || wrong "redis-cli $*: $answer, not $expected"
}
becomes() { # EXPECTED PORT WORD...
    local expected=$1
    shift
    for _ in $(seq 300); do
        if [ "$(cli "$@")" = "$expected" ]; then return; fi
        sleep 0.1
    done
    wrong "redis-cli $* never says $expected"
}

# On two nodes, because what is written and published at one is for the other, too.
walk_redis_cli() {
    is OK "$a" set color green
    becomes green "$b" get color
    is 42 "$a" incrby count 42
    is 1 "$a" expire color 100
    is $'green\n42' "$a" mget color count
    is $'color\ncount' "$a" --scan
    is 2 "$a" hset user name Ada role admin
    becomes $'name\nAda\nrole\nadmin' "$b" hgetall user
    is "ERR LPUSH needs one order for all nodes, as lists and streams do: ask a server of kv-demo cell" "$a" lpush list x
    [[ $(cli "$a" append color ish) == "ERR APPEND "*"kv-demo cell"*"--cache"* ]] || wrong "APPEND needs no cache"
    timeout 30 env REDISCLI_AUTH="$password" redis-cli -p "$a" subscribe news >"$work/news" &
    becomes $'news\n1' "$b" pubsub numsub news
    is 1 "$b" publish news hello
    for _ in $(seq 300); do
        if grep -q '^hello$' "$work/news"; then return; fi
        sleep 0.1
    done
    wrong "what node b published does not reach node a"
}

walk_redis_benchmark() { # PORT PASSWORD
    local pipeline answers=$work/benchmark
    for pipeline in 1 16; do
        timeout 60 redis-benchmark -p "$1" -a "$2" -t ping,set,get,incr,mset -n 5000 -r 1000 -P "$pipeline" \
            --csv >"$answers" 2>"$answers.errors"
        # A line for each of the six, below their heading.
        if [ "$(wc -l <"$answers")" != 7 ] || grep -i error "$answers.errors"; then
            cat "$answers"
            return 1
        fi
    done
}

if command -v redis-cli >/dev/null; then
    walk redis-cli walk_redis_cli
    walk redis-benchmark walk_redis_benchmark
else
    left_out "redis-cli and redis-benchmark: they need Debian's redis-tools"
fi

# Installed and built in copies, so that nothing is left beside the sources.
cp -r "$here" "$work/redis"
cd "$work/redis"

if has_venv; then
    python3 -m venv "$work/venv"
    "$work/venv/bin/pip" install -q --disable-pip-version-check -r python/requirements.txt
    walk redis-py timeout 60 "$work/venv/bin/python" python/walk.py
else
    left_out "redis-py: it needs python3-venv"
fi

if command -v npm >/dev/null && node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)'; then
    (cd node && npm ci --silent --ignore-scripts --no-audit --no-fund)
    walk node-redis timeout 60 node node/walk-redis.js
    walk ioredis timeout 60 node node/walk-ioredis.js
else
    left_out "node-redis and ioredis: they need Node.js 26 and npm"
fi

if command -v go >/dev/null; then
    (cd go && go build -o walk .)
    walk go-redis timeout 60 go/walk
else
    left_out "go-redis: it needs Go"
fi

export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$work/target}
cargo build --quiet --locked --manifest-path rust/Cargo.toml
walk redis-rs timeout 60 "$CARGO_TARGET_DIR/debug/redis-walk"

if command -v redis-server >/dev/null; then
    count=20000
    [ "${RUMORMILL_WHOLE:-0}" != 1 ] || count=1000000
    "$here/beside_redis.py" "$kv" --commands "$count"
else
    left_out "a node beside redis-server: it needs Debian's redis-server"
fi

echo "all $passed clients passed in $SECONDS s"
exit "$exit_code"
