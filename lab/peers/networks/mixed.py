#!/usr/bin/env python3
"""Measures small writes and requests beside a bulk writer that is set apart and fills the link.

Needs Linux and root. All traffic stays within network namespaces that have no route out. See README.md.
"""

import argparse
import json
import math
import signal
import sys
import time
from contextlib import ExitStack
from itertools import product
from pathlib import Path

from netbench import programs
from netbench.load import NEVER, SECOND, sleep_until
from netbench.measure import join_members
from netbench.network import Network
from netbench.processes import BenchmarkError, Process
from netbench.scenarios import Topology

HOSTS = 4
# The driver chooses by these first ids how it sends a message.
BROADCAST, MESSAGE, WRITE, REQUEST = (kind << 32 for kind in range(4))
BULKS = {"broadcasts": (BROADCAST, 1_000_000), "messages": (MESSAGE, 64_000)}
SMALL_COUNT, SMALL_SIZE, SMALL_INTERVAL = 300, 64, SECOND // 20
LEAD, DRAIN_MAX = 2 * SECOND, 20 * SECOND

# The time at which one member has received each id.
Log = dict[int, int]


def compute_delays_ms(logs: list[Log], first: int, begin: int) -> list[float]:
    """Returns the median and the p99 of the time from when a small message was due until it was in all of these logs."""
    delays = sorted(
        max(log.get(first + number, math.inf) for log in logs) - begin - number * SMALL_INTERVAL
        for number in range(SMALL_COUNT)
    )
    return [round(delays[int(quantile * SMALL_COUNT)] / 1e6, 1) for quantile in (0.5, 0.99)]


def run_load(members: list[Process], bulk: str) -> dict[str, object]:
    first, size = BULKS[bulk]
    begin = time.time_ns() + SECOND // 10
    end = begin + LEAD + SMALL_COUNT * SMALL_INTERVAL
    members[0].write_line(f"send {first} {1 << 24} {size} {begin} 0 {end}")
    for small in (WRITE, REQUEST):
        members[0].write_line(f"send {small} {SMALL_COUNT} {SMALL_SIZE} {begin + LEAD} {SMALL_INTERVAL} {NEVER}")
    sleep_until(end + 3 * SECOND)
    accepted = members[0].request_numbers("count")[0] - 2 * SMALL_COUNT
    while members[1].request_numbers("count")[1] < accepted + SMALL_COUNT and time.time_ns() < end + DRAIN_MAX:
        time.sleep(0.2)
    time.sleep(1)
    dumps = [member.request_numbers("dump") for member in members]
    logs = [dict(zip(dump[::2], dump[1::2], strict=True)) for dump in dumps]
    receivers = logs[1:] if first == BROADCAST else logs[1:2]
    arrivals = [log[message] for log in receivers for message in range(first, first + accepted) if message in log]
    seconds = (max(arrivals, default=end) - begin) / SECOND
    return {
        "write_ms": compute_delays_ms(logs[1:], WRITE, begin + LEAD),
        "request_ms": compute_delays_ms(logs[:1], REQUEST, begin + LEAD),
        "bulk_mbit": round(len(arrivals) / len(receivers) * size * 8 / seconds / 1e6, 2),
        "bulk_missing": accepted * len(receivers) - len(arrivals),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, metavar="DIR", help="use the driver in DIR; build nothing")
    parser.add_argument("--recipients", type=Path, metavar="DIR", help="run all but the writer with the driver in DIR")
    parser.add_argument("--mbit", type=float, nargs="+", default=[10, 100], help="default: 10 100")
    parser.add_argument("--bulk", choices=BULKS, nargs="+", default=list(BULKS), help="default: both")
    arguments = parser.parse_args()
    directory = (arguments.bin or programs.build(["mixed"])).resolve()
    directories = [directory] + [(arguments.recipients or directory).resolve()] * (HOSTS - 1)
    drivers = [programs.locate_driver(it, "mixed") for it in directories]
    for mbit, bulk in product(arguments.mbit, arguments.bulk):
        with ExitStack() as stack:
            network = Network(stack, Topology(HOSTS, mbit, settle_s=4), directory / "switch")
            result = run_load(join_members(network, drivers), bulk)
        print(json.dumps({"mbit": mbit, "bulk": bulk, **result}), flush=True)


if __name__ == "__main__":
    # Exiting through an exception stops the child processes.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    try:
        main()
    except (BenchmarkError, OSError) as error:
        sys.exit(f"error: {error}")
