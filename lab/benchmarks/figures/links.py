"""Broadcasts along configured links in virtual time, which `kv-demo compare` and `kv-demo experiment` measure."""

import statistics
from typing import Any

from .bench import ROOT, Bench
from .section import Section
from .text import NO_FIGURE, format_interval, format_number, format_table, note_missed, read_rows

# A confidence interval from fewer runs misses the true mean too often.
RUNS = 30
NETWORKS = {"bus": "bus", "ring": "ring", "hypercube": "hypercube", "random-regular:3": "random network"}
TIME_COLUMNS = {
    "members-ticks": "Random members, at ticks",
    "neighbours-ticks": "Neighbours, at ticks",
    "members-at-once": "Random members, at once",
    "neighbours-at-once": "Neighbours, at once",
}
LOAD_COLUMNS = {
    "members-ticks": "Random members, at ticks",
    "neighbours-ticks": "Neighbours, at ticks",
    "pruned": "Neighbours, at once, with pruning",
}


def read_interval(cell: str) -> tuple[float, float]:
    """Returns a mean and its confidence interval, which is 0 if the mean has too few runs for an interval."""
    mean, _, interval = cell.partition("±")
    return float(mean), float(interval or 0)


def measure_matching(bench: Bench) -> list[str]:
    output = bench.run(ROOT / "kv-demo/benches/compare_sizes.py", bench.locate("kv-demo"), bench.plot)
    times = {}
    loads = {}
    runs = {}
    for network, nodes, method, count, *cells in read_rows(output):
        runs[nodes] = count
        reached, time, crossings, busiest = map(read_interval, cells)
        times[network, nodes, method] = note_missed(format_interval(time[0], time[1]), reached[0] / 100)
        loads[network, nodes, method] = f"{format_interval(crossings[0], crossings[1])} ({format_number(busiest[0])})"
    tables = []
    for columns, figures in ((TIME_COLUMNS, times), (LOAD_COLUMNS, loads)):
        rows = [
            [f"{title} of {nodes}", runs[nodes], *(figures[network, nodes, method] for method in columns)]
            for network, title in NETWORKS.items()
            for nodes in ("64", "1024")
        ]
        tables.append(format_table(["Network", "Runs", *columns.values()], rows))
    return tables


def compare(bench: Bench, arguments: str, methods: str) -> list[dict[str, Any]]:
    """Returns the figures of the methods, which are separated by commas, in the given order."""
    rows = bench.run_json("kv-demo", f"compare --runtime sim --repeat {RUNS} {arguments} --rows {methods}")["rows"]
    by_method = {row["row"]: row for row in rows}
    return [by_method[method] for method in methods.split(",")]


def format_time(row: dict[str, Any]) -> str:
    time = format_interval(row["time_ms"]["mean"], row["time_ms"]["ci95"], "ms")
    return note_missed(time, row["reached_percent"]["mean"] / 100)


def format_reached(row: dict[str, Any]) -> str:
    return format_interval(row["reached_percent"]["mean"], row["reached_percent"]["ci95"], "%")


def measure_matching_losses(bench: Bench) -> list[str]:
    rows = []
    for topology in ("ring", "bus"):
        results = compare(bench, f"--topology {topology} --nodes 64 --link-delay 0", "members-ticks,neighbours-ticks")
        rows.append([f"{topology} of 64 without delays, at ticks", "delivery time", *map(format_time, results)])
    at_once = "members-at-once,neighbours-at-once"
    *crash, repaired = compare(bench, "--topology bus --fail-node 8", f"{at_once},repaired")
    cut = compare(bench, "--topology bus --fail-link 8,9", at_once)
    *detour, pruned = compare(bench, "--fail-link 1,2", f"{at_once},pruned")
    rows += [
        ["bus of 16 whose eighth member has crashed, at once", "live members reached", *map(format_reached, crash)],
        ["the same with ring links and repair", "delivery time", NO_FIGURE, format_time(repaired)],
        ["bus of 16 whose middle link has failed, at once", "members reached", *map(format_reached, cut)],
        ["hypercube of 16 with a failed link, at once", "delivery time", *map(format_time, detour)],
        ["the same with pruning", "delivery time", NO_FIGURE, format_time(pruned)],
    ]
    return [format_table(["Case", f"Mean of {RUNS} runs", "Random members", "Neighbours"], rows)]


def format_median_time(runs: list[dict[str, Any]]) -> str:
    times = [run["t_full_ms"] for run in runs if run["t_full_ms"] is not None]
    median = format_number(statistics.median(times) if times else None)
    return note_missed(median, statistics.mean(run["reliability"] for run in runs))


def format_slowest_time(runs: list[dict[str, Any]]) -> str:
    times = [run["t_full_ms"] for run in runs]
    return "not all arrive" if None in times else format_number(max(times))


def measure_deaths(bench: Bench) -> list[str]:
    experiment = "experiment --runtime sim --modes matching --nodes 512 --delay uniform:10 --warm 20 --keep figures"
    rows = []
    for topology, title in (("bus", "bus"), ("random-regular", "random, five links per member")):
        for percent in (5, 50):
            arguments = f"{experiment} --messages 4 --rate 1 --repeat 5 --topology {topology} --kill {percent}%"
            runs = bench.run_json("kv-demo", arguments)["runs"]
            first = [run for run in runs if run["message"] == 0]
            later = [run for run in runs if run["message"] == 3]
            redundancy = format_number(statistics.median(run["rmr"] for run in first), 2)
            times = [format_median_time(first), format_median_time(later), format_slowest_time(runs)]
            rows.append([title, f"{percent} %", *times, redundancy])
    times = ["First message, ms", "Later message, ms", "Slowest message, ms"]
    return [format_table(["Topology", "Dead members", *times, "RMR of the first message"], rows)]


def measure_switches(bench: Bench) -> list[str]:
    output = bench.run(ROOT / "kv-demo/benches/ablation.sh", bench.locate("kv-demo"), "random-regular")
    rows = []
    for title, *cells in read_rows(output):
        # Each of the three conditions has three cells: the share reached, the time and the RMR.
        shares = [float(cell.removesuffix("%")) / 100 for cell in cells[0::3]]
        calm, lossy, dead = map(note_missed, cells[1::3], shares, strict=True)
        rows.append([title, calm, cells[2], lossy, dead])
    faults = ["Delivery time with 5 % of datagrams lost, ms", "Delivery time with 10 % of members dead, ms"]
    return [format_table(["Configuration", "Delivery time, ms", "RMR", *faults], rows)]


SECTIONS = [
    Section("matching", measure_matching, minutes=5, is_virtual=True, plot="docs/drawings/sizes.svg"),
    Section("matching-loses", measure_matching_losses, minutes=2, is_virtual=True),
    Section("deaths", measure_deaths, minutes=3, is_virtual=True),
    Section("switches", measure_switches, minutes=2, is_virtual=True),
]
