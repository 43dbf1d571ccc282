#!/usr/bin/env bash
# Builds all that users install, for x86-64 and ARM: a .tar.gz, a .deb and a container image with the same static program
# and its licences, and SHA256SUMS. The first two also have the manual and man pages.
# It needs what build.sh and image.sh need, and dpkg-deb.
#
# usage: packages.sh [--out FOLDER] [--arch amd64|arm64] [--profile PROFILE | --program FILE]
#
#   --out       folder for the files; without it, dist
#   --arch      one architecture only
#   --profile   cargo's profile; without it, release
#   --program   packs this program of this machine and builds none; makes no image unless the program is static
set -euo pipefail
here=$(dirname "$(realpath "$0")")
. "$here/common.sh"
out=dist arches=(amd64 arm64) profile=release given=
while [ $# -gt 0 ]; do
    case $1:${2:+value} in
        --out:value) out=$2 ;;
        --arch:value) arches=("$2") ;;
        --profile:value) profile=$2 ;;
        --program:value) given=$2 ;;
        *) sed -n '2,/^set/s/^# \?//p' "$0" >&2; exit 2 ;;
    esac
    shift 2
done
if [ "$given" ]; then
    "$given" --version >/dev/null || fail "$given does not run here: give --program a kv-demo of this machine"
    arches=("$native")
fi
for arch in "${arches[@]}"; do target_of "$arch" >/dev/null; done
need dpkg-deb "apt install dpkg"
need python3 "apt install python3"
[ "$given" ] || need buildah "apt install buildah"
# A program writes its own completions, so one of them must run here.
emulator=()
if [[ " ${arches[*]} " != *" $native "* ]]; then
    emulator=("qemu-$(target_of "${arches[0]}" | cut -d - -f 1)")
    need "${emulator[0]}" "apt install qemu-user"
fi

version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$here/../Cargo.toml")
# Files get the time of the commit, so that the same program gives the same .tar.gz and .deb.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$here" log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH
umask 022
mkdir -p "$out"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

write_completions() { # PROGRAM
    local name share=$work/completions
    mkdir -p "$work/bin" "$share"/{bash-completion/completions,zsh/site-functions,fish/vendor_completions.d}
    for name in kv-demo rumormill; do
        ln -s "$(realpath "$1")" "$work/bin/$name"
        "${emulator[@]}" "$work/bin/$name" completion bash >"$share/bash-completion/completions/$name"
        "${emulator[@]}" "$work/bin/$name" completion zsh >"$share/zsh/site-functions/_$name"
        "${emulator[@]}" "$work/bin/$name" completion fish >"$share/fish/vendor_completions.d/$name.fish"
    done
}

# The pages in man/ are generated from the source and committed, so no program has to run here. Each page also gets a
# link under the program's other name.
install_man_pages() { # FOLDER
    local page name
    mkdir -p "$1"
    for page in "$here"/man/*.1; do
        name=$(basename "$page").gz
        gzip -9 --no-name <"$page" >"$1/$name"
        ln -s "$name" "$1/kv-demo${name#rumormill}"
    done
}

# Lays out the files as they stand below /usr/local.
lay_out() { # ARCH PROGRAM FOLDER
    local doc=$3/share/doc/rumormill
    install -D "$2" "$3/bin/kv-demo"
    ln -s kv-demo "$3/bin/rumormill"
    install -D --mode 644 --target-directory "$3/lib/systemd/system" "$here"/*.service
    install -D --mode 644 --target-directory "$doc" "$here"/../{README,CHANGELOG,SECURITY}.md
    cp -r --no-preserve mode "$here/../docs" "$doc/"
    install -D --mode 644 --target-directory "$doc/deploy" "$here"/{alerts.yaml,grafana.json}
    "$here/licenses.py" "$(target_of "$1")" ${given:+--all-features} >"$doc/copyright"
    cp -r "$work/completions/." "$3/share/"
    install_man_pages "$3/share/man/man1"
}

is_static() { ! ldd "$1" 2>/dev/null | grep -q ' => '; }

write_deb() { # ARCH FOLDER FILE
    local root=$work/deb-$1 units
    mkdir -p "$root/DEBIAN"
    cp -a "$2" "$root/usr"
    # Debian's zsh looks here.
    mv "$root"/usr/share/zsh/{site-functions,vendor-completions}
    sed -i 's|/usr/local/bin/|/usr/bin/|' "$root"/usr/lib/systemd/system/*
    units=$(cd "$here" && echo *.service)
    {
        printf '%s\n' "Package: rumormill" "Version: $version" "Architecture: $1" "Maintainer: The Rumormill authors" \
            "Installed-Size: $(du -sk --apparent-size "$root/usr" | cut -f 1)" "Section: net" "Priority: optional"
        is_static "$root/usr/bin/kv-demo" || echo "Depends: libc6, libgcc-s1"
        printf '%s\n' "Description: cluster membership, key-value store, service discovery and locks" \
            " One program, called rumormill or kv-demo, and its units for systemd. No unit" \
            " is started: /usr/share/doc/rumormill/docs/how-to/deploying.md says how."
    } >"$root/DEBIAN/control"
    (cd "$root" && find usr -type f -print0 | LC_ALL=C sort -z | xargs -0 md5sum) >"$root/DEBIAN/md5sums"
    # No unit starts by itself, since each needs keys; and none restarts in an upgrade, since the members of a cluster
    # must restart one after the other.
    printf '#!/bin/sh\nif [ -d /run/systemd/system ]; then systemctl daemon-reload || true; fi\n' \
        | tee "$root/DEBIAN/postinst" >"$root/DEBIAN/postrm"
    # shellcheck disable=SC2016
    printf '#!/bin/sh\nif [ "$1" = remove ] && [ -d /run/systemd/system ]; then systemctl disable --now %s || true; fi\n' \
        "$units" >"$root/DEBIAN/prerm"
    chmod 755 "$root"/DEBIAN/{postinst,postrm,prerm}
    dpkg-deb --root-owner-group -Zgzip "-z$level" --build "$root" "$3" >/dev/null
}

# Programs for tests are large, and their packages are thrown away.
level=9
if [ "$given" ] || [ "$profile" != release ]; then level=1; fi

declare -A programs=()
for arch in "${arches[@]}"; do programs[$arch]=${given:-$("$here/build.sh" "$arch" "$profile")}; done
write_completions "${programs[$native]:-${programs[${arches[0]}]}}"

files=()
for arch in "${arches[@]}"; do
    name=rumormill_${version}_$arch
    lay_out "$arch" "${programs[$arch]}" "$work/$name"
    tar --create --directory "$work" --sort name --owner 0 --group 0 --numeric-owner --mtime "@$SOURCE_DATE_EPOCH" "$name" \
        | gzip "-$level" --no-name >"$out/$name.tar.gz"
    write_deb "$arch" "$work/$name" "$out/$name.deb"
    files+=("$name.tar.gz" "$name.deb")
    if is_static "${programs[$arch]}"; then
        "$here/image.sh" "$out/$name.image.tar" "$arch" "${programs[$arch]}" >/dev/null
        files+=("$name.image.tar")
    fi
done
cd "$out"
sha256sum "${files[@]}" >SHA256SUMS
stat --format "$out/%n: %s bytes" "${files[@]}" SHA256SUMS
