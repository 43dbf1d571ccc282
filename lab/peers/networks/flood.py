#!/usr/bin/env python3
"""Measures the processor time for each delivery in a flood, beside Zenoh.

Needs Linux, root and micromamba. Each run uses the loopback of a network namespace of its own. See README.md.
"""

import argparse
import json
import statistics
import subprocess
import sys
import time
from pathlib import Path

from netbench import programs
from netbench.processes import BenchmarkError, run

ZENOH = "libzenohc=1.7.2"
# The number of deliveries in a run, for each length of payload.
DELIVERIES = {64: 400_000, 1_000: 200_000, 20_000: 14_000}
VARIANTS = ["zenoh", "mio", "tokio", "key", "jumbo"]
SETTLING_S = 1


def build_zenoh(directory: Path) -> None:
    prefix = programs.TARGET / "zenoh"
    if not prefix.exists():
        run("micromamba", "create", "--yes", "--quiet", "--prefix", prefix, "--channel", "conda-forge", ZENOH)
    flags = [f"-I{prefix}/include", f"-L{prefix}/lib", f"-Wl,-rpath,{prefix}/lib", "-lzenohc", "-pthread"]
    source = programs.SOURCES / "drivers/zenoh/flood.c"
    run("cc", "-std=c23", "-O2", "-o", programs.locate_driver(directory, "zenoh"), source, *flags)


def read_usage(pid: int) -> tuple[float, int]:
    """Returns the processor seconds of a process, and the bytes that have passed the loopback of its namespace."""
    # Linux derives the id of a process's clock in this way, and Python has no clock_getcpuclockid.
    seconds = time.clock_gettime(~pid << 3 | 2)
    return seconds, int(Path(f"/proc/{pid}/net/dev").read_text().split("lo:")[1].split()[0])


def measure(directory: Path, variant: str, members: int, writers: int, size: int) -> tuple[float, float]:
    """Returns the microseconds for each delivery, and the bytes that a writer sends for each byte of its payloads.

    A driver prints `ready` when its members have met, and `done` when each has all messages. After each of these
    lines it waits for a line of input. Rumormill's driver then prints the bytes that its first writer has sent.
    """
    count = DELIVERIES[size] // writers // (members - 1)
    driver, options = ("zenoh", []) if variant == "zenoh" else ("flood", [variant])
    isolate = ["unshare", "--net", "sh", "-c", 'ip link set lo up mtu "$0" && exec "$@"']
    mtu = 9_000 if variant == "jumbo" else 1_500
    command = [*isolate, mtu, programs.locate_driver(directory, driver), members, writers, size, count, *options]
    usages = []
    with subprocess.Popen(list(map(str, command)), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdin
        assert process.stdout
        for state, pause in [("ready", SETTLING_S), ("done", 0)]:
            if process.stdout.readline().strip() != state:
                raise BenchmarkError(f"the driver for {variant} has ended before it was {state}")
            time.sleep(pause)
            usages.append(read_usage(process.pid))
            print(file=process.stdin, flush=True)
        # Zenoh's writers send every copy themselves, so nearly all bytes on the loopback are theirs.
        sent = int(process.stdout.readline() or (usages[1][1] - usages[0][1]) // writers)
    return (usages[1][0] - usages[0][0]) * 1e6 / (count * writers * (members - 1)), sent / (count * size)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, metavar="DIR", help="use the drivers in DIR; build nothing")
    parser.add_argument("--members", type=int, choices=range(2, 33), default=8, metavar="N", help="default: 8")
    parser.add_argument("--writers", type=int, default=1, metavar="N", help="default: 1")
    parser.add_argument("--variants", choices=VARIANTS, nargs="+", default=VARIANTS, help="default: all")
    arguments = parser.parse_args()
    if not 1 <= arguments.writers <= arguments.members:
        parser.error("--writers must be from 1 to the number of members")
    directory = (arguments.bin or programs.build(["flood"])).resolve()
    if not arguments.bin and "zenoh" in arguments.variants:
        build_zenoh(directory)
    for size in DELIVERIES:
        # The variants alternate, so that a change in the machine's speed affects all of them.
        load = (arguments.members, arguments.writers, size)
        rounds = [{it: measure(directory, it, *load) for it in arguments.variants} for _ in range(3)]
        medians = {
            name: {it: round(statistics.median(runs[it][column] for runs in rounds), 2) for it in arguments.variants}
            for column, name in enumerate(["cpu_us", "writer_bytes"])
        }
        print(json.dumps({"size": size, **medians}), flush=True)


if __name__ == "__main__":
    try:
        main()
    except (BenchmarkError, OSError) as error:
        sys.exit(f"error: {error}")
