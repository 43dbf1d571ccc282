#!/usr/bin/env python3
"""Memory of GEO sets and HyperLogLogs at a cell of one server and at a node, as multiples of a redis-server's.

Prints MEMORY USAGE of one key and, in brackets, the growth of resident memory per key during the second of two equal
loads: the first one also fills buffers and caches. Linux only; takes some minutes.

usage: redis_memory.py KV-DEMO
"""

import contextlib
import random
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tests/redis"))
from servers import TIMEOUT_S, Redis, Refused, free_ports, redis_server, serving  # noqa: E402

# Time for a server to write its files and release its buffers.
SETTLE_S = 4
FSYNC = ["--fsync", "everysec"]


def geo_set(size):
    draw = random.Random(1).uniform
    members = [(f"{draw(-170, 170):.5f}", f"{draw(-80, 80):.5f}", f"place:{number}") for number in range(size)]
    return "GEOADD", [word for member in members for word in member]


# Name, command, its arguments after the key, and the number of keys in a load.
ROWS = [
    ("GEO set of 10", *geo_set(10), 50_000),
    ("GEO set of 100", *geo_set(100), 5_000),
    ("GEO set of 1000", *geo_set(1_000), 500),
    ("HyperLogLog of 10", "PFADD", range(10), 150_000),
    ("HyperLogLog, dense", "PFADD", range(2_000), 2_000),
]


@contextlib.contextmanager
def cell(program, folder):
    with serving(program, Path(folder), "a", FSYNC) as running:
        yield running["a"].redis_port, running["a"].pid


@contextlib.contextmanager
def node(program, folder):
    ports = free_ports(3)
    flags = [word for flag, port in zip(("--bind", "--http", "--resp"), ports) for word in (flag, f"127.0.0.1:{port}")]
    command = [program, "node", *flags, "--data-dir", folder, *FSYNC]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            until = time.monotonic() + TIMEOUT_S
            while not is_serving(ports[2]):
                if time.monotonic() > until:
                    sys.exit("the node does not start")
                time.sleep(0.05)
            yield ports[2], process.pid
        finally:
            process.kill()


def is_serving(port):
    try:
        with contextlib.closing(Redis(port)) as client:
            return client.ask("DBSIZE") == 0
    except (OSError, Refused):
        return False


def resident(pid):
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) << 10 for line in lines if line.startswith("RssAnon"))


def measure(start, command, arguments, keys):
    """MEMORY USAGE of a key, and the growth of resident memory per key, in bytes."""
    with tempfile.TemporaryDirectory() as folder, start(folder) as (port, pid), contextlib.closing(Redis(port)) as client:
        sizes = []
        for first in (0, keys):
            for number in range(first, first + keys):
                client.ask(command, f"key:{number}", *arguments)
            time.sleep(SETTLE_S)
            sizes.append(resident(pid))
        return client.ask("MEMORY", "USAGE", "key:0", "SAMPLES", 0), (sizes[1] - sizes[0]) / keys


def main():
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    program = Path(sys.argv[1]).resolve()
    print(f"{'':20}{'cell':>14}{'node':>14}")
    for name, *load in ROWS:
        theirs = measure(redis_server, *load)
        ours = [measure(lambda folder, kind=kind: kind(program, folder), *load) for kind in (cell, node)]
        ratios = [f"{usage / theirs[0]:.2f} ({growth / theirs[1]:.1f})" for usage, growth in ours]
        print(f"{name:20}{ratios[0]:>14}{ratios[1]:>14}", flush=True)


if __name__ == "__main__":
    main()
