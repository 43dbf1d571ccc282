#!/usr/bin/env python3
"""Nodes without data directories are replaced and scaled, while a client at each node writes and publishes.

No acknowledged write may be lost. Each node also has a subscriber, which must get every acknowledged message once and
within two seconds, for as long as its node stays. Every start uses a new loopback address.
"""

import argparse
import contextlib
import itertools
import signal
import threading
import time
from collections.abc import Sequence
from pathlib import Path

from harness import Context, Node, RedisError, expect, main, wait_until

DELAY_MAX_S = 2.0
READY_WITHIN_S = 60


class Writer(threading.Thread):
    """Sets keys and publishes messages at one node, also while that node leaves, and records what was acknowledged."""

    def __init__(self, node: Node, pause_s: float, keys: list[bytes], sent_at: dict[bytes, float]) -> None:
        super().__init__(daemon=True)
        self.node, self.pause_s, self.keys, self.sent_at = node, pause_s, keys, sent_at
        self.rounds = 0
        self.start()

    def run(self) -> None:
        with contextlib.suppress(OSError), self.node.redis() as client:
            for number in itertools.count():
                word, began = f"{self.node.name}@{self.node.host}-{number}".encode(), time.monotonic()
                written, published = client.pipeline([("SET", word, word), ("PUBLISH", "news", word)])
                if written == "OK":
                    self.keys.append(word)
                if not isinstance(published, RedisError):
                    self.sent_at[word] = began
                    self.rounds += written == "OK"
                time.sleep(self.pause_s)


class Subscriber(threading.Thread):
    """Records when each message arrives at one node."""

    def __init__(self, node: Node) -> None:
        super().__init__(daemon=True)
        self.client = node.redis(timeout=600)
        self.client.call("SUBSCRIBE", "news")
        self.since = time.monotonic()
        self.arrivals: dict[bytes, list[float]] = {}
        self.start()

    def run(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                word = self.client.read_reply()[2]
                self.arrivals[word] = [*self.arrivals.get(word, []), time.monotonic()]


class Service:
    """A cluster of nodes under load."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.hosts = (f"127.80.{number // 250}.{number % 250 + 1}" for number in itertools.count())
        self.nodes: list[Node] = []
        self.writers: dict[Node, Writer] = {}
        self.subscribers: dict[Node, Subscriber] = {}
        self.keys: list[bytes] = []
        self.sent_at: dict[bytes, float] = {}
        self.worst_delay = (0.0, "")
        self.start([f"n{number}" for number in range(context.args.nodes)], context.args.released)

    def start(self, names: Sequence[str], program: Path | None = None) -> None:
        """Starts nodes at the same time, and gives each its clients as soon as it is ready."""
        for name in names:
            options = {"join": self.nodes[:3], "host": next(self.hosts)}
            self.nodes.append(Node(program or self.context.program, self.context.folder, name, **options))
            self.nodes[-1].start()
        started = self.nodes[-len(names) :]
        for node in started:
            node.wait_ready(READY_WITHIN_S)
            self.writers[node] = Writer(node, self.context.args.nodes / self.context.args.rate, self.keys, self.sent_at)
        if len(started) > 1:
            # Nodes that start together can be ready before they have heard of each other.
            wait_until(lambda: all(map(self.lists_all, started)), "the new nodes list each other")
        self.subscribers |= {node: Subscriber(node) for node in started}

    def lists_all(self, node: Node) -> bool:
        members = node.get("/members").json()["members"]
        return {it["name"] for it in members if it["state"] == "alive"} >= {it.name for it in self.nodes}

    def stop(self, nodes: Sequence[Node]) -> None:
        """Stops nodes at the same time, while their writers go on."""
        self.check_subscribers(nodes)
        for node in nodes:
            node.send_signal(signal.SIGTERM)
        for node in nodes:
            expect(node.wait() == 0, f"{node.name} does not stop cleanly")
            self.writers[node].join()
            self.nodes.remove(node)

    def check_subscribers(self, nodes: Sequence[Node]) -> None:
        sent_at = self.sent_at.copy()
        for node in nodes:
            self.check_subscriber(node, sent_at)

    def check_subscriber(self, node: Node, sent_at: dict[bytes, float]) -> None:
        subscriber = self.subscribers[node]
        owed = [word for word, at in sent_at.items() if at > subscriber.since]

        def missing() -> list[bytes]:
            return [word for word in owed if word not in subscriber.arrivals]

        wait_until(lambda: not missing(), lambda: f"{node.name} has {len(missing())} more messages: {missing()[:9]}")
        for word in owed:
            arrivals = subscriber.arrivals[word]
            expect(len(arrivals) == 1, f"{node.name} got a message twice:", word)
            self.worst_delay = max(self.worst_delay, (arrivals[0] - sent_at[word], f"{word.decode()} at {node.name}"))

    def check(self, step: str) -> None:
        """Checks that every node still takes writes, and has all keys and messages that were acknowledged so far."""
        goals = {self.writers[node]: self.writers[node].rounds + 5 for node in self.nodes}
        wait_until(lambda: all(writer.rounds >= goal for writer, goal in goals.items()), "all nodes take writes")
        keys = self.keys.copy()
        for node in self.nodes:
            check_keys(node, keys)
        self.check_subscribers(self.nodes)
        delay, message = self.worst_delay
        print(f"{step}: {len(keys)} writes, none lost; no message missed; slowest {delay:.2f} s ({message})")
        expect(self.context.args.untimed or delay < DELAY_MAX_S, "a subscriber fell behind")


def check_keys(node: Node, keys: Sequence[bytes]) -> None:
    def missing() -> list[bytes]:
        # One long command would stall the node, and so delay the messages whose time is being measured.
        with node.redis() as client:
            values = [value for at in range(0, len(keys), 200) for value in client.call("MGET", *keys[at : at + 200])]
        return [key for key, value in zip(keys, values, strict=True) if value != key]

    wait_until(lambda: not missing(), lambda: f"{node.name} has these keys: {missing()[:9]}", interval=0.5)


def replace(context: Context) -> None:
    """All nodes are replaced twice: first one by one under their names, and then two at a time by new names."""
    service = Service(context)
    service.check("started")
    for node in service.nodes.copy():
        service.stop([node])
        service.start([node.name])
    service.check("replaced under the same names")
    old = service.nodes.copy()
    for pair in (old[at : at + 2] for at in range(0, len(old), 2)):
        service.start([f"new-{node.name}" for node in pair])
        service.stop(pair)
    service.check("replaced by new names")


def scale(context: Context) -> None:
    """All nodes but one stop at the same time, and then return at the same time."""
    service = Service(context)
    service.check("started")
    surplus = service.nodes[:-1]
    service.stop(surplus)
    service.check("scaled to one node")
    service.start([node.name for node in surplus])
    service.check("scaled back")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--nodes", type=int, default=12, help="the size of the cluster (default: 12)")
    parser.add_argument("--rate", type=int, default=40, help="writes, and messages, per second in all (default: 40)")
    parser.add_argument("--from", dest="released", type=Path, help="an earlier release, which the first nodes run")
    parser.add_argument("--untimed", action="store_true", help="do not judge delays, because the machine is busy")


if __name__ == "__main__":
    main(replace, scale, add_arguments=add_arguments)
