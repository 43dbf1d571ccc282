#!/usr/bin/env python3
"""Clusters of eight nodes, some of a released program and some of this one, as in a rolling upgrade.

Keys are written at all of them while the old and then the new ones restart. Each key must reach every node:
half of them within half a second, all within 35 s, which is one exchange of state. With --untimed, the median is
printed but not judged.

Then four of each, told no mode, lose 5 % of all that they say. Each of 300 keys must reach every node, and the
released ones by messages alone: states are exchanged only when a node joins. This needs a network of its own, and so root, unshare, iproute2 and
nftables. Without these that part is skipped, unless RUMORMILL_REQUIRE_HOSTS=1 makes that a failure.

The nodes listen on loopback addresses of their own (127.77.CLUSTER.NODE).

And the servers of a cell are replaced, as cell_upgrade.py says.

usage: upgrade.py RELEASED-KV-DEMO THIS-KV-DEMO [--lossy RUNS] [--only upgrade,lossy,cell] [--untimed]
"""

import argparse
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cell_upgrade import replaced
from harness import HttpConnection, Node, print_log_tails, scratch_folder, skip, wait_until
from store import own_network

NODES = 8
KEYS = 200
# A key is written so often, while those before it are on their way.
PAUSE_S = 0.02
MEDIAN_MAX_S = 0.5
WITHIN_S = 35
START_WITHIN_S = 30
# Time after which the gossip about a join has ended.
GOSSIPED_WITHIN_S = 5
# How many of the eight are old, and the modes that they take in turn.
CLUSTERS = [(old, modes) for old in (4, 1, 7) for modes in (["classic"], ["matching"])]
CLUSTERS.append((4, ["classic", "matching"]))
# Nodes that are told none choose it themselves.
NO_MODE = "no mode"
# The cluster that loses what its nodes say, and how many keys are written there.
LOSSY = len(CLUSTERS)
LOSSY_KEYS = 300


class Member(Node):
    """A node of the ring, and a connection to its HTTP port that is opened anew when it breaks."""

    def __init__(self, cluster, number, program, mode, folder):
        addr = lambda n: f"127.77.{cluster}.{n % NODES + 1}"
        join = [f"{addr(number + 1)}:7946", f"{addr(number + 3)}:7946"]
        super().__init__(program, folder, f"node{number}", join=join, host=addr(number), ports=(7946, 30500, 6379), serves_redis=False)
        self.number = number
        if mode != NO_MODE:
            self.flags += ["--mode", mode]
        if mode == "matching":
            for neighbour in (number + 1, number - 1):
                self.flags += ["--neighbor", f"{addr(neighbour)}:7946"]
        self.connection = HttpConnection(self.host, self.http_port, timeout=5)

    def ask(self, path):
        """The answer's text; `None` while nobody answers, or for an error."""
        response = self.connection.request("GET", path)
        return response.text if response.ok else None

    def sees(self, live):
        members = self.ask("/members")
        return members is not None and members.count('"state":"alive"') == live


class Cluster:
    """Eight nodes, and how long each key took to reach all of them."""

    def __init__(self, number, old, modes, programs):
        folder = scratch_folder()
        self.name = f"{old} old and {NODES - old} new, {' and '.join(modes)}"
        # Old and new ones stand next to each other as often as can be.
        is_old = [n * old % NODES < old for n in range(NODES)]
        self.nodes = [
            Member(number, n, programs[0 if is_old[n] else 1], modes[n // 2 % len(modes)], folder) for n in range(NODES)
        ]
        self.halves = [[n for n in self.nodes if is_old[n.number] == which] for which in (True, False)]
        self.lacking, self.written, self.took = {}, 0, []

    def write(self, count):
        for _ in range(count):
            key = self.written
            self.written += 1
            writer = self.nodes[key % NODES]
            while writer.ask(f"/add?key=key{key}&val=value{key}") is None:
                # It has just been started again.
                writer = self.nodes[(writer.number + 1) % NODES]
            self.lacking[key] = (time.monotonic(), set(range(NODES)))
            self.look()
            time.sleep(PAUSE_S)

    def look(self):
        for key, (since, lacking) in list(self.lacking.items()):
            lacking -= {n for n in lacking if self.nodes[n].ask(f"/get?key=key{key}") == f"value{key}"}
            took = time.monotonic() - since
            if not lacking:
                self.took.append(took)
                del self.lacking[key]
            elif took > WITHIN_S:
                raise AssertionError(f"{self.name}: key{key} has not reached {sorted(lacking)} after {took:.0f} s")

    def upgrade(self):
        """Keys are written while all restart."""
        self.write(KEYS // 2)
        for half in self.halves:
            for node in half:
                node.stop()
                node.start()
                self.write(1)
            self.write(KEYS // 4 - len(half))

    def join_again(self):
        """Lets each node join again that has missed the gossip about a member.

        A cluster that exchanges no states cannot repair its member lists. No key is written yet, so this spreads none.
        """
        deadline = time.monotonic() + GOSSIPED_WITHIN_S
        while (strangers := [node for node in self.nodes if not node.sees(NODES)]) and time.monotonic() < deadline:
            time.sleep(0.1)
        for node in strangers:
            print(f"{node.name} joins again:", node.cli("join", *(it.gossip_address for it in self.nodes if it is not node)).text)

    def run(self, is_timed, scene=upgrade, exchanges_states=True):
        try:
            for node in self.nodes:
                node.start()
            if not exchanges_states:
                self.join_again()
            wait_until(lambda: all(node.sees(NODES) for node in self.nodes), f"all see all ({self.name})", START_WITHIN_S, 0.1)
            scene(self)
            while self.lacking:
                self.look()
                time.sleep(PAUSE_S)
            for node in self.nodes:
                lost = [key for key in range(self.written) if node.ask(f"/get?key=key{key}") != f"value{key}"]
                if lost:
                    raise AssertionError(f"{self.name}: node {node.number} no longer has the keys {lost}")
            median, slowest = statistics.median(self.took), max(self.took)
            told = f"{self.name}: {len(self.took)} keys, median {median * 1000:.0f} ms, slowest {slowest:.1f} s"
            if is_timed and median > MEDIAN_MAX_S:
                raise AssertionError(f"{told}: the median is above {MEDIAN_MAX_S} s")
            return told
        finally:
            for node in self.nodes:
                node.kill()


def lossy(programs, folder, is_timed):
    """Four of each that lose messages and exchange no states."""
    cluster = Cluster(LOSSY, 4, [NO_MODE], programs)
    cluster.name += ", 5 % lost"
    file = Path(folder, "nodes.toml")
    nodes = "".join(f'[nodes.node{n.number}]\nbind = "{n.gossip_address}"\n' for n in cluster.nodes)
    file.write_text(f"[defaults]\npush_pull_interval_ms = 0\n{nodes}")
    for node in cluster.nodes:
        node.flags += ["--config", str(file)]
    return cluster.run(is_timed, lambda cluster: cluster.write(LOSSY_KEYS), exchanges_states=False)


def lose():
    """From now on the lossy cluster loses 5 % of what its nodes say, and nothing of what they answer to us."""
    rules = ["tcp sport 30500 accept", "tcp dport 30500 accept"]
    rules.append(f"ip daddr 127.77.{LOSSY}.0/24 numgen random mod 100 < 5 drop")
    table = ["table inet loss {", "chain in {", "type filter hook input priority 0", *rules, "}", "}"]
    subprocess.run(["nft", "\n".join(table)], check=True)


def tell(run):
    """Prints what came of a run, and says whether it is well."""
    try:
        print(run(), flush=True)
        return True
    except AssertionError as error:
        print(error, file=sys.stderr, flush=True)
        return False


def main():
    parser = argparse.ArgumentParser(usage=__doc__.rsplit("usage: ", 1)[1])
    parser.add_argument("programs", nargs=2, type=lambda path: str(Path(path).resolve(strict=True)))
    parser.add_argument("--lossy", type=int, default=1)
    parser.add_argument("--only", type=lambda names: names.split(","), default=["upgrade", "cell", "lossy"])
    parser.add_argument("--untimed", dest="is_timed", action="store_false")
    args = parser.parse_args()
    why_not = own_network()
    is_unable = why_not and "lossy" in args.only
    if is_unable:
        args.only.remove("lossy")
    with tempfile.TemporaryDirectory() as folder:
        is_well = []
        if "upgrade" in args.only:
            clusters = [Cluster(place, *kind, args.programs) for place, kind in enumerate(CLUSTERS)]
            with ThreadPoolExecutor(max_workers=2) as pool:
                is_well += [tell(run.result) for run in [pool.submit(cluster.run, args.is_timed) for cluster in clusters]]
        if "cell" in args.only:
            is_well.append(tell(lambda: replaced(args.programs, Path(folder))))
        if "lossy" in args.only:
            lose()
            is_well += [tell(lambda: lossy(args.programs, folder, args.is_timed)) for _ in range(args.lossy)]
        if not all(is_well):
            print_log_tails()
            sys.exit(1)
    if is_unable:
        skip("HOSTS", f"lossy: {why_not}")


if __name__ == "__main__":
    main()
