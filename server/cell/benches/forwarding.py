#!/usr/bin/env python3
"""Measures requests through a node to a cell, beside another release of the program.

Each program runs a node and a cell of one server, which share a gossip key. The node encrypts its requests even on
loopback. The programs take turns, and each ratio is the median of the
rounds' ratios, because other work on the machine comes and goes. Needs Go, and takes about 100 s.
"""

import argparse
import itertools
import statistics
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parents[2] / "tests"))
from harness import Node, Server, expect, run, scratch_folder, wait_until  # noqa: E402

CLIENTS = (1, 50)
VALUE_BYTES = (128, 500_000)
KEYS = 8


def start_node_and_cell(program: Path, folder: Path) -> Node:
    """Returns a node that forwards requests to its cell."""
    folder.mkdir()
    keys = folder / "keys"
    keys.touch(mode=0o600)
    keys.write_text(run(program, "keygen").stdout)
    flags = ("--encrypt-key-file", keys)
    server = Server(program, folder, "server", *flags, data_dir=folder / "server", serves_redis=False)
    node = Node(program, folder, "node", *flags, join=[server], data_dir=folder / "node", serves_redis=False)
    server.start()
    server.wait_ready()
    node.start()
    return node


def measure(generator: Path, node: Node, size: int, clients: int, seconds: float) -> dict[str, float]:
    """Returns the requests per second for each kind of request."""
    load = f"-raw -warm-up 0.05 -clients {clients} -seconds {seconds} -keys {KEYS} -size {size}"
    rates = {}
    for line in run(generator, "-servers", node.http_address, *load.split()).stdout.splitlines():
        _, kind, rate, _, _, failed = line.split()
        expect(failed == "0", f"{failed} requests of the kind {kind} failed, so the figures are not comparable")
        rates[kind] = float(rate)
    return rates


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the path of kv-demo")
    parser.add_argument("baseline", type=Path, help="the path of the other release's kv-demo")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=0.5, help="duration of each measurement")
    args = parser.parse_args()
    folder = scratch_folder()
    generator = folder / "load"
    run("go", "build", "-C", HERE / "load", "-buildvcs=false", "-o", generator, ".", timeout=600)
    nodes = [start_node_and_cell(getattr(args, it).resolve(), folder / it) for it in ("program", "baseline")]
    wait_until(lambda: all(node.put("/v1/kv/ready", "1").ok for node in nodes), "both nodes forward requests")
    print("| value in bytes | clients | request | per second | baseline | ratio of the times: of each round |")
    for size, clients in itertools.product(VALUE_BYTES, CLIENTS):
        rounds = []
        for number in range(args.rounds):
            # The first program of a round may leave work behind, such as a snapshot, so the order alternates.
            step = -1 if number % 2 else 1
            rounds.append([measure(generator, node, size, clients, args.seconds) for node in nodes[::step]][::step])
        for kind in rounds[0][0]:
            own, baseline = (statistics.median(rates[side][kind] for rates in rounds) for side in (0, 1))
            ratios = [theirs[kind] / ours[kind] for ours, theirs in rounds]
            described = f"{statistics.median(ratios):.2f}: " + " ".join(f"{ratio:.2f}" for ratio in ratios)
            print(f"| {size} | {clients} | {kind} | {own:.0f} | {baseline:.0f} | {described} |", flush=True)


if __name__ == "__main__":
    main()
