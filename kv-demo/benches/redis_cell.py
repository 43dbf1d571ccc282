#!/usr/bin/env python3
"""Three servers of a cell beside one redis-server, under redis-benchmark with 50 clients. All have every write on their
disks before they answer it: --fsync always, appendfsync always.

Both take turns, and each ratio is the median of those of the turns, because other work on the machine comes and goes.
Beside it stands what a command costs: processor time in µs, of the server that was asked / of the other two together.

usage: redis_cell.py KV-DEMO [--turns N] [--seconds N] [--folder DIR]
"""

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

SCRIPTS = Path(__file__).resolve().parents[2] / "tests"
sys.path += [str(SCRIPTS), str(SCRIPTS / "redis")]
from processes import processor_time  # noqa: E402
from servers import redis_server, serving  # noqa: E402

# What is asked, of which server, and how much of Redis' speed a cell has to have.
TESTS = [
    ("set", "leader", 0.3), ("lpush", "leader", 0.3), ("incr", "leader", 0.3), ("get", "follower", 0.7),
    ("set", "follower", None), ("get", "leader", None),
]
PIPELINES = (1, 16)


class Server:
    """Who is asked, and the processes that work for it."""

    def __init__(self, port, own, others=()):
        self.port, self.own, self.others = port, own, others
        # This many commands take about a second.
        self.rate = {}

    def measure(self, test, pipeline, seconds):
        """Commands in a second, and the processor time of each."""
        count = int(self.rate.get((test, pipeline), 5_000) * seconds)
        before = [processor_time(pid) for pid in (self.own, *self.others)]
        options = ["-p", self.port, "-c", 50, "-P", pipeline, "-n", count, "-r", 100_000, "-t", test, "--csv"]
        ran = subprocess.run(["redis-benchmark", *map(str, options)], capture_output=True, text=True, check=True)
        rate = float(ran.stdout.splitlines()[1].split(",")[1].strip('"'))
        self.rate[test, pipeline] = rate
        took = [processor_time(pid) - was for pid, was in zip((self.own, *self.others), before)]
        return rate, 1e6 * took[0] / count, 1e6 * sum(took[1:]) / count


def compare(cell, theirs, args):
    """Prints a line for each test. Returns what is not as it should be."""
    leader, missed = cell.leader().name, []
    pids = {server.name: server.pid for server in cell}
    follower = next(name for name in pids if name != leader)
    ours = {
        role: Server(cell[name].redis_port, pids[name], [pid for other, pid in pids.items() if other != name])
        for role, name in (("leader", leader), ("follower", follower))
    }
    print(f"{'':18}{'cell':>9}{'Redis':>9}{'ratio':>7}   {'µs: cell, Redis':21}ratio of each turn")
    for pipeline in PIPELINES:
        for test, role, least in TESTS:
            both = (ours[role], theirs)
            for server in both:
                server.measure(test, pipeline, 0.5)
            turns = [[server.measure(test, pipeline, args.seconds) for server in both] for _ in range(args.turns)]
            ratios = [cell[0] / redis[0] for cell, redis in turns]
            ratio, each = statistics.median(ratios), " ".join(f"{ratio:.2f}" for ratio in ratios)
            middle = [[statistics.median(column) for column in zip(*side)] for side in zip(*turns)]
            (rate, own, rest), (their_rate, their_own, _) = middle
            name = f"{test.upper()} {role}" + (f" -P {pipeline}" if pipeline > 1 else "")
            costs = f"{own:5.1f} / {rest:.1f}, {their_own:.1f}"
            print(f"{name:18}{rate:9.0f}{their_rate:9.0f}{ratio:7.2f}   {costs:21}{each}", flush=True)
            if pipeline == 1 and least and ratio < least:
                missed.append(f"{name}: {ratio:.2f} of Redis, not {least}")
    if cell.leader().name != leader:
        missed.append("another server leads now")
    return missed


def main():
    parser = argparse.ArgumentParser(usage=__doc__.rsplit("usage: ", 1)[1])
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--turns", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=2, help="of each measurement, about")
    parser.add_argument("--folder", help="on the disk that is measured")
    args = parser.parse_args()
    durable = ["--appendonly", "yes", "--appendfsync", "always"]
    with tempfile.TemporaryDirectory(dir=args.folder) as folder:
        with redis_server(folder, *durable) as redis, serving(args.program, Path(folder)) as cell:
            missed = compare(cell, Server(*redis), args)
    if missed:
        sys.exit("; ".join(missed))


if __name__ == "__main__":
    main()
