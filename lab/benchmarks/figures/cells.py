"""Cells beside etcd and Redis, and the memory of servers."""

import re

from .bench import ROOT, Bench, BenchmarkError
from .nodes import PIPELINES
from .section import ETCD, GO, REDIS_BENCHMARK, REDIS_SERVER, Section, require_program
from .text import find, format_number, format_rate, format_ratio, format_table, read_rows

# The commands, and the server to which they are sent.
REDIS_COMMANDS = [("SET", "leader"), ("LPUSH", "leader"), ("INCR", "leader"), ("GET", "leader"), ("GET", "follower")]
# The title of a row, and its name in the output of redis_memory.py.
MEMORY_KEYS = {
    "GEO set of 10 members": "GEO set of 10",
    "GEO set of 100 members": "GEO set of 100",
    "GEO set of 1000 members": "GEO set of 1000",
    "HyperLogLog of 10 elements": "HyperLogLog of 10",
    "dense HyperLogLog": "HyperLogLog, dense",
}


def measure_etcd(bench: Bench) -> list[str]:
    output = bench.run(ROOT / "server/cell/benches/etcd.sh", bench.locate("kv-demo"), "5 3")
    rows = []
    # The script sorts its rows by name, but the page begins with the writes.
    for operation, system, rate, median, p99, failed in sorted(read_rows(output), key=lambda row: row[0] != "put"):
        if int(failed):
            raise BenchmarkError(f"{failed} requests to {system} failed, so the figures are not comparable")
        ratio = ""
        if system == "cell":
            overall, rounds = find(rf"^{operation}: ([\d.]+) x etcd; in each turn: (.+)", output)
            ratio = format_ratio(overall, rounds, decimals=1)
        latencies = [format_number(float(median), 1, "ms"), format_number(float(p99), 0, "ms")]
        rows.append([operation, system, format_rate(float(rate)), *latencies, ratio])
    header = ["Operation", "System", "Requests per second", "Median latency", "p99", "Ratio to etcd (range)"]
    return [format_table(header, rows)]


def measure_redis(bench: Bench) -> list[str]:
    # The script exits with code 1 if it misses a bar of its own, and the page must show such figures too.
    script = ROOT / "kv-demo/benches/redis_cell.py"
    output = bench.run(script, bench.locate("kv-demo"), "--turns 5 --seconds 1", exit_codes=(0, 1))
    figures = r" +\d+ +\d+ +([\d.]+) +([\d.]+) / ([\d.]+), ([\d.]+) +(.+)"
    rows = []
    for command, role in REDIS_COMMANDS:
        ratio, *_, rounds = find(f"^{command} {role}{figures}", output)
        piped_ratio, asked, others, redis, piped_rounds = find(f"^{command} {role} -P 16{figures}", output)
        rows.append(
            [
                f"`{command}` at {'the' if role == 'leader' else 'a'} {role}",
                format_ratio(ratio, rounds),
                format_ratio(piped_ratio, piped_rounds),
                format_number(float(asked) + float(others), 1, "µs"),
                f"{redis} µs",
            ]
        )
    return [
        format_table(["Command", *PIPELINES, "Processor time of all three servers", "Processor time of Redis"], rows)
    ]


def measure_full_cell(bench: Bench) -> list[str]:
    output = bench.run(ROOT / "tests/large_cell.py", bench.locate("kv-demo"))
    running = max(map(float, re.findall(r"while it was filled: ([\d.]+) bytes", output)))
    (restarting,) = find(r"to start again: ([\d.]+) bytes", output)
    rows = [
        ["slowest write of the single byte", *find(r"the slowest small write: ([\d.]+ s)", output)],
        ["memory of a running server", f"{running:.2f} times the stored data"],
        ["peak memory of a server while it restarts", f"{restarting} times the stored data"],
    ]
    return [format_table(["Measure", "Result"], rows)]


def measure_redis_memory(bench: Bench) -> list[str]:
    output = bench.run(ROOT / "kv-demo/benches/redis_memory.py", bench.locate("kv-demo"))
    figures = r" +([\d.]+) \((\S+)\)"
    rows = [[title, *find(f"^{name}{figures}{figures}", output)] for title, name in MEMORY_KEYS.items()]
    columns = [f"{kind}, {way}" for kind in ("Cell", "Node") for way in ("`MEMORY USAGE`", "resident memory")]
    return [format_table(["Key", *columns], rows)]


ETCD_NEEDS = [GO, ETCD, require_program("curl", "curl")]
SECTIONS = [
    Section("etcd", measure_etcd, minutes=2, needs=ETCD_NEEDS),
    Section("cell-redis", measure_redis, minutes=3, needs=[REDIS_SERVER, REDIS_BENCHMARK]),
    Section("full-cell", measure_full_cell, minutes=3),
    Section("redis-memory", measure_redis_memory, minutes=6, needs=[REDIS_SERVER]),
]
