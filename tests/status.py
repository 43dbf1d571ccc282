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

from selenium.webdriver.common.by import By
from selenium.webdriver.support.ui import WebDriverWait

import cell_page
from harness import Node, expect, scratch_folder
from page import TIMEOUT_S, start_browser

# Both would leave their mark if they were taken for markup, and the name would turn around what follows.
HOSTILE_NAME = "<img src=x onerror=document.title='owned'>\u202e"
SHOWN_NAME = HOSTILE_NAME.replace("\u202e", "\\u{202e}")
HOSTILE_KEY = "<b id=owned>key</b>"
NARROW, WIDE = (360, 780), (1280, 900)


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
        time.sleep(1.6)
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
    assert any(row[0] == "b\nrole=web" for row in page.rows("#members")), page.rows("#members")
    page.until("the leader is named", lambda: page.one("#leader").text == "b" and page.one("#leads").text == "Leader, without a quorum")
    page.until("a dot for each", lambda: page.count("#net circle") == 3)
    page.until("live links to both others", lambda: page.count("#net g[display=inline] line") == 2)


def check_pair(program, browser, folder):
    """Two members, of which one reports a damaged disk as a cell's server does. No name covers their link."""
    a = start_node(program, "a-node-with-a-long-name")
    b = start_node(program, "server", "--join", a.gossip_address, "--tag", "coord-damage=full-disk")
    try:
        page = Page(browser, f"http://{a.http_address}/", folder)
        page.until("the damage is named", lambda: "server server is full" in page.one("#warnings").text)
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
    page.until("the key appears", lambda: "color\ngreen" in [row[0] for row in page.rows("#latest")])
    timed = page.until("it is timed", lambda: [row for row in page.rows("#writes") if "ms" in row[-1] or " s" in row[-1]])
    assert timed[0][0] == "color", timed
    add(b, HOSTILE_KEY, "x")
    page.until("a key of another node appears", lambda: HOSTILE_KEY in page.first("#latest"))
    assert page.count("#owned") == 0 and page.count("img") == 0, "names and keys are text"
    assert page.browser.title.startswith("a: "), page.browser.title


def check_hang(page, a, c):
    """A write that is not everywhere is not said to be."""
    c.send_signal(signal.SIGSTOP)
    add(a, "late", "x")
    page.until("somebody lacks the last write", lambda: page.one("#took").text == "1 of 2")
    assert page.one("#until").text.startswith("others have the last write")


def check_deaths(page, a, b, c):
    c.kill()
    page.until("a death is seen", lambda: any("dead" in row[2] for row in page.rows("#members")))
    page.until("and its link goes", lambda: page.count("#net .down") == 1)
    b.send_signal(signal.SIGTERM)
    page.until("a member that left looks different", lambda: page.count("#net .left") == page.count("#net .down") == 1)
    assert page.count("#members .bad") == 1 and "misses answers" not in page.one("#warnings").text
    page.look("left", NARROW)
    a.kill()
    page.until("the page says that its node is gone", lambda: page.one("#gone").is_displayed())
    assert "color" in page.first("#latest"), "what was known stays"


def check_manners(page):
    """It asks its own node only, and the console is silent."""
    complaints = [entry for entry in page.browser.get_log("browser") if "ERR_" not in entry["message"]]
    assert complaints == [], complaints
    for entry in page.browser.get_log("performance"):
        message = json.loads(entry["message"])["message"]
        if message["method"] == "Network.requestWillBeSent":
            asked = message["params"]["request"]["url"]
            assert asked.startswith((page.url, "data:", "chrome:")), asked


def check_crowd(browser, folder, html, headers, status):
    """200 members, of whom a real answer is a pattern."""
    status = json.loads(status)
    like = status["cluster"]["members"][0]
    names = [f"192.0.2.{number}:7946" for number in range(1, 201)]
    states = {7: "suspect", 8: "dead"}
    status["cluster"].update(node=names[0], live=1150, members=[
        {**like, "name": name, "addr": name, "state": states.get(index, "alive"), "rtt_us": 300 + 17 * index}
        for index, name in enumerate(names)
    ])
    status.update(members_left_out=950, behind=names[20:40])

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            is_status = self.path == "/status"
            self.send_response(200)
            self.send_header("content-type", "application/json" if is_status else "text/html; charset=utf-8")
            self.send_header("content-security-policy", headers["content-security-policy"])
            self.end_headers()
            self.wfile.write((json.dumps(status) if is_status else html).encode())

        def log_message(self, *_):
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    page = Page(browser, f"http://127.0.0.1:{server.server_port}/", folder)
    page.until("a dot for each", lambda: page.count("#net circle") == 200)
    assert "and 1,125 more members" in page.one("#more").text
    assert (page.one("#live").text, page.one("#doubt").text) == ("1,149", "members live, and 1 suspect")
    page.look("crowd-narrow", NARROW)
    page.look("crowd-wide", WIDE)
    page.one("#all").click()
    assert len(page.rows("#members")) == 200 and page.one("#more").text == "and 950 more members"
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
        check_writes(page, a, b)
        for size, name in [(NARROW, "narrow"), (WIDE, "wide")]:
            page.look(name, size)
            page.look(f"{name}-dark", size, dark=True)
        print("members, network and writes: ok", flush=True)
        check_top(program, a)
        print("top: ok", flush=True)
        html, headers = ask(a, "/", "text/html")
        status, _ = ask(a, "/status")
        check_hang(page, a, c)
        check_deaths(page, a, b, c)
        page.look("gone", NARROW)
        check_manners(page)
        print("deaths: ok", flush=True)
        check_crowd(browser, folder, html, headers, status)
        print("a crowd: ok", flush=True)
        check_pair(program, browser, folder)
        print("a pair: ok", flush=True)
        sizes = [(NARROW, "narrow"), (WIDE, "wide")]
        cell_page.check(program, lambda url, sign: Page(browser, url, folder, sign), sizes)
        print("a cell: ok", flush=True)
    finally:
        browser.quit()
        for node in (a, b, c):
            node.kill()


if __name__ == "__main__":
    main(*sys.argv[1:])
