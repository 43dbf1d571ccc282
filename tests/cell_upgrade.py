#!/usr/bin/env python3
"""The three servers of a cell that runs a released program are replaced by this one, one after the other, while clients
write over HTTP and Redis' protocol. Nothing is lost, nor is a lock. At the end all servers have equal states, by hash, also
after each has read its own from its disk. The released program then either opens these files whole or refuses them.

usage: cell_upgrade.py RELEASED-KV-DEMO THIS-KV-DEMO [--times N]
"""

import argparse
import json
import os
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cell import NAMES, KvCell, count
from harness import wait_until

sys.path.append(str(Path(__file__).parent / "redis"))
from servers import Redis, Refused  # noqa: E402

WITHIN_S = 30
COUNTERS = 4
# So much that the released program writes a snapshot to its disk, which this one has to read.
VALUES, VALUE_KIB = 80, 256
# Commands of all types, which each client of Redis repeats.
COMMANDS = [
    "SET text {}", "SETRANGE long {}0000 end", "EXPIRE text 3600", "RPUSH list {} {}", "LPOP list",
    "HSET hash {} {}", "HINCRBYFLOAT hash sum 0.1", "SADD set {}", "ZADD sorted 1.5 {}", "SETBIT bits {} 1",
]


def use(cell, name, stop, counted):
    """Counts in a key of its own, again and again, also while the server restarts. `counted` gets the number of increments
    that were answered, and of those that were sent."""
    answered = sent = 0
    connection = None
    while not stop.is_set():
        try:
            connection = connection or Redis(cell[name].redis_port)
            for command in COMMANDS:
                connection.ask(*command.format(sent + 1, sent + 1).split())
            sent += 1
            connection.ask("INCR", f"count-{name}")
            answered += 1
        except (OSError, Refused):
            connection = None
            time.sleep(0.05)
        counted[name] = answered, sent


def state(cell, name):
    answer = cell.try_to_ask(name, "GET", "operator/raft/state", timeout=WITHIN_S)
    return answer and json.loads(answer)


def check_equal(cell, when):
    """The index must be the same: entries may still be on their way."""
    found = []

    def are_equal():
        # All servers are asked at once: a hash can take so long that the index moves on between two answers.
        with ThreadPoolExecutor(len(NAMES)) as pool:
            found[:] = pool.map(lambda name: state(cell, name), NAMES)
        return all(found) and len({one["Index"] for one in found}) == 1

    wait_until(are_equal, lambda: f"the servers come to one index: {found}", WITHIN_S)
    if len({one["Hash"] for one in found}) != 1:
        raise AssertionError(f"cell: {when} the servers have different states: {dict(zip(NAMES, found))}")


def replaced(programs, folder):
    """One run; returns what it has done."""
    cell = KvCell(programs[0], folder, serves_redis=True)
    acknowledged, counted, stop = {}, {}, threading.Event()
    clients = [threading.Thread(daemon=True, target=count, args=(cell, f"count-{n}", acknowledged, stop)) for n in range(COUNTERS)]
    clients += [threading.Thread(daemon=True, target=use, args=(cell, name, stop, counted)) for name in NAMES]
    try:
        for name in NAMES:
            cell[name].start()
        wait_until(lambda: cell.write("first", 1), "the cell serves", WITHIN_S)
        for number in range(VALUES):
            value = os.urandom(VALUE_KIB << 10)
            wait_until(lambda: cell.try_to_ask(NAMES[0], "PUT", f"kv/value/{number}", value) == b"true", "the cell takes a value", WITHIN_S)
        token = cell.lock(NAMES[0], "held", cell.open_session(NAMES[0], TTL="", Checks=[]))
        for client in clients:
            client.start()
        for name in NAMES:
            cell[name].program = programs[1]
            answered = counted.get(name, (0, 0))[0]
            cell[name].stop()
            cell[name].start()
            wait_until(lambda: cell.try_to_ask(name, "GET", "kv/first") is not None, f"{name} serves", WITHIN_S)
            wait_until(lambda: counted.get(name, (0, 0))[0] > answered + 10, f"{name} serves clients of Redis", WITHIN_S)
        stop.set()
        for client in clients:
            client.join()
        check_equal(cell, "after the upgrade")
        check_counts(cell, acknowledged, counted)
        if json.loads(cell.ask(NAMES[0], "GET", "kv/held"))[0].get("FencingToken") != token:
            raise AssertionError("cell: a lock was lost")
        for name in NAMES:
            cell[name].stop()
            cell[name].start()
            wait_until(lambda: cell.try_to_ask(name, "GET", "kv/first") is not None, f"{name} comes back", WITHIN_S)
        check_equal(cell, "after another start")
        check_way_back(cell, programs[0])
        writes, more = sum(acknowledged.values()), sum(answered for answered, _ in counted.values()) * len(COMMANDS)
        return f"cell: {writes} writes by HTTP and {more} by clients of Redis while its servers were replaced; all have the same"
    finally:
        stop.set()
        for server in cell:
            server.kill()


def check_counts(cell, acknowledged, counted):
    for key, number in acknowledged.items():
        found = int(cell.ask(NAMES[0], "GET", f"kv/{key}?raw"))
        if found < number:
            raise AssertionError(f"cell: {key} is {found}, and {number} was acknowledged")
    for name, (answered, sent) in counted.items():
        found = int(Redis(cell[NAMES[0]].redis_port).ask("GET", f"count-{name}"))
        if not answered <= found <= sent:
            raise AssertionError(f"cell: a client of Redis has {answered} answers to {sent} increments, and the key is {found}")


def check_way_back(cell, released):
    """There is no promise that the released program opens the files, but it must not misread them."""
    name = NAMES[0]
    before = state(cell, name)
    cell[name].stop()
    cell[name].program = released
    cell[name].start()
    log = cell.folder / f"{name}.log"

    def is_decided():
        return not cell[name].is_running or cell.try_to_ask(name, "GET", "kv/first") is not None

    wait_until(is_decided, "the released program opens the files or ends", WITHIN_S)
    if cell[name].is_running:
        after = state(cell, name)
        if after["Index"] == before["Index"] and after["Hash"] != before["Hash"]:
            raise AssertionError("cell: the released program misreads the files")
    elif "use a newer one" not in (last := log.read_text().splitlines()[-1]):
        raise AssertionError(f"cell: the released program does not say what is wrong with the files: {last}")


def main():
    parser = argparse.ArgumentParser(usage=__doc__.rsplit("usage: ", 1)[1])
    parser.add_argument("programs", nargs=2, type=lambda path: str(Path(path).resolve(strict=True)))
    parser.add_argument("--times", type=int, default=1)
    args = parser.parse_args()
    for _ in range(args.times):
        with tempfile.TemporaryDirectory() as folder:
            try:
                print(replaced(args.programs, Path(folder)), flush=True)
            except AssertionError as error:
                sys.exit(str(error))


if __name__ == "__main__":
    main()
