#!/usr/bin/env python3
"""A large cluster of a release rolls to this program under load, and loses neither keys nor published messages.

Seventy nodes are enough for broadcasts to take the relay route, so old and new nodes must relay for each other.
"""

import argparse
import itertools
import random
import re
import socket
import threading
import time
from collections.abc import Sequence
from pathlib import Path

from harness import Context, Node, expect, main, wait_until

BATCH = 10
WRITES_PER_S = 10
# Each node takes less memory without huge pages.
ENV = {"MIMALLOC_ALLOW_THP": "0"}


class Subscriber:
    """Collects the numbers that are published on the channel `c` at one node, until that node stops."""

    def __init__(self, node: Node) -> None:
        self.node, self._received = node, bytearray()
        self._socket = socket.create_connection((node.host, node.redis_port))
        self._socket.sendall(b"SUBSCRIBE c\r\n")
        expect(b"subscribe" in self._socket.recv(1 << 16), f"{node.name} confirms the subscription")
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        try:
            while data := self._socket.recv(1 << 16):
                self._received += data
        except OSError:
            pass

    def numbers(self) -> set[int]:
        return {int(number) for number in re.findall(rb"<(\d+)>", bytes(self._received))}


class Load(threading.Thread):
    """Writes a key and publishes a message at a random one of `nodes`, again and again."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        super().__init__(daemon=True)
        self.nodes, self.lock, self.is_over = list(nodes), threading.Lock(), False
        self.written: list[int] = []

    def run(self) -> None:
        choices = random.Random(1)
        for number in itertools.count():
            with self.lock:
                if self.is_over:
                    return
                with choices.choice(self.nodes).redis() as client:
                    client.call("SET", f"k{number}", "x" * 500)
                    client.call("PUBLISH", "c", f"<{number}>")
                self.written.append(number)
            time.sleep(1 / WRITES_PER_S)

    def use(self, nodes: Sequence[Node]) -> None:
        """Changes the nodes that get writes. No write is under way at another node when this returns."""
        with self.lock:
            self.nodes = list(nodes)


def wait_for_cluster(nodes: Sequence[Node]) -> None:
    for node in nodes:
        wait_until(
            lambda node=node: node.metrics().value("rumormill_members", state="alive") == len(nodes), "all meet", 120
        )


def wait_for_messages(subscribers: Sequence[Subscriber], owed: dict[str, int], load: Load) -> None:
    """Waits until each subscriber has every message so far, from the number in `owed` for its node on."""
    end = len(load.written)

    def missing() -> dict[str, list[int]]:
        lacks = {it.node.name: sorted(set(range(owed[it.node.name], end)) - it.numbers()) for it in subscribers}
        return {name: numbers for name, numbers in lacks.items() if numbers}

    expect(load.is_alive() or load.is_over, "a write failed")
    wait_until(lambda: not missing(), lambda: f"all messages arrive; missing: {missing()}", 60)


def under_load(context: Context) -> None:
    """Ten nodes at a time are restarted with this program, while the others take writes and have subscribers."""
    nodes: list[Node] = []
    for number in range(context.args.nodes):
        nodes.append(Node(context.args.released, context.folder, f"n{number:02}", join=nodes[:1], env=ENV))
        nodes[-1].start()
    for node in nodes:
        node.wait_ready(120)
        node.join = [nodes[0], nodes[-1]]
    subscribers = {node.name: Subscriber(node) for node in nodes}
    wait_for_cluster(nodes)
    owed = dict.fromkeys(subscribers, 0)
    load = Load(nodes)
    load.start()
    if len(nodes) > 64:
        wait_until(
            lambda: all(node.metrics().value("rumormill_hubs") for node in nodes), "the release finds its regions", 120
        )
        # The release carries the load alone for a while, so that its routes have settled.
        time.sleep(6)

    for start in range(0, len(nodes), BATCH):
        batch = nodes[start : start + BATCH]
        load.use([node for node in nodes if node not in batch])
        wait_for_messages(list(subscribers.values()), owed, load)
        for node in batch:
            node.program = context.program
            node.restart()
        for node in batch:
            node.wait_ready(120)
            subscribers[node.name] = Subscriber(node)
        wait_for_cluster(nodes)
        with load.lock:
            owed |= dict.fromkeys((node.name for node in batch), len(load.written))

    load.use(nodes)
    enough = len(load.written) + 3 * WRITES_PER_S
    wait_until(lambda: len(load.written) >= enough, "the upgraded cluster takes writes")
    with load.lock:
        load.is_over = True
    wait_for_messages(list(subscribers.values()), owed, load)
    for node in nodes:
        with node.redis() as client:
            wait_until(
                lambda client=client: client.call("DBSIZE") == len(load.written), f"{node.name} has all keys", 60
            )
    expect(sum(node.metrics().value("rumormill_pieces_sent_total") for node in nodes) > 0, "nothing was relayed")
    print(f"{len(nodes)} nodes have all {len(load.written)} keys, and their subscribers missed no message")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--from", dest="released", type=Path, required=True, help="the path of the released kv-demo")
    parser.add_argument("--nodes", type=int, default=70, help="the size of the cluster, more than ten (default: 70)")


if __name__ == "__main__":
    main(under_load, add_arguments=add_arguments)
