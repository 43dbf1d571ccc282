"""Broadcasts on real processes, which `lab/peers/networks` measures."""

import json
import math
from pathlib import Path
from typing import Any

from .bench import ROOT, Bench
from .section import GO, IP, ROOT_USER, Section, require_program
from .text import format_number, format_table, note_missed

LIBRARIES = {"rumormill": "Rumormill", "iroh": "iroh-gossip", "gossipsub": "GossipSub"}
# The share of late packets at which `lab/peers/networks` warns of a busy machine.
LATE_SHARE_MAX = 0.02
STEADY_PHASE = "20kB x 10/s"
FLOOD_PHASES = {"64B": "64 bytes", "1kB": "1 kB", "20kB": "20 kB", "1MB": "1 MB"}


def measure_scenario(bench: Bench, scenario: str) -> dict[str, list[dict[str, Any]]]:
    """Returns the results of each phase, in the order of `LIBRARIES`."""
    drivers: list[str | Path] = ["--bin", bench.drivers] if bench.drivers else []
    output = bench.run(ROOT / "lab/peers/networks/compare.py", scenario, "--save /dev/stdout", *drivers)
    results = [json.loads(line) for line in output.splitlines() if line.startswith("{")]
    by_key = {(result["phase"], result["library"]): result for result in results}
    return {phase: [by_key[phase, library] for library in LIBRARIES] for phase, _ in by_key}


def format_delays(result: dict[str, Any]) -> str:
    delays = [result["median_ms"], result["p99_ms"]]
    cell = " / ".join("not all arrive" if math.isinf(delay) else format_number(delay) for delay in delays)
    cell = note_missed(cell, result["delivered_share"])
    return f"{cell} (busy machine)" if result["late_share"] > LATE_SHARE_MAX else cell


def measure_ordinary(bench: Bench) -> list[str]:
    clean, jitter, upload = (measure_scenario(bench, name)[STEADY_PHASE] for name in ("clean", "jitter30", "upload"))
    delays = [
        ["no disturbance", *map(format_delays, clean)],
        ["up to 30 ms of jitter", *map(format_delays, jitter)],
        ["a TCP upload shares the writer's link", *map(format_delays, upload)],
    ]
    traffic = [
        ["bytes sent per byte delivered, without disturbance", *(format_number(it["wire_ratio"], 2) for it in clean)],
        ["share of the link that the upload keeps", *(format_number(it["tcp_share"] * 100, 0, "%") for it in upload)],
    ]
    names = LIBRARIES.values()
    return [format_table(["Network", *names], delays), format_table(["Traffic", *names], traffic)]


def format_median(result: dict[str, Any]) -> str:
    median = "not all arrive" if math.isinf(result["median_ms"]) else format_number(result["median_ms"])
    return note_missed(median, result["delivered_share"])


def format_throughput(result: dict[str, Any], digits: int = 1) -> str:
    return note_missed(format_number(result["mb_per_s"], digits), result["delivered_share"])


def measure_harder(bench: Bench) -> list[str]:
    flood = measure_scenario(bench, "flood8")
    lossy = measure_scenario(bench, "lossy-member")[STEADY_PHASE]
    rows = [
        [f"a flood of messages of {size}: MB/s delivered", *map(format_throughput, flood[phase])]
        for phase, size in FLOOD_PHASES.items()
    ]
    rows.append(["a lossy member: median / p99 at the healthy members, ms", *map(format_delays, lossy)])
    return [format_table(["Case", *LIBRARIES.values()], rows)]


def measure_lines(bench: Bench) -> list[str]:
    small = measure_scenario(bench, "line-small")["20kB 50%"]
    large = measure_scenario(bench, "line-1MB")["1MB"]
    flood = measure_scenario(bench, "line-load")["20kB flood"]
    rows = [
        ["4 and 4 members, at half of 4 Mbit/s: median / p99, ms", *map(format_delays, small)],
        ["12 and 12 members, one message of 1 MB at 2 Mbit/s: ms", *map(format_median, large)],
        ["8 and 8 members, a flood at 4 Mbit/s: MB/s delivered", *(format_throughput(it, 2) for it in flood)],
    ]
    return [format_table(["Case", *LIBRARIES.values()], rows)]


def format_mixed(result: dict[str, Any]) -> list[str]:
    delays = [
        " / ".join("not all arrive" if math.isinf(delay) else format_number(delay) for delay in result[kind])
        for kind in ("write_ms", "request_ms")
    ]
    missing = f" ({result['bulk_missing']} missing)" if result["bulk_missing"] else ""
    return [f"{result['bulk']} at {result['mbit']:g} Mbit/s", *delays, format_number(result["bulk_mbit"], 1) + missing]


def measure_mixed(bench: Bench) -> list[str]:
    drivers: list[str | Path] = ["--bin", bench.drivers] if bench.drivers else []
    output = bench.run(ROOT / "lab/peers/networks/mixed.py", *drivers)
    rows = [format_mixed(json.loads(line)) for line in output.splitlines() if line.startswith("{")]
    return [format_table(["Bulk data", "Write: median / p99, ms", "Request: median / p99, ms", "Bulk: Mbit/s"], rows)]


def measure_flood(bench: Bench) -> list[str]:
    drivers: list[str | Path] = ["--bin", bench.drivers] if bench.drivers else []
    rows = []
    for members, writers, variants in [(8, 1, "mio tokio key jumbo"), (3, 1, "mio"), (8, 4, "mio")]:
        load = f"--members {members} --writers {writers} --variants zenoh {variants}"
        output = bench.run(ROOT / "lab/peers/networks/flood.py", load, *drivers)
        sizes = [json.loads(line) for line in output.splitlines() if line.startswith("{")]
        for variant in ["zenoh", *variants.split()]:
            times = [
                f"{it['cpu_us'][variant]:.1f} ({it['cpu_us'][variant] / it['cpu_us']['zenoh']:.1f})" for it in sizes
            ]
            sent = " / ".join(f"{it['writer_bytes'][variant]:.1f}" for it in sizes)
            rows.append([f"{members}, {writers}", FLOOD_VARIANTS.get(variant, variant), *times, sent])
    return [format_table(["Members, writers", "Library", "64 bytes", "1 kB", "20 kB", "A writer's bytes"], rows)]


FLOOD_VARIANTS = {"zenoh": "Zenoh 1.7", "key": "mio with a key", "jumbo": "mio with jumbo frames"}
NEEDS = [ROOT_USER, IP, GO, require_program("cc", "gcc")]
SECTIONS = [
    Section("networks", measure_ordinary, minutes=4, builds="lab/peers/networks", needs=NEEDS),
    Section("shared-lines", measure_lines, minutes=10, builds="lab/peers/networks", needs=NEEDS),
    Section("mixed-traffic", measure_mixed, minutes=2, builds="lab/peers/networks", needs=NEEDS),
    Section("zenoh", measure_flood, minutes=5, builds="lab/peers/networks", needs=NEEDS),
    Section("harder-networks", measure_harder, minutes=4, builds="lab/peers/networks", needs=NEEDS),
]
