#!/usr/bin/env bash
# Runs Python with the packages of requirements.txt, which it installs once for each version of Python and of that file.
#
# usage: python.sh ARGUMENT...      the arguments of python3
set -euo pipefail
requirements=$(dirname "$(realpath "$0")")/requirements.txt
cache=${XDG_CACHE_HOME:-$HOME/.cache}/rumormill
venv=$cache/python-$({ python3 --version && cat "$requirements"; } | cksum | cut -d ' ' -f 1)

mkdir -p "$cache"
(
    # Several scripts may start at once.
    flock 9
    if [ ! -e "$venv/complete" ] || [ ! -x "$venv/bin/python" ]; then
        python3 -m venv --clear "$venv"
        "$venv/bin/pip" install -q --disable-pip-version-check -r "$requirements"
        touch "$venv/complete"
    fi
) 9>"$venv.lock" >&2
exec "$venv/bin/python" "$@"
