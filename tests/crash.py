#!/usr/bin/env python3
"""Kills a node with `kill -9` while clients write to it, again and again, and looks whether its disk kept its word.

By default, the node syncs every write before it acknowledges it. After each restart every key must have the last value that was
acknowledged, or a later one that was on its way.

The node listens on 127.78.0.1.

usage: crash.py KV-DEMO [--times N] [--seed S]
"""

import argparse
import random
import sys
import tempfile
import threading
import time
from pathlib import Path

sys.dont_write_bytecode = True
from harness import print_log_tails, scratch_folder
from store import Connection, new_node, wait_for_members

CLIENTS = 16
KEYS_EACH = 25
# Maximum time until a node is killed after it answers, in seconds.
UPTIME_MAX_S = 0.2
# How many writes a client has on their way.
AT_ONCE = 4


class Client:
    """Writes to keys of its own, each time a greater number, and now and then deletes one."""

    def __init__(self, node, number, seed):
        self.node, self.rng, self.steps, self.acknowledged = node, random.Random(f"{seed} {number}"), 0, 0
        # For each key all that it may have now: what was acknowledged last comes first.
        self.possible = {f"c{number}-{key}": [""] for key in range(KEYS_EACH)}

    def write(self):
        """Until the node is gone."""
        connection = Connection(self.node)
        while True:
            batch = {}
            for key in self.rng.sample(list(self.possible), AT_ONCE):
                self.steps += 1
                batch[key] = "" if self.rng.random() < 0.2 else str(self.steps)
                self.possible[key].append(batch[key])
            paths = [f"/add?key={key}&val={value}" if value else f"/del?key={key}" for key, value in batch.items()]
            answers = connection.ask(paths)
            assert None not in answers, "a write was refused"
            for key, _ in zip(batch, answers):
                self.possible[key] = self.possible[key][-1:]
            self.acknowledged += len(answers)
            if len(answers) < len(batch):
                return

    def check(self):
        """Every key that has none of its possible values."""
        connection = Connection(self.node)
        found = [value or "" for value in connection.ask([f"/get?key={key}" for key in self.possible])]
        connection.close()
        lost = []
        for (key, possible), value in zip(self.possible.items(), found, strict=True):
            if value not in possible:
                lost.append(f"{key} has {value or 'nothing'}, and should have {possible[0] or 'nothing'}")
            self.possible[key] = [value]
        return lost


def main():
    parser = argparse.ArgumentParser(usage=__doc__.rsplit("usage: ", 1)[1])
    parser.add_argument("program", type=lambda path: str(Path(path).resolve(strict=True)))
    parser.add_argument("--times", type=int, default=20)
    parser.add_argument("--seed", type=int, default=time.time_ns() // 1_000_000)
    args = parser.parse_args()
    rng = random.Random(args.seed)
    with tempfile.TemporaryDirectory() as folder:
        node = new_node(0, args.program, scratch_folder(), "--data-dir", folder)
        clients = [Client(node, number, args.seed) for number in range(CLIENTS)]
        try:
            for crash in range(args.times + 1):
                node.start()
                wait_for_members(node)
                if crash == 0:
                    # Only a new store waits for other nodes. After a crash, the node must serve at once.
                    node.wait_ready()
                lost = [line for client in clients for line in client.check()]
                if lost:
                    print_log_tails()
                    sys.exit(f"after {crash} crashes (--seed {args.seed}): {'; '.join(lost)}")
                if crash == args.times:
                    break
                threads = [threading.Thread(daemon=True, target=client.write) for client in clients]
                for thread in threads:
                    thread.start()
                time.sleep(rng.random() * UPTIME_MAX_S)
                node.kill()
                for thread in threads:
                    thread.join()
        finally:
            node.kill()
    count = sum(client.acknowledged for client in clients)
    print(f"{args.times} crashes, {count} writes acknowledged, 0 lost")


if __name__ == "__main__":
    main()
