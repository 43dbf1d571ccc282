# For scripts that drive a page in headless Chromium: `. browser.sh` installs it and its driver by apt where
# it may, and Selenium by pip. Without them the script ends, with 77 for "skipped" unless
# RUMORMILL_REQUIRE_BROWSER=1.

python=$(dirname "$(realpath "${BASH_SOURCE[0]}")")/python.sh

has_browser() {
    command -v chromium >/dev/null && command -v chromedriver >/dev/null
}

install_browser() {
    local root=()
    if [ "$(id -u)" != 0 ]; then
        command -v sudo >/dev/null && sudo -n true 2>/dev/null || return 1
        root=(sudo -n)
    fi
    command -v apt-get >/dev/null || return 1
    "${root[@]}" apt-get update -qq
    "${root[@]}" apt-get install -y -qq --no-install-recommends \
        chromium chromium-driver fonts-dejavu-core >/dev/null
}

if ! has_browser; then
    install_browser || true
fi
if ! has_browser || ! "$python" -c 'import selenium'; then
    echo "skipped: a page is tried with Debian's chromium and chromium-driver, and with Selenium from PyPI"
    [ "${RUMORMILL_REQUIRE_BROWSER:-0}" != 1 ] || exit 1
    exit 77
fi
