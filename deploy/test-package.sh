#!/usr/bin/env bash
# Installs the .deb on a clean Debian, and uses it there as an ordinary user: a cluster of three, a key, a service by
# DNS, a lock. Then it removes the package, which must leave nothing behind.
#
# The Debian is made by debootstrap, once on a machine, and runs in namespaces of its own with only a loopback. It needs
# root, debootstrap and iproute2. Without them it says so and exits with 77, unless RUMORMILL_REQUIRE_IMAGE=1 makes that a
# failure.
#
# usage: test-package.sh PACKAGE.deb | PATH-TO-KV-DEMO      a program is packed first, by packages.sh
set -euo pipefail
here=$(dirname "$(realpath "$0")")
. "$here/common.sh"
[ -f "${1:-}" ] || fail "give a .deb, or the path of kv-demo"
PATH=$PATH:/usr/sbin:/sbin

skip() {
    [ "${RUMORMILL_REQUIRE_IMAGE:-0}" != 1 ] || fail "this must not be skipped (RUMORMILL_REQUIRE_IMAGE=1): $1"
    echo "skipped: $1"
    exit 77
}
for tool in debootstrap ip; do command -v "$tool" >/dev/null || skip "no $tool: apt-get install debootstrap iproute2"; done
# Whatever is mounted or started in there ends with the command.
apart=(unshare --mount --pid --fork --kill-child)
"${apart[@]}" --net true 2>/dev/null || skip "namespaces need root"
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT
trap 'exit 1' INT TERM HUP

deb=$1
if [[ $deb != *.deb ]]; then
    "$here/packages.sh" --out "$work/dist" --program "$(realpath "$1")" >/dev/null
    (cd "$work/dist" && sha256sum --check --quiet SHA256SUMS)
    deb=$(echo "$work"/dist/*.deb)
fi

# A program of this machine needs a C library as new as this machine's.
suite=$(. /etc/os-release && [ "$ID" = debian ] && echo "${VERSION_CODENAME:-}") || true
kept=${XDG_CACHE_HOME:-$HOME/.cache}/rumormill/debian-${suite:=stable}-$native.tar
root=$work/root
if [ -f "$kept" ]; then
    mkdir "$root"
    tar --extract --file "$kept" --directory "$root"
else
    "${apart[@]}" debootstrap --variant=minbase --include=curl,bind9-dnsutils "$suite" "$root" >"$work/debootstrap.log" 2>&1 \
        || fail "debootstrap failed: $(tail -n 5 "$work/debootstrap.log")"
    mkdir -p "$(dirname "$kept")"
    tar --create --file "$kept.$$" --directory "$root" --exclude '*.deb' .
    mv "$kept.$$" "$kept"
fi
cp "$deb" "$root/tmp/rumormill.deb"

cat >"$root/tmp/user.sh" <<'END'
set -euo pipefail
cd "$(mktemp -d)"
shows() { # PATTERN COUNT COMMAND...
    for _ in $(seq 300); do
        "${@:3}" >shown 2>&1 || true
        if [ "$(grep -c -- "$1" shown)" = "$2" ]; then return; fi
        sleep 0.2
    done
    echo "\`${*:3}\` never shows '$1' $2 times: $(cat shown)"
    exit 1
}
for i in 1 2 3; do kv-demo node --name node$i --data-dir node$i --bind 127.0.0.1:3000$i --http 127.0.0.1:3050$i --join 127.0.0.1:30001 & done
shows ' alive ' 3 rumormill members --http 127.0.0.1:30503
shows '^the node is ready' 1 curl -fsS http://127.0.0.1:30501/readyz
curl -fsS 'http://127.0.0.1:30501/add?key=color&val=green'
shows '^green$' 1 curl -fsS 'http://127.0.0.1:30503/get?key=color'

rumormill node --name dns --data-dir dns --bind 127.0.0.1:30004 --http 127.0.0.1:30504 --dns 127.0.0.1:8600 --join 127.0.0.1:30001 &
rumormill service add web --port 8080 --http 127.0.0.1:30502
shows ' 8080 ' 1 dig @127.0.0.1 -p 8600 +short SRV web.service.consul

rumormill cell --expect 1 --data-dir cell --bind 127.0.0.1:7201 --http 127.0.0.1:8501 &
shows '^locked$' 1 rumormill lock --http 127.0.0.1:8501 jobs/backup -- echo locked

for name in kv-demo rumormill; do
    shows "^Usage: $name " 1 "$name" --help
    . "/usr/share/bash-completion/completions/$name"
    complete -p "$name"
    # Every command has a man page, except those of the experiment, which the help lists last.
    shows '^\.SH COMMANDS' 1 zcat "/usr/share/man/man1/$name.1.gz"
    commands=$("$name" --help | sed -n '/^Measure:/q; s/^  \([a-z][a-z-]*\) .*/\1/p')
    [ "$commands" ]
    for command in $commands; do
        shows "^rumormill $command\b" 1 sh -c "zcat /usr/share/man/man1/$name-$command.1.gz | grep -A 2 '^.SH SYNOPSIS'"
    done
done
for pid in $(jobs -p); do
    kill "$pid"
    wait "$pid"
done
END
cat >"$root/tmp/root.sh" <<'END'
set -euo pipefail
mount -t proc proc /proc
find /usr /etc | sort >/tmp/before
apt-get install -y /tmp/rumormill.deb
[ -z "$(dpkg --verify rumormill)" ]
for part in Rumormill 'tokio ' 'ring ' 'Lua 5.1' 'standard library' musl; do grep -q "^$part" /usr/share/doc/rumormill/copyright; done
for unit in $(dpkg --listfiles rumormill | grep '\.service$'); do
    test -x "$(sed -n 's/^ExecStart=\([^ ]*\).*/\1/p' "$unit")"
done
setpriv --reuid nobody --regid nogroup --clear-groups bash /tmp/user.sh
apt-get purge -y rumormill
find /usr /etc | sort | diff /tmp/before -
END
# shellcheck disable=SC2016
timeout --kill-after 5 300 "${apart[@]}" --net sh -c 'ip link set lo up && exec env -i PATH=/usr/sbin:/usr/bin chroot "$0" bash /tmp/root.sh' \
    "$root" >"$work/log" 2>&1 </dev/null || fail "on a clean Debian:"$'\n'"$(tail -n 30 "$work/log")"
echo "the package installs on a clean Debian $suite, runs a cluster of three, a key, a service by DNS and a lock, and goes"
