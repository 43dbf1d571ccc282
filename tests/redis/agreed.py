#!/usr/bin/env python3
"""Clients of Redis at a cell of three servers, whose leader is killed again and again.

Each client sets, pushes and counts, now at one server and now at another. What a server has acknowledged must be there
at the end, once; what nobody answered may be there. And a lock (SET NX PX) has one holder at a time.

usage: agreed.py KV-DEMO [--times N] [--pause SECONDS]
"""

import argparse
import random
import sys
import tempfile
import threading
import time
from pathlib import Path

from servers import Redis, Refused, serving

CLIENTS = 8
# How long a lock is asked for, and how much less its holder relies on it.
LOCKED, RESERVE = 2.0, 0.1


class Client(threading.Thread):
    def __init__(self, cell, number, stop):
        super().__init__()
        self.cell, self.number, self.stop = cell, number, stop
        self.acknowledged, self.unsure = {"set": 0, "push": [], "count": 0}, {"push": [], "count": 0}
        self.held, self.refusals = [], set()

    def run(self):
        connection, value = None, 0
        while not self.stop.is_set():
            value += 1
            what = random.choice(("set", "push", "count", "lock"))
            key = f"{what}-{self.number if what == 'set' else 'all'}"
            words = {
                "set": ("SET", key, value),
                "push": ("RPUSH", key, f"{self.number}/{value}"),
                "count": ("INCR", key),
                "lock": ("SET", key, self.number, "NX", "PX", int(1000 * LOCKED)),
            }[what]
            asked = time.monotonic()
            try:
                connection = connection or Redis(random.choice([server.redis_port for server in self.cell]))
            except OSError:
                time.sleep(0.01)
                continue
            try:
                answer = connection.ask(*words)
            except Refused as error:
                self.refusals.add(str(error))
                self.note_unsure(what, value)
            except OSError:
                connection = None
                self.note_unsure(what, value)
            else:
                self.note(what, value, answer, asked)
            if random.random() < 0.01 and connection:
                connection.close()
                connection = None

    def note(self, what, value, answer, asked):
        if what == "set":
            self.acknowledged[what] = value
        elif what == "push":
            self.acknowledged[what].append(f"{self.number}/{value}")
        elif what == "count":
            self.acknowledged[what] += 1
        elif answer == "OK":
            self.held.append((time.monotonic(), asked + LOCKED - RESERVE))

    def note_unsure(self, what, value):
        if what == "push":
            self.unsure[what].append(f"{self.number}/{value}")
        elif what == "count":
            self.unsure[what] += 1


def check(cell, clients):
    wrong = []
    for client in clients:
        found = int(cell.command("GET", f"set-{client.number}") or 0)
        if found < client.acknowledged["set"]:
            wrong.append(f"set-{client.number} is {found}, though {client.acknowledged['set']} was acknowledged")
    pushed = cell.command("LRANGE", "push-all", 0, -1) or []
    acknowledged = [value for client in clients for value in client.acknowledged["push"]]
    unsure = {value for client in clients for value in client.unsure["push"]}
    if len(pushed) != len(set(pushed)):
        wrong.append(f"{len(pushed) - len(set(pushed))} elements are there twice")
    if missing := set(acknowledged) - set(pushed):
        wrong.append(f"{len(missing)} acknowledged elements are missing")
    if strange := set(pushed) - set(acknowledged) - unsure:
        wrong.append(f"nobody has pushed {strange}")
    count = int(cell.command("GET", "count-all") or 0)
    least = sum(client.acknowledged["count"] for client in clients)
    most = least + sum(client.unsure["count"] for client in clients)
    if not least <= count <= most:
        wrong.append(f"the counter is {count}, not between {least} and {most}")
    held = sorted(span for client in clients for span in client.held)
    if twice := [(one, two) for one, two in zip(held, held[1:]) if two[0] < one[1]]:
        wrong.append(f"the lock was held twice: {twice}")
    done = len(acknowledged) + least
    print(f"{done} pushes and increments acknowledged, {len(unsure) + most - least} without an answer, "
          f"{len(held)} locks held")
    for refusal in sorted({refusal for client in clients for refusal in client.refusals}):
        print(f"  some were answered: {refusal}")
    return wrong


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program")
    parser.add_argument("--times", type=int, default=20, help="how often the leader is killed")
    parser.add_argument("--pause", type=float, default=2, help="about how long it lives, in seconds")
    options = parser.parse_args()
    stop = threading.Event()
    with tempfile.TemporaryDirectory() as folder, serving(options.program, Path(folder)) as cell:
        clients = [Client(cell, number, stop) for number in range(CLIENTS)]
        try:
            for client in clients:
                client.start()
            for _ in range(options.times):
                time.sleep(random.uniform(0.5, 1.5) * options.pause)
                cell.restart_leader()
        finally:
            stop.set()
        for client in clients:
            client.join()
        wrong = check(cell, clients)
    if wrong:
        sys.exit("\n".join(wrong))
    print(f"nothing is lost after {options.times} leaders were killed")


if __name__ == "__main__":
    main()
