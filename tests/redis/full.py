#!/usr/bin/env python3
"""A cell of three servers that a client of Redis fills with keys of all types, and a redis-server that gets the same.

Another client sets one small key meanwhile, again and again. No snapshot may cost the cell its leader, no server take more
than one and a half times the memory of redis-server, and one that joins must have everything within 30 s.

usage: full.py KV-DEMO [--keys N]
"""

import argparse
import os
import socket
import sys
import tempfile
import threading
import time
from pathlib import Path

from servers import NAMES, Redis, Refused, redis_server, serving

sys.path.append(str(Path(__file__).parents[1]))
from harness import wait_until  # noqa: E402
from large_cell import WITHIN_S, leaders, settled_leader  # noqa: E402
from processes import memory  # noqa: E402

TIMES_MAX = 1.5
JOINED_WITHIN_S = 30
# What a server takes beside its data, and a redis-server does not.
BASE_MIB = 50
TOGETHER = 1_000


def command(number):
    """Makes a key of each type in turn, with some items."""
    key = f"key:{number}"
    items = [number * 7 + item for item in range(10)]
    return [
        lambda: ["SET", key, f"value-{number}"],
        lambda: ["HSET", key, *(word for at in range(5) for word in (f"field{at}", f"value-{number}"))],
        lambda: ["RPUSH", key, *(f"job-{item}" for item in items)],
        lambda: ["SADD", key, *(f"member-{item}" for item in items)],
        lambda: ["ZADD", key, *(word for item in items for word in (str(item), f"user-{item}"))],
    ][number % 5]()


def encode(words):
    return f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)


def fill(port, keys):
    """Has a server carry out all commands, many at a time. Returns how long that took."""
    began = time.monotonic()
    connection = socket.create_connection(("127.0.0.1", port), timeout=60)
    for first in range(0, keys, TOGETHER):
        numbers = range(first, min(first + TOGETHER, keys))
        connection.sendall("".join(encode(command(number)) for number in numbers).encode())
        answers = b""
        while answers.count(b"\n") < len(numbers):
            answers += connection.recv(1 << 16) or sys.exit("the connection has ended")
        if b"-" in answers:
            sys.exit(f"a command is refused: {answers[answers.index(b'-'):][:200]}")
    return time.monotonic() - began


class Writer(threading.Thread):
    """Sets one small key until it is told to stop."""

    def __init__(self, port):
        super().__init__()
        self.redis, self.stop, self.slowest = Redis(port), threading.Event(), 0

    def run(self):
        while not self.stop.wait(0.02):
            began = time.monotonic()
            self.redis.ask("SET", "small", began)
            self.slowest = max(self.slowest, time.monotonic() - began)


def check(cell, port, pid, keys):
    """Fills the cell, and the redis-server of this port and process. Returns what is wrong."""
    wrong, leader, before = [], settled_leader(cell), leaders(cell)
    writer = Writer(cell[leader].redis_port)
    writer.start()
    took, theirs = fill(cell[leader].redis_port, keys), fill(port, keys)
    print(f"{keys} keys in {took:.0f} s, redis-server in {theirs:.0f} s", flush=True)
    taken, _ = memory(pid)
    for name in NAMES:
        ours, most = memory(cell[name].pid)
        print(f"{name} has {ours:.0f} MiB in memory (at most {most:.0f}), redis-server {taken:.0f}: "
              f"{ours / taken:.2f} times as much")
        if ours > TIMES_MAX * taken + BASE_MIB:
            wrong.append(f"{name} takes more than {TIMES_MAX} times the memory of redis-server")
    anew = next(name for name in NAMES if name != leader)
    cell[anew].stop()
    (cell.folder / anew / "cell.redb").unlink()
    began = time.monotonic()
    cell[anew].start()

    def has_all():
        try:
            replica = Redis(cell[anew].redis_port)
            replica.ask("READONLY")
            return replica.ask("DBSIZE") > keys
        except (OSError, Refused):
            return False

    wait_until(has_all, f"{anew} has learned everything", WITHIN_S)
    took = time.monotonic() - began
    _, most = memory(cell[anew].pid)
    print(f"{anew} has joined with everything after {took:.1f} s; at most {most:.0f} MiB")
    if took > JOINED_WITHIN_S:
        wrong.append(f"{anew} has joined after more than {JOINED_WITHIN_S} s")
    if any(new != old for name, new, old in zip(NAMES, leaders(cell), before) if name != anew):
        wrong.append(f"the cell lost its leader: {leaders(cell)}")
    writer.stop.set()
    writer.join()
    print(f"the slowest small write: {writer.slowest:.2f} s")
    return wrong


def main():
    parser = argparse.ArgumentParser(usage=__doc__.rsplit("usage: ", 1)[1])
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--keys", type=int, default=1_000_000)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        with redis_server(folder) as (port, pid), serving(args.program, Path(folder)) as cell:
            wrong = check(cell, port, pid, args.keys)
    if wrong:
        sys.exit("; ".join(wrong))


if __name__ == "__main__":
    main()
