#!/usr/bin/env python3
"""A cell of three servers under load, of which one has its disk damaged again and again: flipped bits, random or zeroed
blocks, a file that is cut, deleted or older, or all files older. Meanwhile another server may be away for a while, and the power fails for one
or for all. They start again in any order, some seconds apart.

When all run, every key must have the last value that was acknowledged, or a later one that was on its way, at each server.
A server that refuses its file gets what it asks for: the file is renamed.

usage: damage.py KV-DEMO [--rounds N] [--seed S]
"""

import argparse
import base64
import collections
import json
import os
import random
import shutil
import sys
import tempfile
import threading
import time
import uuid
from pathlib import Path

sys.dont_write_bytecode = True
from cell import NAMES, KvCell

CLIENTS = 3
FILES = ("cell.redb", "cell.journal", "cell.watermark")
KINDS = ("bits", "random", "zeros", "cut", "deleted", "older")
# How long the servers may take until they have all again, in seconds.
WITHIN_S = 60
# Longer values do not go through the journal.
LONG = 200_000


class Client:
    """Writes growing numbers to keys of its own, some with much behind them."""

    def __init__(self, cell, number):
        self.cell, self.rng, self.number = cell, random.Random(number), number
        self.asker, self.written, self.acknowledged = uuid.uuid4(), 0, {}

    def write(self, stop):
        while not stop.is_set():
            self.written += 1
            key = f"c{self.number}-{self.rng.randrange(10)}"
            value = f"{self.written}{' ' * (LONG if self.rng.random() < 0.03 else 20)}"
            # With a ticket it happens once, and not after a later one.
            if self.cell.write(key, value, stop, f"?ticket={self.asker},{self.written}"):
                self.acknowledged[key] = self.written

    def lost(self, found):
        return [f"{key} is {found.get(key)}, though {last} was acknowledged"
                for key, last in self.acknowledged.items() if not last <= found.get(key, 0) <= self.written]


def damage(rng, folder, name, older):
    """Damages a file of a stopped server, or sets all of them back. Returns what happened."""
    if older and rng.random() < 0.15:
        for file in FILES:
            (folder / file).write_bytes(older.get(file, b""))
        return "all files: older"
    file, kind = folder / name, rng.choice(KINDS)
    whole = file.read_bytes() if file.exists() else b""
    if kind == "deleted" or not whole:
        file.unlink(missing_ok=True)
        return f"{name} deleted"
    place = rng.randrange(len(whole))
    # Most of a database is empty, and what matters is at its beginning or was written last.
    if kind == "older" and older:
        file.write_bytes(older[name])
    elif kind == "cut":
        os.truncate(file, place)
    else:
        with open(file, "r+b") as opened:
            for _ in range(rng.randint(1, 4)):
                place = rng.choice([place, rng.randrange(len(whole)), rng.randrange(min(len(whole), 1 << 16))])
                opened.seek(place)
                length = rng.randint(1, 20_000)
                opened.write({"random": rng.randbytes(length), "zeros": bytes(length)}.get(
                    kind, bytes([whole[place] ^ 1 << rng.randrange(8)])))
    return f"{name}: {kind}"


def copies(folder):
    return {name: (folder / name).read_bytes() for name in FILES if (folder / name).exists()}


class Trial:
    def __init__(self, program, folder, seed):
        self.rng, self.cell, self.older = random.Random(seed), KvCell(program, folder), {}
        self.clients = [Client(self.cell, number) for number in range(CLIENTS)]
        self.outcomes = collections.Counter()

    def log(self, name):
        return (self.cell.folder / f"{name}.log").read_text().splitlines()

    def is_ready(self, name):
        """False while a server counts as damaged: with a second one, the cell would wait for its operator."""
        return self.cell[name].get("/readyz", timeout=2).ok

    def round(self):
        """Returns what is lost after it."""
        cell, rng, stop = self.cell, self.rng, threading.Event()
        threads = [threading.Thread(daemon=True, target=client.write, args=(stop,)) for client in self.clients]
        for thread in threads:
            thread.start()
        damaged, *others = rng.sample(NAMES, len(NAMES))
        absent = []
        if rng.random() < 0.6:
            rng.choice([cell[others[0]].stop, cell[others[0]].kill])()
            absent.append(others[0])
            time.sleep(rng.uniform(0.2, 2.5))
        time.sleep(rng.uniform(0.1, 1))
        hit = [name for name in NAMES if name not in absent] if rng.random() < 0.7 else [damaged]
        for name in sorted(hit, key=lambda _: rng.random()):
            (cell[name].stop if rng.random() < 0.1 else cell[name].kill)()
            absent.append(name)
        folder = cell.folder / damaged
        now = copies(folder)
        what = damage(rng, folder, rng.choice(FILES), self.older.get(damaged))
        self.older[damaged] = now
        for name in sorted(sorted(absent), key=lambda _: rng.random()):
            cell[name].start()
            time.sleep(rng.choice([0, 0, 0.5, 4]))
        outcome = self.wait(damaged)
        self.outcomes[outcome] += 1
        stop.set()
        for thread in threads:
            thread.join()
        return [f"{what}, {damaged} {outcome}: {lost}" for lost in self.lost()]

    def wait(self, damaged):
        """Until all servers vote and follow one leader. Tells how the damaged one has come back."""
        cell, outcome = self.cell, "starts"
        until = time.monotonic() + WITHIN_S
        while True:
            if not cell[damaged].is_running:
                last = self.log(damaged)[-1]
                if "damaged" not in last:
                    sys.exit(f"{damaged} has ended: {last}")
                file = cell.folder / damaged / "cell.redb"
                file.rename(file.with_suffix(f".damaged-{time.monotonic_ns()}"))
                cell[damaged].start()
                outcome = "refuses its file"
            ended = [server.name for server in cell if not server.is_running]
            if ended and ended != [damaged]:
                sys.exit(f"{ended} ended: {[self.log(name)[-1] for name in ended]}")
            servers = cell.configuration()
            if (sum(it["Voter"] and it["Alive"] for it in servers) == len(servers) == len(NAMES)
                    and all(cell.try_to_ask(name, "PUT", "kv/alive", b"x") for name in NAMES)
                    and all(map(self.is_ready, NAMES))):
                break
            if time.monotonic() > until:
                logs = "\n".join(f"{name}: {line}" for name in NAMES for line in self.log(name)[-8:])
                sys.exit(f"{damaged} was damaged, and the cell does not go on: {servers}\n{logs}")
            time.sleep(0.05)
        last = "".join(self.log(damaged)[-8:])
        if outcome == "starts" and ("has lost changes" in last or "lacks entries" in last):
            return "is restored by the others"
        return outcome

    def lost(self):
        for name in NAMES:
            entries = json.loads(self.cell.ask(name, "GET", "kv/c?recurse", timeout=WITHIN_S))
            found = {entry["Key"]: int(base64.b64decode(entry["Value"])) for entry in entries}
            for client in self.clients:
                yield from (f"at {name} {line}" for line in client.lost(found))


def main():
    parser = argparse.ArgumentParser(usage=__doc__.rsplit("usage: ", 1)[1])
    parser.add_argument("program", type=lambda path: str(Path(path).resolve(strict=True)))
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--seed", type=int, default=time.time_ns() // 1_000_000)
    args = parser.parse_args()
    folder = Path(tempfile.mkdtemp(prefix="damage-"))
    trial = Trial(args.program, folder, args.seed)
    try:
        for name in NAMES:
            trial.cell[name].start()
        trial.wait(NAMES[0])
        trial.outcomes.clear()
        for number in range(args.rounds):
            lost = trial.round()
            if lost:
                sys.exit(f"round {number + 1} of --seed {args.seed}: {'; '.join(lost)}")
    except BaseException:
        print(f"the files of --seed {args.seed} are in {folder}", file=sys.stderr)
        raise
    finally:
        for server in trial.cell:
            server.kill()
    shutil.rmtree(folder)
    total = sum(client.written for client in trial.clients)
    print(f"{args.rounds} damages under {total} writes, none lost: "
          + ", ".join(f"{times} times it {what}" for what, times in trial.outcomes.most_common()))


if __name__ == "__main__":
    main()
