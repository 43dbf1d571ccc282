"""The store and the service catalog of nodes."""

import os
from pathlib import Path

from .bench import ROOT, Bench
from .section import ETCD, GO, IP, REDIS_BENCHMARK, REDIS_SERVER, ROOT_USER, Section, Tool, require_program
from .text import find, format_number, format_rate, format_ratio, format_table, read_rows

RELEASE_VARIABLE = "RUMORMILL_BESIDE"
RELEASE = Tool(
    "the last release", f"set {RELEASE_VARIABLE} to its optimised kv-demo", lambda: RELEASE_VARIABLE in os.environ
)
COMMANDS = ["ping", "set", "get", "incr", "sadd", "hset", "zadd", "mset"]
PIPELINES = ["Without pipelining", "With pipelines of 16 commands"]
# The event, its effect, and the words around its time in the output of tests/store.py.
CATALOG_EVENTS = [
    ("A node with the profile `lan` is killed.", "Its services disappear from all nodes.", "{} after a kill"),
    ("A node leaves.", "Its services disappear from all nodes.", "{} after a leave"),
    ("The network is partitioned.", "The services of each side disappear from the other side.", "know it after {}"),
    ("The partition heals.", "All nodes list all services again.", "all again after {}"),
]


def measure_memory(bench: Bench) -> list[str]:
    output = bench.run("cargo run --release --locked -p rumormill-store --example million", directory=ROOT)
    ours, overhead = find(r"^memory for a key: (\d+) bytes, (\d+) beside", output)
    (theirs,) = find(r"^Redis: (\d+) bytes", output)
    seconds, megabytes = find(r"^a newcomer has all after ([\d.]+) s and (\d+) MB", output)
    (repair,) = find(r"^100 keys that differ, 8000 bytes, cost (\d+) bytes", output)
    rows = [
        ["memory per key", f"{ours} bytes, of which {overhead} bytes are overhead"],
        ["memory per key in Redis, for comparison", f"{theirs} bytes"],
        ["copying the whole store to a new node", f"{seconds} s of processor time, and {megabytes} MB of traffic"],
        [
            "synchronising two nodes that differ in 100 keys, which take 8.0 kB with their values",
            format_number(int(repair) / 1000, 1, "kB of traffic"),
        ],
    ]
    return [format_table(["Measure", "Result"], rows)]


def measure_throughput(bench: Bench) -> list[str]:
    output = bench.run(ROOT / "kv-demo/benches/redis.sh", bench.locate("kv-demo"), "5")
    parts = output.split("\n-P 16:")
    rows = []
    for command in COMMANDS:
        title = f"`{command.upper()}`" + (" of 10 keys" if command == "mset" else "")
        lines = [find(rf"^{command} +\d+ +\d+ +([\d.]+) +(.+)", part) for part in parts]
        rows.append([title, *(format_ratio(median, rounds) for median, rounds in lines)])
    rates = [format_rate(float(find(r"^set +(\d+)", part)[0])) for part in parts]
    rows.append(["the node's `SET` commands per second", *rates])
    return [format_table(["Command", *PIPELINES], rows)]


def measure_durable_writes(bench: Bench) -> list[str]:
    output = bench.run(ROOT / "kv-demo/benches/durable_writes.py", bench.locate("kv-demo"))
    rows = []
    for clients, system, rate, *cells in read_rows(output):
        ratios = [format_ratio(median, rounds) for median, rounds in (cell.split(": ") for cell in cells)]
        rows.append([clients, system, format_rate(float(rate)), *ratios])
    header = ["Clients", "System", "Writes per second", "Ratio to Redis (range)", "Ratio to etcd (range)"]
    return [format_table(header, rows)]


def measure_tombstones(bench: Bench) -> list[str]:
    released = Path(os.environ[RELEASE_VARIABLE]).resolve()
    # The script has more scenarios than the tables have columns.
    scenarios = "control deletes expiries sessions"
    output = bench.run(ROOT / "tests/tombstone_cost.py", bench.locate("kv-demo"), scenarios, "--beside", released)
    cells: dict[str, list[str]] = {}
    for line in output.splitlines():
        if "; " in line:
            _, measure, ours, _ = line.split("; ")
            cells.setdefault(measure, []).append(format_cost(ours))
    *rows, growth = ([measure, *figures] for measure, figures in cells.items())
    return [
        format_table(["Measure", "No tombstones", "After 780 000 deletes", "After 103 000 expiries"], rows),
        format_table(["Measure", "200 sessions a second for ten minutes"], [growth]),
    ]


def format_cost(figure: str) -> str:
    return format_number(float(figure), 0 if float(figure) >= 10 else 2)


def measure_services(bench: Bench) -> list[str]:
    output = bench.run(ROOT / "tests/store.py", bench.locate("kv-demo"), "--cut 20 --only services --untimed")
    rows = [[event, effect, *find(words.format(r"([\d.]+ s)"), output)] for event, effect, words in CATALOG_EVENTS]
    return [format_table(["Event", "Effect", "Time"], rows)]


SECTIONS = [
    Section("store-memory", measure_memory, minutes=1, builds="a Cargo example", needs=[REDIS_SERVER]),
    Section("store-throughput", measure_throughput, minutes=4, needs=[REDIS_SERVER, REDIS_BENCHMARK]),
    Section("durable-writes", measure_durable_writes, minutes=3, needs=[GO, ETCD, REDIS_SERVER, REDIS_BENCHMARK]),
    Section("store-tombstones", measure_tombstones, minutes=16, needs=[ROOT_USER, IP, RELEASE]),
    Section("services", measure_services, minutes=1, needs=[ROOT_USER, IP, require_program("nft", "nftables")]),
]
