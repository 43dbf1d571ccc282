"""Three nodes on this machine, the page that one of them shows, `kv-demo top`, and the page of a cell.

usage: status.py PATH-TO-KV-DEMO [FOLDER-FOR-SCREENSHOTS]
"""

import base64
import http.server
import json
import os
import pathlib
import pty
import select
import signal
import subprocess
import sys
import termios
import threading
import time
import urllib.parse

from selenium.webdriver import ActionChains
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.ui import WebDriverWait

import cell_page
from harness import AccessFile, Node, Server, expect, scratch_folder
from page import TIMEOUT_S, start_browser

# Both would leave their mark if they were taken for markup, and the name would turn around what follows.
HOSTILE_NAME = "<img src=x onerror=document.title='owned'>\u202e"
SHOWN_NAME = HOSTILE_NAME.replace("\u202e", "\\u{202e}")
HOSTILE_KEY = "<b id=owned>key</b>"
TOKEN = "a-token-of-the-status-page-test"
# Keeps every text of the banner, however briefly it is shown.
RECORD_BANNERS = """
    window.banners = [];
    const banner = document.getElementById("banner");
    new MutationObserver(() => banners.push(banner.textContent)).observe(banner, { subtree: true, childList: true });"""
NARROW, WIDE = (390, 780), (1280, 900)


def start_node(program, name, *flags):
    node = Node(program, scratch_folder(), name, "--preset", "local", *flags, serves_redis=False)
    node.start()
    node.wait_listening(TIMEOUT_S)
    return node


def ask(node, path, accept="*/*"):
    answer = node.request("GET", path, headers={"accept": accept}, timeout=TIMEOUT_S)
    expect(answer.ok, f"{path} is refused:", answer)
    return answer.text, answer.headers


def add(node, key, value):
    ask(node, f"/add?{urllib.parse.urlencode({'key': key, 'val': value})}")


def register(node, name, status="passing", service_id=None):
    service = {"Name": name, "ID": service_id or name, "Port": 80, "Check": {"TTL": "1h", "Status": status}}
    expect(node.put("/v1/agent/service/register", json.dumps(service)).ok, "the service is not registered")


class Page:
    """What a reader sees of it."""

    def __init__(self, browser, url, folder, sign="#members tr"):
        self.browser = browser
        self.url = url
        self.folder = folder
        browser.get(url)
        self.until(f"the page shows {sign}", lambda: self.count(sign))

    def until(self, what, condition):
        wait = WebDriverWait(self.browser, TIMEOUT_S, 0.05)
        return wait.until(lambda _: condition(), f"waited in vain: {what}")

    def one(self, selector):
        return self.browser.find_element(By.CSS_SELECTOR, selector)

    def banner(self, state, cause):
        """Waits until the banner has this state, and a headline that contains `cause`."""
        read = "return ['state', 'cause'].map(id => document.getElementById(id).textContent)"

        def is_shown():
            shown_state, shown_cause = self.browser.execute_script(read)
            return shown_state == state and cause in shown_cause

        self.until(f"the banner says {state}: {cause}", is_shown)

    def search(self, text):
        """Replaces the text in the search box, and waits until the search has started."""
        self.one("#search").send_keys(Keys.CONTROL, "a", Keys.NULL, Keys.DELETE, text)
        self.until(f"the page searches for {text}", lambda: self.is_searching(text))

    def is_searching(self, text):
        # The page makes the comparison, because the driver cannot return a query that is not UTF-8.
        return self.browser.execute_script("return query === arguments[0]", text)

    def rows(self, table):
        """The texts of a table's cells, all at one moment."""
        read = "return [...document.querySelector(arguments[0]).rows].map(r => [...r.cells].map(c => c.innerText))"
        return self.browser.execute_script(read, table)

    def first(self, table):
        """The first cells, without the notes below their texts."""
        return [row[0].split("\n")[0] for row in self.rows(table)]

    def count(self, selector):
        return len(self.browser.find_elements(By.CSS_SELECTOR, selector))

    def look(self, name, size, dark=False):
        """Nothing may be wider than the window. Keeps a picture if somebody wants one."""
        width, height = size
        scheme = {"name": "prefers-color-scheme", "value": "dark" if dark else "light"}
        self.browser.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": [scheme]})
        screen = {"width": width, "height": height, "deviceScaleFactor": 2, "mobile": width < 500}
        self.browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", screen)
        self.browser.execute_async_script("requestAnimationFrame(arguments[0])")
        needed = self.browser.execute_script("return document.documentElement.scrollWidth")
        assert needed <= width, f"{name}: {needed} pixels wide in a window of {width}"
        if self.folder:
            picture = self.browser.execute_cdp_cmd(
                "Page.captureScreenshot", {"captureBeyondViewport": True, "format": "png"}
            )
            (self.folder / f"{name}.png").write_bytes(base64.b64decode(picture["data"]))


def check_members_and_network(page):
    page.until("all members are in the table", lambda: len(page.rows("#members")) == 3)
    assert page.first("#members")[0] == "a", "the node itself comes first"
    assert SHOWN_NAME in page.first("#members"), page.rows("#members")
    assert any(row[0].startswith("b\n") and row[0].endswith(" role=web") for row in page.rows("#members")), page.rows("#members")
    page.banner("Healthy", "Everything is working")
    assert "leader" not in page.one("body").text.lower(), "nobody has asked for an election"
    page.one("#gossip summary").click()
    page.until("a dot for each", lambda: page.count("#net circle") == 3)
    page.until("live links to both others", lambda: page.count("#net g[display=inline] line") == 2)


def check_pair(program, browser, folder):
    """Two members in an election, of which one reports a full disk as a cell's server does. No name covers their link."""
    a = start_node(program, "a-node-with-a-long-name", "--election", "bully")
    b = start_node(program, "server", "--join", a.gossip_address, "--tag", "coord-damage=full-disk", "--election", "bully")
    try:
        page = Page(browser, f"http://{a.http_address}/", folder)
        page.banner("Degraded", "The disk of the cell's server server is full")
        page.until("the leader is named", lambda: "server is the leader" in page.one("#election").text)
        assert "coord" not in page.one("body").text and "election=" not in page.one("body").text, "internal tags are hidden"
        page.one("#gossip summary").click()
        page.until("a dot for each", lambda: page.count("#net circle") == 2)
        boxes = "return [...document.querySelectorAll(arguments[0])].map(it => it.getBoundingClientRect().toJSON())"
        for size, name in [(NARROW, "narrow"), (WIDE, "wide")]:
            page.look(f"pair-{name}", size)
            (link,), names = (browser.execute_script(boxes, f"#net {kind}") for kind in ("line", "text"))
            assert len(names) == 2 and link["width"] > 100, (link, names)
            assert all(name["top"] > link["bottom"] for name in names), (link, names)
    finally:
        a.kill()
        b.kill()


def check_writes(page, a, b):
    add(a, "color", "green")
    page.until("the key appears", lambda: "color\ngreen" in [row[0] for row in page.rows("#node-keys")])
    timed = page.until("it is timed", lambda: [row for row in page.rows("#writes") if "ms" in row[-1] or " s" in row[-1]])
    assert timed[0][0] == "color", timed
    add(b, HOSTILE_KEY, "x")
    page.until("a key of another node appears", lambda: HOSTILE_KEY in page.first("#node-keys"))
    assert page.count("#owned") == 0 and page.count("img") == 0, "names and keys are text"
    assert page.browser.title.endswith(": a"), page.browser.title


def check_search(page, a):
    """A search finds keys by their prefix and members by their tags."""
    add(a, "app/a b+c", "one\ntwo")
    page.search("app/")
    page.until("the prefix has one key", lambda: [row[0] for row in page.rows("#node-keys")] == ["app/a b+c\none\ntwo"])
    assert not page.one("#members-card").is_displayed() and not page.one("#cell-keys-card").is_displayed()
    page.search("role=web")
    page.until("one member has the tag", lambda: page.first("#members") == ["b"])
    page.until("no key matches", lambda: "No readable key begins with" in page.one("#node-keys-note").text)
    page.search("")


def check_long_value(page, a):
    """A long value is cut at first, and a button shows the rest."""
    value = "0123456789" * 10_000 + "end"
    expect(a.put("/kv/long", value).ok, "the value is refused")
    page.search("long")
    page.until("the page admits the cut", lambda: "cut at 4,000 of 100,003 characters" in page.one("#node-keys-note").text)
    page.look("long-value", WIDE)
    page.one("#node-keys-whole").click()
    assert page.rows("#node-keys") == [[f"long\n{value}", ""]] and not page.one("#node-keys-whole").is_displayed()


def check_blanks(page, a):
    """Keys that differ only in blanks look different, and the link of each key finds that key."""
    for key in ("gap a", "gap a ", "gap  a", "gap\u00a0a"):
        add(a, key, "x")
    page.search("gap")
    shown = {"gap a", "gap a␣", "gap␣␣a", "gap\\u{a0}a"}
    page.until("four different keys are listed", lambda: set(page.first("#node-keys")) == shown)
    page.look("blanks", NARROW)
    page.browser.find_element(By.LINK_TEXT, "gap a␣").click()
    page.until("the link finds its key", lambda: page.first("#node-keys") == ["gap a␣"])


def check_bytes(page, a):
    """Keys and values are shown without a loss, and a key that is not UTF-8 can be opened in every way."""
    add(a, "raw\\xff", "spelt out")
    add(a, b"raw\xff", b"\xef\xbb\xbfa\tb\r\nc\xfe\xc3\xa4\xef\xbf\xbd\\xfe")
    row = "raw\\xff\n\\u{feff}a\\u{9}b\\u{d}\nc\\xfe\u00e4\ufffd\\u{5c}xfe"
    spelt_out = "raw\\u{5c}xff\nspelt out"

    def found():
        return [cells[0] for cells in page.rows("#node-keys")]

    def open_key():
        page.until("the key has a link", lambda: page.browser.find_elements(By.LINK_TEXT, "raw\\xff"))[0].click()
        page.until("the link opens its key", lambda: found() == [row])

    page.search("raw")
    page.until("both keys are listed", lambda: found() == [spelt_out, row])
    open_key()
    assert page.browser.current_url.endswith("#q=raw%FF") and page.one("#search").get_property("value") == "raw\\xff"
    page.search("")
    page.until("the latest keys are back", lambda: "written last" in page.one("#node-keys-note").text)
    page.until("the key is among them", lambda: "raw\\u{5c}xff" in page.first("#node-keys"))
    open_key()
    for typed, expected in (("raw\\u{5c}xff", spelt_out), ("raw\\xff", row)):
        page.one("#search").send_keys(Keys.CONTROL, "a", Keys.NULL, typed)
        page.until(f"{typed} can be typed", lambda expected=expected: found() == [expected])
    page.search("")


def check_typing(page):
    """No letter is lost, not even one that arrives just as the search for the earlier letters starts."""
    # A real key hits that moment only now and then. This one is typed right after the page's timer has run.
    page.browser.execute_script("""
        const start = setTimeout;
        window.setTimeout = (run, delay, ...rest) => {
          if (delay !== SEARCH_DELAY_MS) return start(run, delay, ...rest);
          window.setTimeout = start;
          return start(() => { run(); document.execCommand("insertText", false, "b"); }, delay);
        };""")
    page.one("#search").send_keys("a")
    page.until("the page searches for both letters", lambda: page.is_searching("ab"))
    keys = ActionChains(page.browser)
    for letter, pause in zip("cdefg", (0.1, 0.24, 0.25, 0.26, 0.35), strict=True):
        keys.send_keys(letter).pause(pause)
    keys.perform()
    page.until("the address has all letters", lambda: page.browser.current_url.endswith("#q=abcdefg"))
    assert page.one("#search").get_property("value") == "abcdefg"
    page.search("")


def check_open_search(page, a):
    """A search that stays open shows a delete."""
    add(a, "brief", "x")
    page.search("brief")
    page.until("the key is found", lambda: page.first("#node-keys") == ["brief"])
    expect(a.request("DELETE", "/kv/brief").ok, "the delete is refused")
    page.until("the key is gone", lambda: "No readable key" in page.one("#node-keys-note").text)
    page.search("")


def check_reconnection(program, browser, folder):
    """A search that stays open during a restart shows the keys of the new run."""
    node = start_node(program, "restarted", "--dev")
    try:
        add(node, "color", "green")
        page = Page(browser, f"http://{node.http_address}/#q=color", folder, "#node-keys tr")
        node.kill()
        page.banner("No connection", "does not answer")
        assert page.first("#node-keys") == ["color"], "the last state stays"
        node.start()
        page.banner("Degraded", "alone")
        page.until("the lost key is gone", lambda: "No readable key" in page.one("#node-keys-note").text)
    finally:
        node.kill()


def check_unloaded(program, browser, folder):
    """A node whose only seed is down says why its store is not loaded, and counts its keys only after the load."""
    seed = Node(program, scratch_folder(), "seed", "--dev", serves_redis=False)
    node = start_node(program, "new", "--join", seed.gossip_address)
    try:
        page = Page(browser, f"http://{node.http_address}/", folder)
        page.banner("Not loaded", "The store is not loaded")
        why = f"waits for the seed {seed.gossip_address}"
        page.until("the banner names the seed", lambda: why in page.one("#effect").text)
        page.look("unloaded", NARROW)
        for text in ("color", ""):
            page.search(text)
            note = page.one("#node-keys-note").text
            assert note.startswith("The store is not loaded") and why in note and "0 keys" not in note, note
        seed.start()
        seed.wait_ready()
        add(seed, "color", "green")
        expect(seed.cli("join", node.gossip_address).ok, "the seed does not reach the node")
        page.until("the keys are counted", lambda: "The store has 1 key " in page.one("#node-keys-note").text)
    finally:
        node.kill()
        seed.kill()


def check_services(page, a, b):
    """The banner names the node of a failing check, and the page shows the instance and the output as text."""
    def update(node, status):
        body = json.dumps({"Status": status, "Output": HOSTILE_KEY})
        expect(node.put(f"/v1/agent/check/update/service:web-{node.name}", body).ok, "the check is not updated")

    for node in (a, b):
        register(node, "web", service_id=f"web-{node.name}")
    update(b, "critical")
    page.banner("Degraded", "The service web is failing on b")
    ((state, instance, output),) = page.rows("#failing")
    assert (state, instance.split("\n")[0], output) == ("critical", "web-b on b", HOSTILE_KEY), page.rows("#failing")
    page.look("check", NARROW)
    page.one("#services a").click()
    page.until("a click lists the instances", lambda: page.first("#services") == ["web", "web-b on b", "web-a on a"])
    page.search("")
    update(a, "critical")
    page.banner("Outage", "The service web has no healthy instance")
    for node in (a, b):
        update(node, "passing")
    page.banner("Healthy", "Everything is working")


def check_rights(program, browser, folder):
    """A token that may only read some keys gets those keys, and the page does not claim that all is well."""
    access = AccessFile(program, scratch_folder())
    token = access.create("reader", "--read-keys", "app/")
    node = start_node(program, "guarded", "--dev", *access.flags, "--require-token")
    browser.execute_cdp_cmd("Network.enable", {})
    browser.execute_cdp_cmd("Network.setExtraHTTPHeaders", {"headers": {"Authorization": f"Bearer {token}"}})
    try:
        page = Page(browser, f"http://{node.http_address}/", folder, "#also li")
        page.banner("Partly unknown", "cannot see everything")
        assert 'The members are not visible. Permission denied: the token "reader"' in page.one("#also").text
        page.look("rights", WIDE)
        page.search("secret")
        page.until("the denial is shown", lambda: "Permission denied" in page.one("#node-keys-note").text)
        page.search("app/")
        page.until("the token's prefix is read", lambda: "No readable key begins" in page.one("#node-keys-note").text)
    finally:
        browser.execute_cdp_cmd("Network.setExtraHTTPHeaders", {"headers": {}})
        node.kill()


def check_guarded_cluster(program, browser, folder):
    """Two nodes and a cell share an access file. A service fails and a lock is held, both outside of a token's prefix."""
    access = AccessFile(program, scratch_folder())
    admin = access.create("admin", "--write-keys", "", "--write-services", "")
    rules = ("--metrics", "--read-keys", "app/", "--read-services", "app")
    tokens = {name: access.create(name, *rules) for name in ("a", "server")}
    server = Server(program, scratch_folder(), "server", *access.flags, data_dir=scratch_folder(), serves_redis=False)
    server.start()
    a = start_node(program, "a", "--dev", *access.flags, "--cell", server.http_address)
    b = start_node(program, "b", *access.flags, "--join", a.gossip_address)
    members = (a, b, server)
    try:
        for member in members:
            member.headers = {"Authorization": f"Bearer {admin}"}
            member.wait_ready()
        register(a, "app")
        register(a, "billing", "critical")
        session = server.put("/v1/session/create", "{}").json()["ID"]
        expect(server.put(f"/v1/kv/billing/leader?acquire={session}", "x").json() is True, "the lock is refused")
        for member in (a, server):
            page = Page(browser, f"http://reader:{tokens[member.name]}@{member.http_address}/", folder)
            check_hidden_parts(page, is_node=member is a)
            check_revocation(page, access, member)
    finally:
        for member in members:
            member.kill()


def check_hidden_parts(page, is_node):
    """The page neither calls all well nor counts the locks if the token covers only a prefix."""
    page.banner("Partly unknown", "cannot see everything")
    also = page.one("#also").text
    assert "cannot see the locks, keys and lists of the cell that your token may not read" in also, also
    assert page.one("#locks-tile").text.split("\n") == ["Locks", "unknown", "your token can see 0"]
    assert page.one("#locks-note").text == "Only the locks of keys that your token may read are shown."
    if is_node:
        assert "cannot see the services and checks" in also and "cannot see the keys of the nodes' store" in also, also
        assert page.first("#services") == ["app"] and "Only services that your token" in page.one("#services-note").text
    assert "billing" not in page.one("body").text


def check_revocation(page, access, member):
    """An open page says that its token was revoked, causes no prompt, and stops asking."""
    access.revoke(member.name)
    member.send_signal(signal.SIGHUP)
    # A prompt would hold the refusal back from the page, because the driver never answers one.
    page.banner("No access", "no longer accepts your token")
    assert "Reload the page" in page.one("#effect").text
    asked = page.browser.execute_async_script("""
        const [asked, send] = [[], fetch];
        window.fetch = (url, options) => (asked.push(url.href), send(url, options));
        await Promise.all([loadOwn(), loadCell()]);
        arguments[0](asked);""")
    assert asked == [], asked


def check_pause(program, browser, folder):
    """A node that was paused does not take the age of the waiting messages for clock skew."""
    a = start_node(program, "paused")
    b = start_node(program, "running", "--join", a.gossip_address)
    try:
        a.wait_ready()
        page = Page(browser, f"http://{a.http_address}/", folder)
        page.banner("Healthy", "Everything is working")
        browser.execute_script(RECORD_BANNERS)
        # The second node stops too, so that no fresh message can hide the old ones.
        a.send_signal(signal.SIGSTOP)
        time.sleep(1.1)
        b.send_signal(signal.SIGSTOP)
        time.sleep(0.6)
        a.send_signal(signal.SIGCONT)
        browser.execute_async_script("loadOwn().then(render).then(arguments[0])")
        banners = browser.execute_script("return banners")
        assert not any("clock" in banner.lower() for banner in banners), banners
    finally:
        a.kill()
        b.kill()


def check_token(program, browser, folder):
    """A node with a token makes a local browser ask for it, and the page works with the answer."""
    path = scratch_folder() / "token"
    path.touch(mode=0o600)
    path.write_text(TOKEN)
    node = start_node(program, "closed", "--dev", "--http-token-file", path, "--insecure", "gossip")
    try:
        answer = node.request("GET", "/", headers={"accept": "text/html"}, timeout=TIMEOUT_S)
        assert answer.status == 401 and "the token as password" in answer.headers["www-authenticate"], answer
        check_wrong_token(browser, node)
        # A headless browser shows no dialogue, but takes the password from the address.
        page = Page(browser, f"http://reader:{TOKEN}@{node.http_address}/", folder)
        page.banner("Degraded", "alone")
        assert "not visible" not in page.one("body").text
        assert not page.one("#token-field").is_displayed(), "there is no cell whose token could be missing"
        page.search("color")
    finally:
        node.kill()


def check_wrong_token(browser, node):
    """A reader who enters a wrong token is asked again, and sees the cause after cancelling the prompt."""
    # The driver cannot answer a prompt, so the browser fetches the page without one.
    browser.get(f"http://{node.http_address}/healthz")
    status, challenge, text = browser.execute_async_script("""
        const headers = { Accept: "text/html", Authorization: `Basic ${btoa("reader:wrong")}` };
        const response = await fetch("/", { headers, credentials: "omit" });
        arguments[0]([response.status, response.headers.get("WWW-Authenticate"), await response.text()]);""")
    assert (status, text.strip()) == (401, "this is not the token of this node") and challenge.startswith("Basic"), text


def check_hang(page, a, c):
    """A write that is not everywhere is not said to be."""
    c.send_signal(signal.SIGSTOP)
    add(a, "late", "x")
    page.until("somebody lacks the last write", lambda: page.rows("#writes")[0][::2] == ["late", "1 of 2 so far"])


def check_lost_service(page, a):
    """The page and `doctor` name a service whose only node has died, but not one that still runs elsewhere."""
    page.banner("Outage", "The service db has no instance left")
    rows = [["db", "its nodes are dead"], ["web", "2 of 2 healthy"]]
    page.until("the card keeps the service", lambda: page.rows("#services") == rows)
    assert "service web" not in page.one("#banner").text
    assert "the service db has no instance left" in a.cli("doctor").text
    # An instance at another node ends the outage.
    register(a, "db")


def check_deaths(page, a, b, c):
    c.kill()
    check_lost_service(page, a)
    page.banner("Degraded", f"{SHOWN_NAME} does not answer any more")
    page.until("the member is dead", lambda: page.rows("#failing")[0][0] == "dead")
    assert page.first("#members")[0] == SHOWN_NAME
    page.until("and its link goes", lambda: page.count("#net .down") == 1)
    b.send_signal(signal.SIGTERM)
    page.until("a member that left looks different", lambda: page.count("#net .left") == page.count("#net .down") == 1)
    assert page.count("#members .bad") == 1 and "is slow" not in page.one("#banner").text
    page.look("left", NARROW)
    a.kill()
    page.banner("No connection", "a, which serves this page, does not answer")
    assert "color" in page.first("#node-keys"), "what was known stays"


def check_manners(page):
    """It asks its own node only, and the console is silent."""
    # Chromium's own start page logs, too.
    entries = [entry for entry in page.browser.get_log("browser") if not entry["message"].startswith("chrome://")]
    complaints = [entry for entry in entries if "ERR_" not in entry["message"]]
    assert complaints == [], complaints
    for entry in page.browser.get_log("performance"):
        message = json.loads(entry["message"])["message"]
        if message["method"] == "Network.requestWillBeSent":
            asked = message["params"]["request"]["url"]
            assert asked.startswith((page.url, "data:", "chrome:")), asked


def check_crowd(browser, folder, html, headers, status):
    """500 members, made from a real answer. `/status` has half of them, so the page must request `/members`."""
    status = json.loads(status)
    like = status["cluster"]["members"][0]
    states = {7: "suspect", 8: "dead"}
    members = [
        {**like, "name": f"n{index}", "state": states.get(index, "alive"), "rtt_us": 300 + 17 * index}
        for index in range(500)
    ]
    cluster = {**status["cluster"], "node": "n0", "live": 499, "members": members}
    status.update(cluster={**cluster, "members": members[:250]}, members_left_out=250, behind=["n20"])
    status["findings"] = [{"is_outage": False, "what": "n7 and n8 do not answer any more", "fix": "check them"}]
    bodies = {"/status": status, "/members": cluster, "/v1/status/peers": "", "/v1/agent/self": {"Config": {}}}

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            is_page = self.path == "/"
            self.send_response(200)
            self.send_header("content-type", "text/html; charset=utf-8" if is_page else "application/json")
            self.send_header("content-security-policy", headers["content-security-policy"])
            self.end_headers()
            self.wfile.write((html if is_page else json.dumps(bodies.get(self.path.partition("?")[0], []))).encode())

        def log_message(self, *_):
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    page = Page(browser, f"http://127.0.0.1:{server.server_port}/", folder)
    page.banner("Degraded", "n7 and n8 do not answer any more")
    assert page.one("#members-tile").text.split("\n")[1:] == ["498 of 500", "alive; 1 dead, 1 suspect"]
    assert page.first("#members")[:3] == ["n8", "n7", "n0"] and page.one("#members-note").text == "Showing 10 of 500."
    page.look("crowd-narrow", NARROW)
    page.look("crowd-wide", WIDE)
    page.one("#members-more").click()
    assert len(page.rows("#members")) == 110
    page.search("n499")
    assert page.first("#members") == ["n499"]
    server.shutdown()


def check_top(program, node):
    """It draws again and again until q, and leaves the terminal as it was."""
    once = subprocess.run([program, "top", f"http://{node.http_address}"], capture_output=True, text=True, check=True).stdout
    assert "color" in once and "a (asked)" in once and "\x1b" not in once, once
    outer, inner = pty.openpty()
    before = termios.tcgetattr(inner)
    running = subprocess.Popen([program, "top", f"http://{node.http_address}"], stdin=inner, stdout=inner, stderr=inner)
    said, end = b"", time.monotonic() + TIMEOUT_S
    while said.count(b"\x1b[H") < 3:
        assert time.monotonic() < end and running.poll() is None, said
        if select.select([outer], [], [], 0.1)[0]:
            said += os.read(outer, 65536)
    assert termios.tcgetattr(inner) != before, "keys are read one by one"
    os.write(outer, b"q")
    while not said.endswith(b"\x1b[?1049l"):
        said += os.read(outer, 65536)
    assert running.wait(TIMEOUT_S) == 0
    assert termios.tcgetattr(inner) == before, "the terminal is as it was"


def main(program, folder=None):
    folder = folder and pathlib.Path(folder)
    a = start_node(program, "a")
    b = start_node(program, "b", "--join", a.gossip_address, "--tag", "role=web")
    c = start_node(program, HOSTILE_NAME, "--join", a.gossip_address)
    browser = start_browser()
    try:
        page = Page(browser, f"http://{a.http_address}/", folder)
        check_members_and_network(page)
        check_long_value(page, a)
        check_blanks(page, a)
        check_bytes(page, a)
        check_typing(page)
        check_open_search(page, a)
        check_writes(page, a, b)
        check_search(page, a)
        check_services(page, a, b)
        for size, name in [(NARROW, "narrow"), (WIDE, "wide")]:
            page.look(name, size)
            page.look(f"{name}-dark", size, dark=True)
        print("members, network, writes, search and services: ok", flush=True)
        for name in ("db", "web"):
            register(c, name)
        check_top(program, a)
        print("top: ok", flush=True)
        html, headers = ask(a, "/", "text/html")
        status, _ = ask(a, "/status")
        rows = [["db", "1 of 1 healthy"], ["web", "3 of 3 healthy"]]
        page.until("the services of the third node are known", lambda: page.rows("#services") == rows)
        check_hang(page, a, c)
        check_deaths(page, a, b, c)
        page.look("gone", NARROW)
        check_manners(page)
        print("deaths: ok", flush=True)
        check_crowd(browser, folder, html, headers, status)
        print("a crowd: ok", flush=True)
        check_pair(program, browser, folder)
        print("a pair: ok", flush=True)
        check_rights(program, browser, folder)
        check_token(program, browser, folder)
        check_guarded_cluster(program, browser, folder)
        print("tokens: ok", flush=True)
        check_unloaded(program, browser, folder)
        check_reconnection(program, browser, folder)
        check_pause(program, browser, folder)
        print("a load, a restart and a pause: ok", flush=True)
        sizes = [(NARROW, "narrow"), (WIDE, "wide")]
        cell_page.check(program, lambda url, sign: Page(browser, url, folder, sign), sizes)
        print("a cell: ok", flush=True)
    finally:
        browser.quit()
        for node in (a, b, c):
            node.kill()


if __name__ == "__main__":
    main(*sys.argv[1:])
