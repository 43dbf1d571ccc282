#!/usr/bin/env python3
"""A cell of three servers that is filled, and in which half of all values are then replaced. Meanwhile another client
writes one small key again and again. No snapshot may cost the cell its leader, and no server take more than one and a
half times the memory of keys and values. That holds for one that learns everything from the others, too. One that starts
again may take twice as much: it has to read its log beside the state.

usage: large_cell.py KV-DEMO [--mib N] [--value-kib N]
"""

import argparse
import http.client
import os
import re
import sys
import tempfile
import threading
import time
from pathlib import Path

from cell import NAMES, KvCell
from harness import TIMEOUT_S, wait_until
from processes import memory

WRITERS = 4
# What a server takes that keeps nothing, and what is on its way between clients, servers and disks.
BASE_MIB = 150
WITHIN_S = 10 * TIMEOUT_S


class Connection:
    """A connection to one server that stays open."""

    def __init__(self, cell, name):
        self.connection = http.client.HTTPConnection("127.0.0.1", cell[name].http_port, timeout=TIMEOUT_S)
        self.slowest = 0

    def put(self, key, value):
        began = time.monotonic()
        self.connection.request("PUT", f"/v1/kv/{key}", value)
        answer = self.connection.getresponse()
        said = answer.read()
        if answer.status != 200:
            sys.exit(f"{key} is refused: {said.decode()}")
        self.slowest = max(self.slowest, time.monotonic() - began)


def in_parallel(cell, keys, value):
    """Stores a value under all these keys."""
    connections = [Connection(cell, NAMES[number % len(NAMES)]) for number in range(WRITERS)]
    failed = []

    def write(number):
        try:
            for key in keys[number::WRITERS]:
                connections[number].put(key, value)
        except (OSError, http.client.HTTPException, SystemExit) as error:
            failed.append(error)

    writers = [threading.Thread(daemon=True, target=write, args=(number,)) for number in range(WRITERS)]
    for writer in writers:
        writer.start()
    for writer in writers:
        writer.join()
    if failed:
        sys.exit(f"a write failed: {failed[0]}")


def leaders(cell):
    """What each server has said about who leads, in order."""
    logs = [(cell.folder / f"{name}.log").read_text() for name in NAMES]
    return [re.findall(r"has no leader|has a leader leader=\S+", log) for log in logs]


def settled_leader(cell):
    """Who leads, once all servers know it."""
    leader = cell.leader().name
    wait_until(lambda: all(said and said[-1].endswith(leader) for said in leaders(cell)), "all know who leads", WITHIN_S)
    return leader


def main():
    parser = argparse.ArgumentParser(usage=__doc__.rsplit("usage: ", 1)[1])
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--mib", type=int, default=1000, help="a cell takes 1 GiB, with 256 bytes for each key")
    parser.add_argument("--value-kib", type=int, default=64)
    args = parser.parse_args()
    keys = [f"big/{number:07}" for number in range(args.mib * 1024 // args.value_kib)]
    last = f"kv/{keys[-1]}?stale&keys"
    wrong = []

    def check_memory(name, when, times=1.5):
        taken, most = memory(cell[name].pid)[1], times * args.mib + BASE_MIB
        print(f"{name} took {taken:.0f} MiB {when}: {taken / args.mib:.2f} bytes for each that is stored")
        if taken > most:
            wrong.append(f"{name} may take {most:.0f} MiB {when}")

    with tempfile.TemporaryDirectory() as folder:
        cell = KvCell(args.program, Path(folder))
        try:
            for name in NAMES:
                cell[name].start()
            if not cell.write("first", "word"):
                sys.exit("the servers do not become a cell")
            leader, before = settled_leader(cell), leaders(cell)
            stop, small = threading.Event(), Connection(cell, leader)

            def write_on():
                while not stop.wait(0.02):
                    small.put("small", b"x")

            writer = threading.Thread(daemon=True, target=write_on)
            writer.start()
            began = time.monotonic()
            in_parallel(cell, keys, os.urandom(args.value_kib << 10))
            in_parallel(cell, keys[::2], os.urandom(args.value_kib << 10))
            took = time.monotonic() - began
            print(f"{args.mib} MiB, and half of it again, in {took:.0f} s; the slowest small write: {small.slowest:.2f} s")
            if leaders(cell) != before:
                wrong.append(f"the cell lost its leader: {leaders(cell)}")
            for name in NAMES:
                check_memory(name, "while it was filled")
            again, anew = [name for name in NAMES if name != leader]
            cell[again].stop()
            cell[again].start()
            wait_until(lambda: cell.try_to_ask(again, "GET", last), f"{again} serves again", WITHIN_S)
            check_memory(again, "to start again", times=2)
            cell[anew].stop()
            (cell.folder / anew / "cell.redb").unlink()
            log = cell.folder / f"{anew}.log"
            log.rename(log.with_suffix(".before"))
            cell[anew].start()
            wait_until(lambda: cell.try_to_ask(anew, "GET", last), f"{anew} has learned everything", WITHIN_S)
            check_memory(anew, "to learn all from the others")
            if not writer.is_alive():
                wrong.append("a small write failed")
            stop.set()
            writer.join()
            print(f"the slowest small write of all: {small.slowest:.2f} s")
        finally:
            for server in cell:
                server.kill()
    if wrong:
        sys.exit("; ".join(wrong))


if __name__ == "__main__":
    main()
