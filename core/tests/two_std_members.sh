#!/usr/bin/env bash
# Two processes of the std example find each other, and one hears what the other says and its leave message.
# One leaves at the end of its input, and the other on SIGTERM.
# Usage: two_std_members.sh PATH_OF_THE_EXAMPLE
set -euo pipefail
example=$1
work=$(mktemp -d)
ada='' bob=''
cleanup() {
    for pid in $ada $bob; do kill -KILL "$pid" 2>/dev/null || true; done
    rm -rf "$work"
}
trap cleanup EXIT

# Waits for a line in a log; no longer than a minute, and that long only when something is wrong.
until_line() {
    for _ in $(seq 600); do
        if grep -qE "$2" "$work/$1"; then return; fi
        sleep 0.1
    done
    echo "$1 never said: $2" >&2
    cat "$work"/*.log >&2
    exit 1
}

# The input of a member ends when the other end of its pipe is closed here.
mkfifo "$work/ada.in" "$work/bob.in"
"$example" ada 127.0.0.1:0 <"$work/ada.in" >"$work/ada.log" 2>&1 &
ada=$!
exec 3>"$work/ada.in"
until_line ada.log '^ada joined'
seed=$(sed -n 's/^ada joined at //p' "$work/ada.log")

"$example" bob 127.0.0.1:0 "$seed" 3>&- <"$work/bob.in" >"$work/bob.log" 2>&1 &
bob=$!
exec 4>"$work/bob.in"
until_line bob.log '^ada joined'
until_line ada.log '^bob joined'
echo "hello, ada" >&4
until_line ada.log '^bob: hello, ada$'

kill -TERM "$bob"
wait "$bob"
until_line ada.log '^bob left'
exec 3>&-
wait "$ada"
ada='' bob=''
echo "two members on std sockets met, talked and parted"
