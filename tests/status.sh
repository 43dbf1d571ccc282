#!/usr/bin/env bash
# The pages that nodes and cells show to browsers, driven in headless Chromium, and `kv-demo top`: see status.py. Needs
# what browser.sh installs; without it, it says so and exits with 77, unless RUMORMILL_REQUIRE_BROWSER=1.
#
# usage: status.sh PATH-TO-KV-DEMO [FOLDER-FOR-SCREENSHOTS]
set -euo pipefail
here=$(dirname "$(realpath "$0")")
. "$here/browser.sh"

exec "$python" "$here/status.py" "$@"
