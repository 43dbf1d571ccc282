#!/usr/bin/env python3
"""A cluster of three is upgraded as docs/how-to/upgrading.md says, under load: each node is
restarted by its own command, and the next one when that one's /readyz answers 200. No write that was acknowledged may be
lost, and no node may say that a key is not there which it had before it restarted.

The first node has no --join, and the others name the first: so says the page. In every other run all of them name all.
Clients write to each node and read what they wrote from the others all the time. The nodes listen on loopback addresses of
their own (127.79.0.NODE).

With --from the nodes run a released program until they are restarted.

The nodes keep their stores in memory. With --data-dirs, each node has a data directory instead, and the writes must also
survive `kill -9` of all nodes after the upgrade.

usage: rolling.py KV-DEMO [--times N] [--data-dirs] [--from RELEASED-KV-DEMO]
"""

import argparse
import http.client
import sys
import tempfile
import threading
import time
from pathlib import Path

from harness import Node, print_log_tails, wait_until

NODES = 3
# Written before the upgrade, so that no node has written all that must be handed over.
KEYS = 300
# Writes of each client in a second.
RATE = 50
READY_WITHIN_S = 90


def new_node(number, program, joins, folder, has_data_dir):
    join = [f"127.79.0.{other + 1}" for other in joins]
    host, ports = f"127.79.0.{number + 1}", (7946, 30500, 6379)
    data_dir = folder / f"node{number}" if has_data_dir else None
    return Node(program, folder, f"node{number}", join=join, data_dir=data_dir, host=host, ports=ports, serves_redis=False)


class Connection:
    """A connection to a node, opened anew when it breaks."""

    def __init__(self, node):
        self.http = http.client.HTTPConnection(node.host, 30500, timeout=20)

    def ask(self, path):
        """Status and body; 0 if nobody answers."""
        try:
            self.http.request("GET", path)
            answer = self.http.getresponse()
            return answer.status, answer.read().decode()
        except (OSError, http.client.HTTPException):
            self.http.close()
            return 0, ""


class Client(threading.Thread):
    """Writes to one node, and reads an old key from it, until it is told to end."""

    def __init__(self, node, name):
        super().__init__()
        self.connection, self.name, self.is_over = Connection(node), name, threading.Event()
        self.written, self.denied = [], []

    def run(self):
        turn = 0
        while not self.is_over.wait(1 / RATE):
            turn += 1
            key = f"{self.name}-{turn}"
            if self.connection.ask(f"/add?key={key}&val={key}")[0] == 200:
                self.written.append(key)
            # It was everywhere before the first restart.
            old = f"old{turn % KEYS}"
            if self.connection.ask(f"/get?key={old}")[0] == 404:
                self.denied.append(old)


def upgrade(released, program, is_alike, folder, has_data_dirs):
    """One run. Returns how many writes there were."""
    joins = [range(NODES)] * NODES if is_alike else [[], [0], [0]]
    nodes = [new_node(number, released, joins[number], folder, has_data_dirs) for number in range(NODES)]
    clients = []
    try:
        for node in nodes:
            node.start()
        for node in nodes:
            node.wait_ready(READY_WITHIN_S)
        connections = [Connection(node) for node in nodes]
        until = time.monotonic() + READY_WITHIN_S
        wait_until(lambda: all(connection.ask("/members")[1].count('"state":"alive"') == NODES for connection in connections),
                   "the nodes find each other", READY_WITHIN_S)
        old = [f"old{number}" for number in range(KEYS)]
        for number, key in enumerate(old):
            assert connections[number % NODES].ask(f"/add?key={key}&val={key}")[0] == 200
        while any(lacking(connection, old) for connection in connections):
            assert time.monotonic() < until, "the keys do not reach all"
        clients = [Client(node, f"client{number}") for number, node in enumerate(nodes)]
        for client in clients:
            client.start()
        for node in nodes:
            assert node.stop(60) == 0, f"{node.host} does not end well"
            node.program = program
            node.start()
            node.wait_ready(READY_WITHIN_S)
        end(clients)
        if has_data_dirs:
            for node in nodes:
                node.kill()
            for node in nodes:
                node.start()
            for node in nodes:
                node.wait_ready(READY_WITHIN_S)
        written = old + [key for client in clients for key in client.written]
        # The restarts have broken the connections, and the first key that is asked for would count as lost.
        connections = [Connection(node) for node in nodes]
        # Writes of the last moment are still on their way.
        until = time.monotonic() + 30
        while (lost := [lacking(connection, written) for connection in connections]) != [[]] * NODES and time.monotonic() < until:
            time.sleep(0.2)
        assert not any(lost), f"of {len(written)} writes the nodes lack {[keys[:5] for keys in lost]}"
        denied = [client.denied for client in clients]
        assert not any(denied), f"nodes that started said that old keys are not there: {[keys[:5] for keys in denied]}"
        return len(written)
    finally:
        end(clients)
        for node in nodes:
            node.kill()


def end(clients):
    for client in clients:
        client.is_over.set()
    for client in clients:
        client.join()


def lacking(connection, keys):
    return [key for key in keys if connection.ask(f"/get?key={key}") != (200, key)]


def main():
    parser = argparse.ArgumentParser(usage=__doc__.rsplit("usage: ", 1)[1])
    program = lambda path: str(Path(path).resolve(strict=True))
    parser.add_argument("program", type=program)
    parser.add_argument("--times", type=int, default=2)
    parser.add_argument("--from", type=program, dest="released")
    parser.add_argument("--data-dirs", action="store_true")
    args = parser.parse_args()
    for run in range(args.times):
        with tempfile.TemporaryDirectory() as folder:
            began = time.monotonic()
            try:
                written = upgrade(args.released or args.program, args.program, run % 2 == 1, Path(folder), args.data_dirs)
            except AssertionError as error:
                print_log_tails()
                sys.exit(f"upgrade {run + 1}: {error}")
            print(f"upgrade {run + 1}: {written} writes, 0 lost, {time.monotonic() - began:.0f} s", flush=True)


if __name__ == "__main__":
    main()
