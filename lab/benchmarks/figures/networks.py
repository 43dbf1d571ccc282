"""Broadcasts on real processes, which `lab/networks` measures."""

import json
import math
from pathlib import Path
from typing import Any

from .bench import ROOT, Bench
from .section import GO, IP, ROOT_USER, Section, require_program
from .text import format_number, format_table, note_missed

LIBRARIES = {"rumormill": "Rumormill", "iroh": "iroh-gossip", "gossipsub": "GossipSub"}
# The share of late packets at which `lab/networks` warns of a busy machine.
LATE_SHARE_MAX = 0.02
STEADY_PHASE = "20kB x 10/s"


def measure_phase(bench: Bench, scenario: str, phase: str = STEADY_PHASE) -> list[dict[str, Any]]:
    """Returns the result of each library, in the order of `LIBRARIES`."""
    drivers: list[str | Path] = ["--bin", bench.drivers] if bench.drivers else []
    output = bench.run(ROOT / "lab/networks/compare.py", scenario, "--save /dev/stdout", *drivers)
    results = [json.loads(line) for line in output.splitlines() if line.startswith("{")]
    by_library = {result["library"]: result for result in results if result["phase"] == phase}
    return [by_library[library] for library in LIBRARIES]


def format_delays(result: dict[str, Any]) -> str:
    delays = [result["median_ms"], result["p99_ms"]]
    cell = " / ".join("not all arrive" if math.isinf(delay) else format_number(delay) for delay in delays)
    cell = note_missed(cell, result["delivered_share"])
    return f"{cell} (busy machine)" if result["late_share"] > LATE_SHARE_MAX else cell


def measure_ordinary(bench: Bench) -> list[str]:
    clean = measure_phase(bench, "clean")
    jitter = measure_phase(bench, "jitter30")
    upload = measure_phase(bench, "upload")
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


def measure_harder(bench: Bench) -> list[str]:
    flood = measure_phase(bench, "flood3", "64B")
    lossy = measure_phase(bench, "lossy-member")
    rows = [
        ["a flood of small messages: MB/s delivered", *(format_number(it["mb_per_s"], 1) for it in flood)],
        ["a lossy member: median / p99 at the healthy members, ms", *map(format_delays, lossy)],
    ]
    return [format_table(["Case", *LIBRARIES.values()], rows)]


NEEDS = [ROOT_USER, IP, GO, require_program("cc", "gcc")]
SECTIONS = [
    Section("networks", measure_ordinary, minutes=4, builds="lab/networks", needs=NEEDS),
    Section("harder-networks", measure_harder, minutes=3, builds="lab/networks", needs=NEEDS),
]
