#!/usr/bin/env python3
"""A cell of three servers on real disks, whose servers are killed under load.

Clients write growing numbers, each to a key of its own, while servers die and come back. At the end every key has the
last number that was acknowledged, or a later one. Then the leader is killed some times, and the time is taken until a
write goes through. Then a file is damaged: its server refuses it, and comes back from the others without it. An old
backup is restored while locks are held. At last two servers are gone for good, and the third becomes a new cell.

usage: cell.py KV-DEMO [--times N] [--leaders N]
"""

import argparse
import json
import os
import random
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from pathlib import Path

from harness import TIMEOUT_S, Cell, Failure, expect, wait_until

CLIENTS = 8
NAMES = ("a", "b", "c")


class KvCell(Cell):
    """A cell, with the requests for keys and locks that these scripts share."""

    def __init__(self, program, folder, names=NAMES, serves_redis=False, flags=()):
        super().__init__(program, folder, names, serves_redis=serves_redis, flags=flags)
        self.names = names

    def ask(self, name, method, path, body=None, timeout=2.0):
        answer = self[name].request(method, f"/v1/{path}", body, timeout=timeout)
        expect(answer.ok, f"{name} refuses {method} {path}:", answer)
        return answer.body

    def operate(self, name, command, *words):
        """What `kv-demo cell COMMAND` says at a server, and whether it succeeds."""
        http_flag = ["--http", self[name].http_address] if name else []
        ran = subprocess.run([self.program, "cell", command, *words, *http_flag], capture_output=True, text=True, timeout=60)
        return ran.returncode == 0, ran.stdout + ran.stderr

    def open_session(self, name, **wishes):
        body = json.dumps({"TTL": "60s", "LockDelay": "0s", **wishes}).encode()
        return json.loads(self.ask(name, "PUT", "session/create", body, TIMEOUT_S))["ID"]

    def lock(self, name, key, session, value=b""):
        """The lock's fencing token."""
        if self.ask(name, "PUT", f"kv/{key}?acquire={session}", value, TIMEOUT_S) != b"true":
            sys.exit(f"{key} cannot be locked")
        return json.loads(self.ask(name, "GET", f"kv/{key}", timeout=TIMEOUT_S))[0]["FencingToken"]

    def try_to_ask(self, *question, **more):
        """None if this server does not answer now."""
        try:
            return self.ask(*question, **more)
        except Failure:
            return None

    def write(self, key, value, stop=None, ticket=""):
        """Asks one server after the other until one has acknowledged it. With a ticket it happens once."""
        until = time.monotonic() + TIMEOUT_S
        while time.monotonic() < until and not (stop and stop.is_set()):
            for name in random.sample(self.names, len(self.names)):
                if self.try_to_ask(name, "PUT", f"kv/{key}{ticket}", str(value).encode()) == b"true":
                    return True
            time.sleep(0.01)
        return False


def count(cell, key, acknowledged, stop):
    number, asker = 0, uuid.uuid4()
    while not stop.is_set():
        number += 1
        if cell.write(key, number, stop, f"?ticket={asker},{number}"):
            acknowledged[key] = number


def kill_under_load(cell, times):
    acknowledged, stop = {}, threading.Event()
    clients = [threading.Thread(daemon=True, target=count, args=(cell, f"count-{n}", acknowledged, stop)) for n in range(CLIENTS)]
    for client in clients:
        client.start()
    killed = []
    for _ in range(times):
        time.sleep(random.uniform(0.05, 0.6))
        name = random.choice([name for name in NAMES if name not in killed])
        cell[name].kill()
        killed.append(name)
        # Sometimes the next one dies before this one is back.
        if random.random() < 0.7 or len(NAMES) - len(killed) < 2:
            time.sleep(random.uniform(0, 0.3))
            while killed:
                cell[killed.pop()].start()
    while killed:
        cell[killed.pop()].start()
    time.sleep(1)
    stop.set()
    for client in clients:
        client.join()
    cell.leader()
    lost = []
    for key, last in sorted(acknowledged.items()):
        found = int(cell.ask(random.choice(NAMES), "GET", f"kv/{key}?raw", timeout=TIMEOUT_S))
        if found < last:
            lost.append(f"{key} is {found}, though {last} was acknowledged")
    if lost or not acknowledged:
        sys.exit("lost: " + ("; ".join(lost) or "nothing was ever acknowledged"))
    total = sum(acknowledged.values())
    print(f"{times} kills: none of {total} acknowledged writes is lost")


def kill_leaders(cell, times):
    gaps = []
    for number in range(times):
        leader = cell.leader().name
        began = time.monotonic()
        cell[leader].kill()
        others = [name for name in NAMES if name != leader]
        while not any(cell.try_to_ask(name, "PUT", "kv/gap", str(number).encode()) == b"true" for name in others):
            if time.monotonic() - began > TIMEOUT_S:
                sys.exit(f"no write goes through {TIMEOUT_S} s after the leader's death")
        gaps.append(time.monotonic() - began)
        cell[leader].start()
        while sum(server["Alive"] for server in cell.configuration()) < len(NAMES):
            time.sleep(0.1)
    print(f"{times} dead leaders: writes go on after {statistics.median(gaps):.2f} s (median; at most {max(gaps):.2f})")


def damage(cell):
    name = "b"
    cell[name].stop()
    file = cell.folder / name / "cell.redb"
    whole = file.read_bytes()
    for place in range(0, len(whole), 4096):
        with open(file, "r+b") as opened:
            opened.seek(place)
            opened.write(b"\xa5" * 64)
    cell[name].start()
    code = cell[name].wait(TIMEOUT_S)
    log = (cell.folder / f"{name}.log").read_text().splitlines()[-1]
    if code == 0 or "damaged" not in log:
        sys.exit(f"a damaged file was taken: exit code {code}, {log!r}")
    file.rename(file.with_suffix(".damaged"))
    cell[name].start()
    cell.write("after", "damage")
    wait_until(lambda: cell.try_to_ask(name, "GET", "kv/after?raw&stale") == b"damage",
               "a server without its file comes back from the others", interval=0.1)
    print("a damaged file is refused with a reason, and its server comes back from the others")


def restore_over_locks(cell):
    """What sessions hold is left alone, what ended with them stays away, and a backup is restored whole or not at all."""
    name, file = cell.leader().name, str(cell.folder / "backup.json")
    cell.ask(name, "DELETE", "kv/?recurse")
    old, gone, deleting = cell.open_session(name), cell.open_session(name), cell.open_session(name, Behavior="delete")
    cell.lock(name, "the/leader", old, b"old-host")
    cell.lock(name, "up/1", deleting, b"up")
    cell.ask(name, "PUT", f"kv/up/2?ephemeral={gone}", b"up")
    cell.ask(name, "PUT", f"kv/up/3?ephemeral={old}", b"up")
    # More than fit into one part.
    many = [f"many/{n:03}" for n in range(100)]
    for key in many:
        cell.ask(name, "PUT", f"kv/{key}?flags=7", b"first")
    ok, said = cell.operate(name, "backup", file)
    expect(ok, "there is no backup:", said)

    for session in gone, deleting:
        cell.ask(name, "PUT", f"session/destroy/{session}")
    cell.ask(name, "DELETE", "kv/many/?recurse")
    cell.ask(name, "DELETE", "kv/up/3")
    cell.ask(name, "PUT", f"kv/the/leader?release={old}")
    cell.lock(name, "the/leader", cell.open_session(name), b"new-host")
    ok, said = cell.operate(name, "restore", file)
    expect(not ok and "--overwrite" in said, "a key that exists is no reason to refuse:", said)
    expect(cell.try_to_ask(name, "GET", f"kv/{many[0]}") is None, "half a backup is restored")
    ok, said = cell.operate(name, "restore", "--overwrite", file)
    expect(ok and "the/leader is left as it is" in said, "the lock's key is not named:", said)
    expect(cell.ask(name, "GET", "kv/the/leader?raw") == b"new-host", "a key was replaced under its lock")
    for key in many:
        found = json.loads(cell.ask(name, "GET", f"kv/{key}"))[0]
        expect((found["Value"], found["Flags"]) == ("Zmlyc3Q=", 7), "a key is not as it was:", found)
    for key in "up/1", "up/2":
        expect(cell.try_to_ask(name, "GET", f"kv/{key}") is None, f"{key} is back without its session")
    found = json.loads(cell.ask(name, "GET", "kv/up/3"))[0]
    expect(found.get("Ephemeral") == old, "a key no longer goes with its session:", found)
    print("a backup is restored whole or not at all, and leaves alone what sessions hold")


def recover_from_one(cell):
    """Two of three servers are gone for good."""
    cell.write("last", "word")
    lost, name = ("a", "b"), "c"
    token = cell.lock(name, "kept", cell.open_session(name))
    wait_until(lambda: cell.try_to_ask(name, "GET", "kv/kept?stale"), "the last server has all keys")
    for other in lost:
        cell[other].kill()
    wait_until(lambda: cell.try_to_ask(name, "GET", "status/leader") == b'""', "the leader is gone")
    ok, said = cell.operate(name, "status")
    expect(not ok and "gone for good" in said and "recover" in said, "no way out is named:", said)
    ok, said = cell.operate(name, "backup", "--stale", str(cell.folder / "last.json"))
    kept = json.loads((cell.folder / "last.json").read_text()) if ok else []
    expect("last" in [entry["key"] for entry in kept], "the last server gives no backup:", said)

    folder = ("--data-dir", str(cell.folder / name))
    ok, said = cell.operate(None, "recover", *folder, "--lost", "a,b")
    expect(not ok and "another server uses this folder" in said, "a server that runs is changed:", said)
    cell[name].kill()
    for words in (), ("--lost", "a"):
        ok, said = cell.operate(None, "recover", *folder, *words)
        expect(not ok and "add --lost a,b" in said, "the lost servers need not be named:", said)
    ok, said = cell.operate(None, "recover", *folder, "--lost", "a,b")
    expect(ok, "there is no new cell:", said)
    cell[name].start()
    wait_until(lambda: cell.try_to_ask(name, "GET", "kv/last?raw") == b"word", "the new cell has the keys")
    found = json.loads(cell.ask(name, "GET", "kv/kept"))[0]
    expect(found.get("FencingToken") == token, "a lock is lost:", found)
    expect(cell.lock(name, "next", cell.open_session(name)) > token, "tokens do not grow")

    # Nobody should start a lost server with its old folder.
    cell["a"].start()
    code = cell["a"].wait(TIMEOUT_S)
    log = (cell.folder / "a.log").read_text().splitlines()[-1]
    expect(code and "removed from its cell" in log, "a lost server serves the old cell beside the new one:", log)

    # With an empty folder the others belong to the new cell, and one of them can fail.
    for other in lost:
        (cell.folder / other).rename(cell.folder / f"{other}-lost")
        cell[other].start()
    wait_until(lambda: sum(server["Voter"] for server in cell.configuration()) == 3, "the others vote")
    cell[name].kill()
    expect(cell.write("after", "all"), "the new cell does not survive a server")
    print("the last of three servers becomes a new cell with its keys and locks, and tokens go on growing")


def main():
    parser = argparse.ArgumentParser(usage=__doc__.rsplit("usage: ", 1)[1])
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--times", type=int, default=20)
    parser.add_argument("--leaders", type=int, default=5)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        cell = KvCell(args.program, Path(folder))
        try:
            for name in NAMES:
                cell[name].start()
            if not cell.write("first", "word"):
                sys.exit("the servers do not become a cell:\n" + (Path(folder) / "a.log").read_text()[-2000:])
            kill_under_load(cell, args.times)
            kill_leaders(cell, args.leaders)
            damage(cell)
            restore_over_locks(cell)
            recover_from_one(cell)
        finally:
            for server in cell:
                server.kill()


if __name__ == "__main__":
    main()
