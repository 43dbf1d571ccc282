"""The status page with a cell, at one of its servers and at a node. status.py calls this."""

import re
import socket
import subprocess
import tempfile
import urllib.request

from harness import free_ports, request, wait_until

# Both would leave their mark if they were taken for markup.
HOSTILE_KEY = "<img src=x onerror=document.title='owned'>"
HOSTILE_VALUE = "<b id=owned>value</b>"


def check_no_cell(page):
    """A server without a cell says why it cannot show locks and keys, instead of denying them."""
    why = "not visible. this server does not belong to a cell yet"
    page.until("the card of locks has the reason", lambda: why in page.one("#locks-note").text)
    assert not page.one("#locks-tile").is_displayed(), "there are no locks to count"
    page.search("color")
    page.until("the card of keys has the reason", lambda: why in page.one("#cell-keys-note").text)
    page.search("")


def check_bytes(page, port):
    """The cell's values are shown without a loss, in the card of keys and in that of locks."""
    def put(path, body):
        response = request("127.0.0.1", port, "PUT", path, body)
        assert response.ok, response
        return response

    session = put("/v1/session/create", "{}").json()["ID"]
    put(f"/v1/kv/raw?acquire={session}", b"a\tb\r\nc\xff")
    page.search("raw")
    page.until("the value is exact", lambda: [row[0] for row in page.rows("#cell-keys")] == ["raw\na\\u{9}b\\u{d}\nc\\xff"])
    page.until("the lock's value is escaped", lambda: [row[0] for row in page.rows("#locks")] == ["raw\na\\tb\\r\\nc\\xff"])
    put(f"/v1/session/destroy/{session}", "")
    page.search("")


def check_queues(page, ports):
    """Some wait for jobs at two servers, and jobs for them."""
    clients = [socket.create_connection(("127.0.0.1", port)) for port in (*ports, ports[0])]
    clients[0].sendall(b"rpush emails a b\r\nselect 3\r\nrpush <b> x\r\n")
    for client in clients[1:]:
        client.sendall(b"blpop jobs more 0\r\n")
    page.until("the longest list is the first", lambda: [row[:2] for row in page.rows("#queues")][:2] == [
        ["emails", "2"], ["<b>\ndatabase 3", "1"]])
    # The page skips a second now and then, so any age of three seconds or more counts.
    page.until("its jobs grow old", lambda: re.search(r"\b([3-9]|\d\d+) s$| min$", page.rows("#queues")[0][2]))
    who = "blocked clients: 1 at a, 1 at b, 1 at c"
    page.until("those who wait are told", lambda: [f"jobs\n{who}", "0", ""] in page.rows("#queues"))
    clients[0].sendall(b"select 0\r\nlpop emails 2\r\n")
    page.until("a list without jobs goes", lambda: "emails" not in [row[0] for row in page.rows("#queues")])
    for client in clients:
        client.close()


def check_dot_keys(page, port):
    """The keys "." and "..", which a browser removes from a path, are listed and hide no other key."""
    for key in (".", "..", ".env"):
        assert request("127.0.0.1", port, "PUT", f"/v1/kv/{key}", "x").ok, key
    page.one("#cell-keys-read").click()
    page.until("the top level is listed", lambda: page.first("#cell-keys") == [".", "..", ".env", HOSTILE_KEY])
    for prefix, keys in (("..", [".."]), (".", [".", "..", ".env"])):
        page.search(prefix)
        page.until(f"{prefix} finds its keys", lambda keys=keys: page.first("#cell-keys") == keys)
    values = [row[0].split("\n")[1] for row in page.rows("#cell-keys")]
    assert "cannot request this key" in values[0] and values[2] == "x", values
    page.look("dots", (1280, 900))
    page.search("")


def check_both_stores(page):
    """At a node, a search shows the value of a key in each store, and who holds the key's lock."""
    page.search(HOSTILE_KEY)
    page.until("the node's value is shown", lambda: page.rows("#node-keys") == [[f"{HOSTILE_KEY}\nat the node", ""]])
    ((pair, holder),) = page.until("the cell's value is shown", lambda: page.rows("#cell-keys"))
    assert pair == f"{HOSTILE_KEY}\n{HOSTILE_VALUE}" and holder.startswith("locked\nby kv-demo lock, process"), (pair, holder)
    assert page.count("#owned") == 0 and page.count("img") == 0
    page.search("")


def check(program, open_page, sizes):
    """`open_page` shows an address in the browser when the element is there."""
    with tempfile.TemporaryDirectory() as folder:
        ports = free_ports(11)
        gossip, http_ports, redis = ports[:3], ports[3:6], ports[6:9]
        running = []

        def start(*words):
            running.append(subprocess.Popen([program, *words], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))

        def lock(key, *words):
            start("lock", "--http", f"127.0.0.1:{http_ports[0]}", *words, key, "--", "sleep", "600")

        try:
            for name, port, http_port, resp in zip("abc", gossip, http_ports, redis):
                seeds = ",".join(f"127.0.0.1:{other}" for other in gossip if other != port)
                start("cell", "--name", name, "--expect", "3", "--data-dir", f"{folder}/{name}", "--join", seeds,
                      "--bind", f"127.0.0.1:{port}", "--http", f"127.0.0.1:{http_port}", "--resp", f"127.0.0.1:{resp}")
                if name == "a":
                    wait_until(lambda: request("127.0.0.1", http_port, "GET", "/readyz").status, "the server listens", 20, 0.1)
                    page = open_page(f"http://127.0.0.1:{http_port}/", "#banner")
                    page.banner("Degraded", "This server has not joined a cell yet")
                    assert not page.one("#cell-tile").is_displayed(), "there is no quorum to describe"
                    check_no_cell(page)
            lock(HOSTILE_KEY)
            page.until("the lock is held", lambda: [row for row in page.rows("#locks") if "kv-demo lock, process" in row[1]])
            lock(HOSTILE_KEY, "--read")
            page.until("somebody waits", lambda: [row for row in page.rows("#locks") if row[1].endswith("waits in the queue")])
            key = urllib.request.quote(HOSTILE_KEY, safe="")
            write = urllib.request.Request(f"http://127.0.0.1:{http_ports[1]}/v1/kv/{key}", HOSTILE_VALUE.encode(), method="PUT")
            urllib.request.urlopen(write).close()
            page.until("key and value are text", lambda: page.rows("#locks")[0][0] == f"{HOSTILE_KEY}\n{HOSTILE_VALUE}")
            assert page.count("#owned") == 0 and page.count("img") == 0
            check_dot_keys(page, http_ports[0])
            check_bytes(page, http_ports[0])
            check_queues(page, redis)
            page.banner("Healthy", "The cell is working")
            page.until("one can fail", lambda: "can lose 1 server" in page.one("#effect").text)
            assert page.one("#quorum").text == "the quorum is 2 of 3 voters"
            assert page.one("body").text.count("leader") == page.one("#servers").text.count("Raft leader") == 1
            assert page.first("#members") == ["a", "b", "c"] and "coord" not in page.one("#members").text
            for size, name in sizes:
                page.look(f"cell-{name}", size)
                page.look(f"cell-{name}-dark", size, dark=True)
            running[2].kill()
            page.banner("Degraded", "The cell has no failure tolerance")
            page.until("the server is named", lambda: "The cell's server c " in page.one("#also").text)
            assert "cannot lose a server" in page.one("#cell-tile").text
            start("node", "--in-memory", "--name", "n", "--join", f"127.0.0.1:{gossip[0]}",
                  "--bind", f"127.0.0.1:{ports[9]}", "--http", f"127.0.0.1:{ports[10]}")
            wait_until(lambda: request("127.0.0.1", ports[10], "PUT", f"/kv/{key}", "at the node").ok, "the node serves", 20, 0.1)
            page = open_page(f"http://127.0.0.1:{ports[10]}/", "#servers tr")
            check_both_stores(page)
            running[1].kill()
            page.banner("Outage", "The cell has lost its quorum")
            page.until("both servers are named", lambda: all(f"server {name} " in page.one("#also").text for name in "bc"))
            page.look("quorum", sizes[0][0])
            running[0].kill()
            page.until("no server answers", lambda: "no answer" in page.one("#cell-tile").text)
            page.banner("Outage", "The cell ")
        finally:
            for process in reversed(running):
                process.kill()
                process.wait()
