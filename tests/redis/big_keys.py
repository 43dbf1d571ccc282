#!/usr/bin/env python3
"""Three nodes, at one of which a client fills a set, a hash and a sorted set with a million elements each. It has them
expire, renames them and deletes them, and a fourth node joins that must fetch all. Small keys are written at all nodes
meanwhile, and nobody may wait long for an answer.

usage: big_keys.py KV-DEMO [--elements N] [--within-ms N] [--kinds set,hash,zset]
"""

import argparse
import multiprocessing
import sys
import tempfile
import time
from pathlib import Path

from servers import Redis, Refused
from harness import Node, wait_until  # Found through the path that `servers` adds.

NAMES = ("a", "b", "c")
# Elements in one command of the client that fills.
TOGETHER = 1_000
# How long a step may take for each million of elements, and beside that.
STEP_S, BASE_S = 120, 20
FORKING = multiprocessing.get_context("fork")


class Cache(Node):
    """One that answers clients of Redis, and how long they waited."""

    def __init__(self, program, folder, name, seed):
        super().__init__(program, folder, name, "--cache", join=[seed] if seed else [])
        self.start()
        self.wait_listening(BASE_S)
        self.slowest = FORKING.Value("d", 0)
        wait_until(lambda: self.answers("SET", f"ready-{name}", 1), "the node answers", BASE_S)
        self.clients = [
            FORKING.Process(target=client, args=(self.redis_port, self.slowest), daemon=True)
            for client in (ping, write)
        ]
        for client in self.clients:
            client.start()

    def answers(self, *words):
        try:
            return Redis(self.redis_port).ask(*words)
        except (OSError, Refused):
            return None

    def end(self):
        for client in self.clients:
            client.kill()
        self.kill()


def ping(port, slowest):
    """Asks again and again, and notes the longest wait: also that for an answer that has not come yet."""
    client = Redis(port)
    while True:
        began = time.monotonic()
        client.ask("PING")
        slowest.value = max(slowest.value, time.monotonic() - began)
        time.sleep(0.005)


def write(port, _):
    client, number = Redis(port), 0
    while True:
        client.ask("SET", f"small-{port}-{number % 1000}", number)
        number += 1
        time.sleep(0.005)


COUNTS = {"set": "SCARD", "hash": "HLEN", "zset": "ZCARD"}


def fill(client, kind, key, count):
    names = [f"element:{number}" for number in range(count)]
    for first in range(0, count, TOGETHER):
        part = names[first : first + TOGETHER]
        if kind == "set":
            client.ask("SADD", key, *part)
        elif kind == "hash":
            client.ask("HSET", key, *(word for name in part for word in (name, "value")))
        else:
            client.ask("ZADD", key, *(word for at, name in enumerate(part) for word in (first + at, name)))


def main():
    parser = argparse.ArgumentParser(usage=__doc__.rsplit("usage: ", 1)[1])
    parser.add_argument("program", type=Path)
    parser.add_argument("--elements", type=int, default=1_000_000)
    parser.add_argument("--within-ms", type=int, default=100, help="how long a client may wait for an answer")
    parser.add_argument("--kinds", default="set,hash,zset")
    args = parser.parse_args()
    count, step_s = args.elements, BASE_S + STEP_S * args.elements / 1e6
    wrong, nodes = [], []

    def step(what, act, is_done):
        """Does something at the first node and waits until all nodes have it."""
        for node in nodes:
            node.slowest.value = 0
        began = time.monotonic()
        act()
        answered = time.monotonic() - began
        for node in nodes:
            wait_until(lambda: is_done(node), f"{what}, at {node.name}", step_s)
        took = time.monotonic() - began
        waits = [round(node.slowest.value * 1000) for node in nodes]
        print(f"{what:24} {answered:6.2f} s, everywhere after {took:6.2f} s; longest PING in ms: {waits}", flush=True)
        if max(waits) > args.within_ms:
            wrong.append(f"{what}: a client waited {max(waits)} ms")

    def has(command, key, expected):
        return lambda node: node.answers(command, key) == expected

    with tempfile.TemporaryDirectory() as folder:
        try:
            for name in NAMES:
                nodes.append(Cache(args.program, Path(folder), name, nodes[0] if nodes else None))
            client = Redis(nodes[0].redis_port)
            client.socket.settimeout(step_s)
            for kind in args.kinds.split(","):
                size = COUNTS[kind]
                full, gone = has(size, kind, count), has(size, kind, 0)
                step(f"{kind} filled", lambda: fill(client, kind, kind, count), full)
                step(f"{kind} expires", lambda: client.ask("PEXPIRE", kind, 500), gone)
                step(f"{kind} filled again", lambda: fill(client, kind, kind, count), full)
                step(f"{kind} is to expire", lambda: client.ask("EXPIRE", kind, 9999),
                     lambda node: (node.answers("TTL", kind) or 0) > 0)
                step(f"{kind} renamed", lambda: client.ask("RENAME", kind, "other"), has(size, "other", count))
                step(f"{kind} deleted", lambda: client.ask("DEL", "other"), has(size, "other", 0))
                step(f"{kind} filled at last", lambda: fill(client, kind, kind, count), full)
            step("a node joins", lambda: nodes.append(Cache(args.program, Path(folder), "d", nodes[0])), full)
            digests = wait_until(lambda: same_digest(nodes), "all nodes hold the same", step_s)
            print(f"all hold the same: {digests}")
        finally:
            for node in nodes:
                node.end()
    if wrong:
        sys.exit("; ".join(wrong))


def same_digest(nodes):
    """Clients of small keys go on, so only what is big is compared."""
    sizes = {tuple(node.answers(size, kind) for kind, size in COUNTS.items()) for node in nodes}
    return sizes if len(sizes) == 1 else None


if __name__ == "__main__":
    main()
