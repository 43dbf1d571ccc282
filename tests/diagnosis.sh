#!/usr/bin/env bash
# `kv-demo doctor` and the status page under blocked ports and other faults: see diagnosis.py. Needs what browser.sh installs.
#
# usage: diagnosis.sh PATH-TO-KV-DEMO [SCENARIO...]
set -euo pipefail
here=$(dirname "$(realpath "$0")")
# shellcheck source=tests/browser.sh
. "$here/browser.sh"

exec "$python" "$here/diagnosis.py" "$@"
