#!/usr/bin/env bash
# The page to play with, driven in headless Chromium, those of experiments, which begin with recorded runs, and those
# of comparisons. Needs Chromium, its driver and Selenium, which browser.sh installs where it may; without them it says so
# and exits with 77, unless RUMORMILL_REQUIRE_BROWSER=1.
#
# usage: page.sh PATH-TO-KV-DEMO [EXPERIMENT-DIR...]
set -euo pipefail
kv=$(realpath "$1")
shift
here=$(dirname "$(realpath "$0")")
. "$here/browser.sh"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Runs an experiment and checks that it wrote its page and says where.
experiment() {
    local out=$1
    shift
    "$kv" experiment --out "$out" "$@" >/dev/null 2>"$work/said"
    grep -qF "the page to look at is $out/report.html" "$work/said"
    pages+=("$out/report.html")
}

# Runs a comparison, and checks that `report` writes the same page again.
compare() {
    local out=$1
    shift
    "$kv" compare --runtime sim --repeat 2 --broadcasts 2 --out "$out" "$@" >/dev/null 2>"$work/said"
    grep -qF "the page to look at is $out/report.html" "$work/said"
    "$kv" report "$out" --html "$out/again.html" >/dev/null
    cmp "$out/report.html" "$out/again.html"
    pages+=("$out/report.html")
}

"$kv" play --out "$work/play.html"
pages=()
for dir in "$@"; do
    "$kv" report "$dir" --html "$work/$(basename "$dir").html" >/dev/null
    pages+=("$work/$(basename "$dir").html")
done
if [ "${#pages[@]}" = 0 ]; then
    # Without a delay, `matching` is over at the instant of its creation.
    simulated=(--runtime sim --delay uniform:5)
    experiment "$work/all" "${simulated[@]}" --quick --topology bus,ring,hypercube --window 1s
    printf 'Graz Wien\nWien Linz\nLinz Graz\nWien Győr\n' >"$work/cities"
    experiment "$work/death" "${simulated[@]}" --modes thesis-matching,matching --topology "file:$work/cities" \
        --kill 1 --loss 10% --warm 3 --messages 2 --repeat 1
    brief=(--runtime sim --modes classic,matching --repeat 1 --messages 1)
    experiment "$work/undelayed" "${brief[@]}" --dim 2 --delay none
    printf 'Graz Wien 3ms\nWien Linz 7ms\nLinz Graz 9ms\n' >"$work/delays"
    experiment "$work/own-delays" "${brief[@]}" --topology "file:$work/delays" --delay file
    experiment "$work/suite" --suite thesis --dim 2,3 --repeat 3
    compare "$work/compared"
    printf 'Graz <b>Wien\n<b>Wien Linz\nLinz Graz\nLinz %s\n' "$(printf 'W%.0s' {1..60})" >"$work/names"
    compare "$work/named" --topology "file:$work/names" --fail-link Graz,Linz
    if [ "${RUMORMILL_WHOLE:-}" ]; then experiment "$work/processes" --dim 6 --repeat 1 --calibrate-rounds 0; fi
fi
"$python" "$here/page.py" "$work/play.html" "${pages[@]}"
