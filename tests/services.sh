#!/usr/bin/env bash
# What asks Consul's agents for services asks nodes, unchanged: dig, the resolvers of glibc and musl, dnsmasq, HAProxy,
# consul-template and the official Go client. With RUMORMILL_WHOLE=1 also Prometheus, which Debian builds without Consul, and
# Traefik's provider: they take minutes to build.
# Each finds a service, and follows one more, a machine that dies, and a service that dies alone. Then two nodes find each
# other on a local network. All of that is in namespaces of its own.
# It installs what it needs by apt where it may. What lacks its tools is left out, and the exit code is 77, unless
# RUMORMILL_REQUIRE_CLIENTS=1.
#
# usage: services.sh PATH-TO-KV-DEMO
set -euo pipefail
kv=$(realpath "$1")
here=$(dirname "$(realpath "$0")")/services
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/bin"

exit_code=0
left_out() {
    echo "skipped: $1"
    exit_code=77
    [ "${RUMORMILL_REQUIRE_CLIENTS:-0}" != 1 ]
}

if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
    packages=()
    command -v dig >/dev/null || packages+=(bind9-dnsutils)
    command -v haproxy >/dev/null || packages+=(haproxy)
    command -v dnsmasq >/dev/null || packages+=(dnsmasq-base)
    command -v musl-gcc >/dev/null || packages+=(musl-tools gcc)
    command -v ip >/dev/null || packages+=(iproute2)
    if [ "${#packages[@]}" != 0 ]; then
        apt-get update -qq
        DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "${packages[@]}" >/dev/null
    fi
fi

clients=()
for tool in dig dnsmasq haproxy; do
    if command -v "$tool" >/dev/null; then clients+=("$tool"); else left_out "$tool"; fi
done
for compiler in gcc musl-gcc; do
    if command -v "$compiler" >/dev/null; then
        # musl-gcc wraps the distribution's own GCC, which may be too old for this flag.
        standard=()
        if [ "$compiler" = gcc ]; then standard=(-std=c23); fi
        "$compiler" "${standard[@]}" -o "$work/bin/resolve-$compiler" "$here/resolve.c"
        clients+=("resolve-$compiler")
    else
        left_out "a C library's resolver: it needs $compiler"
    fi
done
if command -v go >/dev/null; then
    # Built in copies, so that nothing is left beside the sources.
    cp -r "$here/go" "$here/traefik" "$work"
    (cd "$work/go" && go build -o "$work/bin/walk" .)
    GOBIN=$work/bin go install github.com/hashicorp/consul-template@v0.41.1
    clients+=(go-health go-catalog go-watch consul-template)
    if [ "${RUMORMILL_WHOLE:-0}" = 1 ]; then
        (cd "$work/traefik" && go build -o "$work/bin/traefik" .)
        GOBIN=$work/bin go install -tags remove_all_sd,enable_consul_sd github.com/prometheus/prometheus/cmd/prometheus@v0.317.0
        clients+=(traefik prometheus)
    fi
else
    left_out "consul-template and the Go client: they need Go"
fi
echo "clients are there after $SECONDS s"

namespaces=(--net --mount --pid --fork --kill-child --mount-proc)
if [ "$(id -u)" != 0 ]; then namespaces+=(--map-root-user); fi
unshare "${namespaces[@]}" "$here/walk.sh" "$kv" "$here" "$work" "${clients[@]}"
echo "all ${#clients[@]} clients passed in $SECONDS s"
exit "$exit_code"
