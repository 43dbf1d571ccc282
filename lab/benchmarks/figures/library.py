"""The costs of the core, and of requests, elections and multicast."""

import shutil
from typing import Any

from .bench import ROOT, Bench
from .section import GO, RUST_SOURCE, Section, require_program
from .text import find, format_number, format_rate, format_seconds, format_table, read_rows

PACKET_TASKS = {
    "ping → ack": "answer a ping",
    "ping → ack, encrypted": "answer an encrypted ping",
    "20 known updates": "process 20 known updates",
    "20 known updates, encrypted": "process 20 known updates, encrypted",
}
HEAP_SETTINGS = {
    "lan": "`Config::memberlist` (mode `classic`)",
    "lan, small limits": "`Config::memberlist` with small limits",
    "quick": "`Config::quick` (mode `matching`)",
    "quick, small limits": "`Config::quick` with small limits",
}
# A member that delivers a smaller percentage of the broadcasts counts as overloaded.
DELIVERED_PERCENT_MIN = 99


def measure_packets(bench: Bench) -> list[str]:
    # The program exits with code 1 if it misses a bar of its own, and the page must show such figures too.
    output = bench.run("cargo run --release --locked", directory=ROOT / "lab/peers/packets", exit_codes=(0, 1))
    rows = [
        [PACKET_TASKS[task], format_number(int(members)), ours, foca, memberlist]
        for task, members, ours, foca, _, memberlist, *_ in read_rows(output)
    ]
    heap = [find(rf"^{name}[\d. ]*: ([\d.]+) B$", output)[0] for name in ("Rumormill", "foca", "Go memberlist")]
    libraries = ["Rumormill", "foca", "memberlist"]
    return [
        format_table(["Task", "Members", *libraries], rows),
        format_table(["Memory", *libraries], [["bytes of heap per member", *heap]]),
    ]


def format_heap(cell: str) -> str:
    kilobytes, percent = find(r"^(\d+) kB(?:, (\d+) % delivered)?$", cell)
    is_overloaded = percent and int(percent) < DELIVERED_PERCENT_MIN
    return format_number(int(kilobytes), 0, f"kB (only {percent} % delivered)" if is_overloaded else "kB")


def measure_footprint(bench: Bench) -> list[str]:
    output = bench.run(ROOT / "lab/footprint/measure.sh")
    flash = [
        [title, format_number(int(find(rf"^{name}: (\d+) bytes of flash", output)[0]) / 1000, 0, "kB")]
        for name, title in (("rumormill", "Rumormill"), ("foca", "foca"))
    ]
    heap = [[HEAP_SETTINGS[name], *map(format_heap, cells)] for name, *cells in read_rows(output)]
    loads = ["Idle", "10 broadcasts of 100 bytes per second", "100 broadcasts of 1000 bytes per second"]
    return [format_table(["Library", "Flash on a Cortex-M4F"], flash), format_table(["Settings", *loads], heap)]


def measure_requests(bench: Bench) -> list[str]:
    output = bench.run("cargo bench --locked -p rumormill-tokio --bench requests", directory=ROOT)
    rows = [
        [callers, threads, format_rate(float(echoes)), format_rate(float(requests)), ratio]
        for callers, threads, echoes, requests, ratio, _on_mio in read_rows(output)
    ]
    return [format_table(["Callers", "Threads", "TCP echoes per second", "Requests per second", "Ratio (range)"], rows)]


def measure_deploys(bench: Bench) -> list[str]:
    output = bench.run("cargo bench --locked -p rumormill-tokio --bench deploys", directory=ROOT)
    return [format_table(["Members", "Step", "MB beyond idle", "Connections", "Seconds"], read_rows(output))]


def measure_elections(bench: Bench) -> list[str]:
    folder = bench.folder / "election"
    results = bench.run_json("kv-demo", "experiment election --out", folder)["rows"]
    shutil.copy(folder / "election.svg", bench.plot)
    times = {
        "after_death_ms": "Median failover after a crash",
        "after_death_max_ms": "Maximum failover after a crash",
        "after_cut_ms": "Median failover after a partition",
        "none_ms": "Time per run without a leader",
        "two_ms": "Time per run with two leaders",
    }
    rows = [
        [
            f"`{result['algorithm']}`",
            format_number(result["calm_per_s"]),
            format_number(result["messages"]),
            # A plain 0 tells "never" from a time that only rounds to 0.0 s.
            *("0" if result[field] == 0 else format_seconds(result[field]) for field in times),
        ]
        for result in results
    ]
    header = ["Algorithm", "Messages per second without faults", "Messages per run", *times.values()]
    return [format_table(header, rows)]


def measure_multicast(bench: Bench) -> list[str]:
    results = bench.run_json("kv-demo", "experiment multicast --members 4,16,64")["rows"]

    def select_extremes(order: str) -> list[dict[str, Any]]:
        """Returns the results of the smallest and the largest group. Not every order runs at every size."""
        of_order = [result for result in results if result["order"] == order]
        sizes = [result["members"] for result in of_order]
        return [result for result in of_order if result["members"] in (min(sizes), max(sizes))]

    rows = [
        [
            f"`{order}`",
            str(result["members"]),
            f"{result['loss_percent']:g} %",
            format_number(result["median_ms"]),
            format_number(result["p99_ms"]),
            format_number(result["bytes"]),
            format_number(result["datagrams"], 1),
        ]
        for order in ("causal", "total", "total-stamps")
        for result in sorted(select_extremes(order), key=lambda result: (result["members"], result["loss_percent"]))
    ]
    header = ["Order", "Members", "Packet loss", "Median latency, ms", "p99, ms", "Bytes", "Datagrams"]
    return [format_table(header, rows)]


SECTIONS = [
    Section("packets", measure_packets, minutes=1, builds="lab/peers/packets", needs=[GO]),
    Section(
        "footprint",
        measure_footprint,
        minutes=2,
        is_virtual=True,
        builds="lab/footprint",
        needs=[RUST_SOURCE, require_program("size", "binutils")],
    ),
    Section("requests", measure_requests, minutes=1, builds="a Cargo benchmark"),
    Section("deploys", measure_deploys, minutes=10, is_virtual=True, builds="a Cargo benchmark"),
    Section("elections", measure_elections, minutes=1, is_virtual=True, plot="docs/elections.svg"),
    Section("multicast", measure_multicast, minutes=3, is_virtual=True),
]
