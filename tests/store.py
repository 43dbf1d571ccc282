#!/usr/bin/env python3
"""Five nodes, their store and their services: whatever happens to the cluster, no write that was acknowledged is lost,
and each node knows who offers what.

leave     20 000 writes to one node, which leaves at once
restart   all five restart one after the other while clients write to them
deaf      a firewall drops all datagrams to one of them, so the others must use tunnels, which `doctor` must note within ten seconds
services  each offers a service; one is killed, one leaves, and half of them hear nothing of the others
cut       half of them hear nothing of the others while clients write on both sides

In `restart` and `cut` each write must reach all others in reach: half of them within a second, 99 of 100 within three.
After the cut all nodes must hold the same within five seconds. What a killed node offers must be gone everywhere within
ten seconds, and what one offers that leaves within one. Nothing that a node reaches may ever be missing there.
With --untimed, as on a busy machine, all these limits give way to a timeout of one minute.

The nodes listen on loopback addresses of their own (127.78.0.NODE). To cut them off, they get a network of their
own and two user ids, which needs root, unshare, iproute2 and nftables. Without these the last three parts are skipped, unless
RUMORMILL_REQUIRE_HOSTS=1 makes that a failure.

usage: store.py KV-DEMO [--cut SECONDS] [--only leave,restart,deaf,services,cut] [--untimed]
"""

import argparse
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from harness import Node, print_log_tails, skip, wait_until

NODES = 5
BURST = 20_000
WRITES_PER_SECOND = 200
MEDIAN_MAX_S, LAST_MAX_S = 1, 3
EQUAL_WITHIN_S = 5
NAMED_WITHIN_S = 10
KILLED_WITHIN_S, LEFT_WITHIN_S = 10, 1
START_WITHIN_S = 60
# How often it is looked what has arrived.
LOOK_EVERY_S = 0.02
# Those who can be cut off from each other: ids that belong to nobody.
USERS = (42_001, 42_002)


class Connection:
    """A connection to a node's HTTP port. Many questions go at once, or Python would be slower than the node."""

    def __init__(self, node):
        self.addr, self.socket, self.answers = (node.host, node.http_port), None, None

    def close(self):
        if self.socket is not None:
            self.answers.close()
            self.socket.close()
        self.socket = None

    def ask(self, paths):
        """The answers' texts in their order, `None` for an error; fewer if the node went away."""
        texts = []
        try:
            if self.socket is None:
                self.socket = socket.create_connection(self.addr, timeout=30)
                self.answers = self.socket.makefile("rb")
            for first in range(0, len(paths), 100):
                part = paths[first : first + 100]
                self.socket.sendall("".join(f"GET {path} HTTP/1.1\r\nhost: node\r\n\r\n" for path in part).encode())
                for _ in part:
                    texts.append(self.read())
        except OSError:
            self.close()
        return texts

    def read(self):
        status, length = self.line().split()[1], 0
        while line := self.line():
            name, value = line.split(":", 1)
            if name.lower() == "content-length":
                length = int(value)
        text = self.answers.read(length).decode()
        return text if status == "200" else None

    def line(self):
        line = self.answers.readline()
        if not line.endswith(b"\n"):
            raise ConnectionResetError
        return line.decode().rstrip()


def new_node(number, program, folder, *flags, joins=(), user=None):
    join = [f"127.78.0.{other + 1}:7946" for other in joins]
    host, ports = f"127.78.0.{number + 1}", (7946, 30500, 6379)
    return Node(program, Path(folder), f"node{number}", *flags, join=join, host=host, ports=ports, user=user)


def wait_for_members(node, live=1):
    """Waits until it sees so many members, and has what they have."""
    connection = Connection(node)

    def sees_them():
        assert node.is_running, f"{node.host} has ended with {node.popen.returncode}"
        members, readiness = connection.ask(["/members", "/readyz"]) or ["", None]
        # A lone node with a complete store answers, though it counts as ready only later.
        return members.count('"state":"alive"') == live and (live == 1 or readiness is not None)

    wait_until(sees_them, f"{node.host} sees {live} members", START_WITHIN_S, 0.01)
    connection.close()


def digest(node):
    """A sum over all that it holds: who has the same has an equal one."""
    with node.redis(timeout=30) as client:
        return client.call("GOSSIP", "DIGEST")


class Traffic:
    """Clients who write to some nodes, and how long each write takes to reach all of these."""

    def __init__(self, nodes, name):
        self.nodes, self.name = nodes, name
        self.is_over, self.is_all_written = threading.Event(), threading.Event()
        self.written, self.lags = [], []
        # What a node has not shown yet, and when it was acknowledged.
        self.lacking = {node: {} for node in nodes}
        self.left, self.lock = {}, threading.Lock()
        self.writer = threading.Thread(daemon=True, target=self.write)
        self.lookers = [threading.Thread(target=self.look, args=[node], daemon=True) for node in nodes]
        for thread in (self.writer, *self.lookers):
            thread.start()

    def write(self):
        connections, turn = [Connection(node) for node in self.nodes], 0
        while not self.is_over.wait(1 / WRITES_PER_SECOND):
            turn += 1
            key = f"{self.name}{turn}"
            # Whoever is away has no answer, and then the write may or may not count.
            if connections[turn % len(connections)].ask([f"/add?key={key}&val={key}"]) == [""]:
                self.written.append(key)
                with self.lock:
                    self.left[key] = len(self.nodes)
                    for lacking in self.lacking.values():
                        lacking[key] = time.monotonic()

    def look(self, node):
        connection = Connection(node)
        while not (self.is_all_written.wait(LOOK_EVERY_S) and not self.lacking[node]):
            with self.lock:
                keys = list(self.lacking[node])
            for key, value in zip(keys, connection.ask([f"/get?key={key}" for key in keys])):
                if value == key:
                    with self.lock:
                        since, self.left[key] = self.lacking[node].pop(key), self.left[key] - 1
                        if self.left[key] == 0:
                            self.lags.append(time.monotonic() - since)

    def end(self):
        """Stops writing and waits until all has arrived."""
        self.is_over.set()
        self.writer.join()
        self.is_all_written.set()
        until = time.monotonic() + 60
        for thread in self.lookers:
            thread.join(timeout=max(0, until - time.monotonic()))
        lacking = {node.host: sorted(keys)[:5] for node, keys in self.lacking.items() if keys}
        assert not lacking, f"a minute later some nodes lack writes: {lacking}"
        self.lags.sort()
        return self.lags


def judge(lags):
    median, last = (lags[int(len(lags) * part)] for part in (0.5, 0.99))
    told = f"lag {median * 1000:.0f} ms at the median, {last * 1000:.0f} ms at the 99th percentile"
    assert median <= MEDIAN_MAX_S and last <= LAST_MAX_S, f"{told}: more than {MEDIAN_MAX_S} and {LAST_MAX_S} s"
    return told


def lost(node, keys):
    """How many keys a node does not have."""
    connection = Connection(node)
    count = sum(value != key for key, value in zip(keys, connection.ask([f"/get?key={key}" for key in keys]), strict=True))
    connection.close()
    return count


def leave(nodes, _):
    keys, connection, began = [f"k{number}" for number in range(BURST)], Connection(nodes[2]), time.monotonic()
    assert connection.ask([f"/add?key={key}&val={key}" for key in keys]) == [""] * BURST
    took = time.monotonic() - began
    connection.close()
    command = [nodes[2].program, "leave", "--http", nodes[2].http_address]
    said = subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()
    nodes[2].wait(timeout=30)
    gone = [lost(node, keys) for node in nodes if node is not nodes[2]]
    assert not any(gone), f"of {BURST} writes the others lack {gone}; it said: {said}"
    nodes[2].start()
    for node in nodes:
        wait_for_members(node, NODES)
    return f"{BURST} writes in {took:.1f} s, 0 lost; it said: {said}"


def restart(nodes, _):
    traffic = Traffic(nodes, "r")
    for node in nodes:
        time.sleep(1)
        node.stop(60)
        node.start()
        wait_for_members(node, NODES)
    time.sleep(1)
    told = judge(traffic.end())
    gone = [lost(node, traffic.written) for node in nodes]
    assert not any(gone), f"of {len(traffic.written)} writes the nodes lack {gone}"
    return f"{len(traffic.written)} writes, 0 lost, {told}"


def deaf(nodes, _):
    rules = ["table inet deaf { chain out { type filter hook output priority 0;", f"ip daddr {nodes[0].host} meta l4proto udp drop; }}; }}"]
    subprocess.run(["nft", " ".join(rules)], check=True)
    began, command = time.monotonic(), [nodes[1].program, "doctor", "--http", nodes[1].http_address]
    said = ""
    while "so datagrams take a tunnel" not in said:
        assert time.monotonic() < began + NAMED_WITHIN_S, f"after {NAMED_WITHIN_S} s nobody names what is blocked: {said}"
        said = subprocess.run(command, capture_output=True, text=True).stdout
    took = time.monotonic() - began
    traffic = Traffic(nodes, "d")
    time.sleep(2)
    lags = traffic.end()
    subprocess.run(["nft", "delete", "table", "inet", "deaf"], check=True)
    return f"named after {took:.1f} s; {len(lags)} writes, each everywhere after {lags[-1]:.1f} s at most"


def part(nodes):
    """Cuts the two users' nodes off from each other, and returns both sides."""
    # What a user's sockets send to the addresses of the other ones is lost.
    rules = [
        f"meta skuid {user} ip daddr {{ {', '.join(node.host for node in nodes if node.user != user)} }} drop"
        for user in USERS
    ]
    table = ["table inet cut {", "chain out {", "type filter hook output priority 0", *rules, "}", "}"]
    subprocess.run(["nft", "\n".join(table)], check=True)
    return [[node for node in nodes if node.user == user] for user in USERS]


def heal():
    subprocess.run(["nft", "delete", "table", "inet", "cut"], check=True)


def cut(nodes, seconds):
    sides = part(nodes)
    traffics = [Traffic(side, name) for side, name in zip(sides, "ab")]
    time.sleep(seconds)
    lags = sorted(traffics[0].end() + traffics[1].end())
    keys = traffics[0].written + traffics[1].written
    apart = [lost(node, keys) for node in nodes]
    assert all(apart), f"the halves were not cut off: {apart}"
    heal()
    began = time.monotonic()
    while len({digest(node) for node in nodes}) > 1:
        assert time.monotonic() < began + 60, "not all hold the same after a minute"
        time.sleep(LOOK_EVERY_S)
    took = time.monotonic() - began
    gone = [lost(node, keys) for node in nodes]
    assert not any(gone), f"of {len(keys)} writes the nodes lack {gone}"
    told = f"{len(keys)} writes in {seconds} s, 0 lost, {judge(lags)}, all equal {took:.1f} s after it"
    assert took <= EQUAL_WITHIN_S, f"{told}: more than {EQUAL_WITHIN_S} s"
    return told


def services(nodes, seconds):
    connections = {node.host: Connection(node) for node in nodes}
    offer = lambda node: subprocess.run([node.program, "service", "add", "web", "--http", node.http_address], check=True)

    def until(expected, within, reached=None):
        """Waits until nodes see the services that they should, and returns how long that took."""
        began = time.monotonic()
        while True:
            is_as_expected = True
            for node, offering in expected.items():
                found = json.loads(connections[node.host].ask(["/v1/health/service/web?passing"])[0])
                found = {entry["Node"]["Address"] for entry in found}
                missing = {other.host for other in (reached or {}).get(node, ())} - found
                assert not missing, f"{node.host} misses {missing}, which it reaches"
                is_as_expected &= found == {other.host for other in offering}
            took = time.monotonic() - began
            assert took <= within, f"after {within} s not all nodes see what they should"
            if is_as_expected:
                return took

    for node in nodes:
        offer(node)
    until({node: nodes for node in nodes}, START_WITHIN_S)
    told, last, others = [], nodes[-1], nodes[:-1]
    for sign, within in ((signal.SIGKILL, KILLED_WITHIN_S), (signal.SIGTERM, LEFT_WITHIN_S)):
        last.send_signal(sign)
        left = {node: others for node in others}
        told.append(until(left, within, left))
        last.stop(60)
        connections[last.host].close()
        last.start()
        for node in nodes:
            wait_for_members(node, NODES)
        offer(last)
        until({node: nodes for node in nodes}, START_WITHIN_S)
    sides = part(nodes)
    own = {node: side for side in sides for node in side}
    told.append(until(own, START_WITHIN_S, own))
    time.sleep(seconds)
    heal()
    told.append(until({node: nodes for node in nodes}, EQUAL_WITHIN_S, own))
    words = "gone %.1f s after a kill and %.1f s after a leave; halves know it after %.1f s, and all again after %.1f s"
    return words % tuple(told)


def own_network():
    """Starts this program again in a network of its own, or says why that cannot be."""
    if os.environ.get("STORE_OWN_NETWORK"):
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        return None
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    missing = [tool for tool in ("unshare", "ip", "nft") if shutil.which(tool) is None]
    if os.geteuid() != 0 or missing:
        return "it needs root, unshare, iproute2 and nftables"
    if subprocess.run(["unshare", "-n", "true"], stderr=subprocess.DEVNULL).returncode != 0:
        return "no network namespaces"
    os.environ["STORE_OWN_NETWORK"] = "1"
    os.execvp("unshare", ["unshare", "-n", sys.executable, *sys.argv])


def main():
    # `services` must have the first partition. After a second one, the steady view may exclude a node as flapping,
    # and service discovery then avoids that node for 45 s.
    scenes = {"leave": leave, "restart": restart, "deaf": deaf, "services": services, "cut": cut}
    parser = argparse.ArgumentParser(usage=__doc__.rsplit("usage: ", 1)[1])
    parser.add_argument("program", type=lambda path: str(Path(path).resolve(strict=True)))
    parser.add_argument("--cut", type=float, default=60)
    parser.add_argument("--only", type=lambda names: names.split(","), default=list(scenes))
    parser.add_argument("--untimed", action="store_true")
    args = parser.parse_args()
    if args.untimed:
        global MEDIAN_MAX_S, LAST_MAX_S, EQUAL_WITHIN_S, NAMED_WITHIN_S, KILLED_WITHIN_S, LEFT_WITHIN_S
        MEDIAN_MAX_S = LAST_MAX_S = EQUAL_WITHIN_S = NAMED_WITHIN_S = KILLED_WITHIN_S = LEFT_WITHIN_S = START_WITHIN_S
    why_not = own_network()
    unable = {"deaf", "cut", "services"} & set(args.only) if why_not else set()
    if unable:
        args.only = [name for name in args.only if name not in unable]
    with tempfile.TemporaryDirectory() as folder:
        # The other users may not enter the folder in which it was built.
        os.chmod(folder, 0o755)
        program = shutil.copy(args.program, folder)
        user = (lambda number: None) if why_not else (lambda number: USERS[number % 2])
        nodes = [new_node(n, program, folder, joins=[(n + 1) % NODES, (n + 3) % NODES], user=user(n)) for n in range(NODES)]
        try:
            for node in nodes:
                node.start()
            for node in nodes:
                wait_for_members(node, NODES)
            for name in args.only:
                print(f"{name}: {scenes[name](nodes, args.cut)}", flush=True)
        except AssertionError as error:
            print_log_tails()
            sys.exit(f"{name}: {error}")
        finally:
            for node in nodes:
                node.kill()
    if unable:
        skip("HOSTS", f"{unable}: {why_not}")


if __name__ == "__main__":
    main()
