# For scripts that drive a page in headless Chromium: `. browser.sh` installs it, its driver and Selenium by apt where
# it may. Without them the script ends, with 77 for "skipped" unless RUMORMILL_REQUIRE_BROWSER=1.

# Debian's own Python, which has Debian's Selenium.
python=/usr/bin/python3

has_browser() {
    command -v chromium >/dev/null && command -v chromedriver >/dev/null \
        && "$python" -c 'import selenium' 2>/dev/null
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
        chromium chromium-driver python3-selenium fonts-dejavu-core >/dev/null
}

if ! has_browser; then
    install_browser || true
fi
if ! has_browser; then
    echo "skipped: a page is tried with chromium, chromium-driver and python3-selenium (Debian's packages)"
    [ "${RUMORMILL_REQUIRE_BROWSER:-0}" != 1 ] || exit 1
    exit 77
fi
