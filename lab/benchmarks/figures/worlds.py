"""Broadcasts among distant sites in virtual time, which `lab/peers/worlds` and `sim paths` measure."""

import json
from typing import Any

from .bench import ROOT, Bench
from .section import Section
from .text import format_number, format_table, note_missed

PROTOCOLS = {"matching": "`matching`", "iroh-gossip": "iroh-gossip"}
NARROW_LINKS = "--nodes 30 --uplink 2 --downlink 2 --size 1000 --warm 0 --seconds 10"
OVER_DIRECT = ["Median / direct", "p99 / direct"]


def run_worlds(bench: Bench, arguments: str) -> str:
    return bench.run("cargo run --release --locked --", arguments, directory=ROOT / "lab/peers/worlds")


def measure_protocols(bench: Bench, arguments: str) -> dict[str, dict[str, Any]]:
    rows = json.loads(run_worlds(bench, f"{arguments} --format json"))["rows"]
    return {row["name"]: row for row in rows}


def format_over_direct(row: dict[str, Any]) -> list[str]:
    median = note_missed(format_number(row["t_full_p50_over_floor"], 2), row["reliability"])
    return [median, format_number(row["t_full_p99_over_floor"], 2)]


def measure_continents(bench: Bench) -> list[str]:
    one_writer = measure_protocols(bench, "--only matching,iroh-gossip --origin first")
    all_writers = measure_protocols(bench, "--only matching,iroh-gossip")
    rows = [
        [
            writers,
            PROTOCOLS[name],
            format_number(results[name]["rmr"], 3),
            format_number(results[name]["t_full_p50"]),
            format_number(results[name]["t_full_p99"]),
            *format_over_direct(results[name]),
            format_number(results[name]["copies_between_regions"]),
        ]
        for writers, results in (("one member", one_writer), ("all in turn", all_writers))
        for name in PROTOCOLS
    ]
    header = ["Writers", "Protocol", "RMR", "Median delivery time, ms", "p99, ms", *OVER_DIRECT]
    traffic = [
        [title, *(format_number(results[name]["all_bytes"]) for results in (one_writer, all_writers))]
        for name, title in PROTOCOLS.items()
    ]
    return [
        format_table([*header, "Copies between regions"], rows),
        format_table(["Bytes that a member sends per message", "One member writes", "All write in turn"], traffic),
    ]


def measure_many_regions(bench: Bench) -> list[str]:
    arguments = "--only matching --nodes 400 --messages 400 --warm 0 --delay many-regions.csv --seed 11"
    row = measure_protocols(bench, arguments)["matching"]
    cells = [*format_over_direct(row), format_number(row["busiest_over_mean"])]
    return [format_table([*OVER_DIRECT, "Traffic of the busiest member / average"], [cells])]


def measure_narrow_links(bench: Bench) -> list[str]:
    bench.plot.write_text(run_worlds(bench, f"{NARROW_LINKS} --load 0.003,0.01,0.03,0.1,0.3,0.5,0.7,0.9 --format svg"))
    results = measure_protocols(bench, f"{NARROW_LINKS} --load 0.3 --only matching,iroh-gossip")
    rows = []
    for name, title in PROTOCOLS.items():
        median_ms = results[name]["t_full_p50"]
        median = format_number(None if median_ms is None else median_ms / 1000, 2, "s")
        rows.append([title, note_missed(median, results[name]["reliability"])])
    return [format_table(["Protocol", "Median delivery time at a load of 0.3"], rows)]


def measure_paths(bench: Bench) -> list[str]:
    return [bench.run(bench.locate("sim"), "paths").strip()]


SECTIONS = [
    Section("continents", measure_continents, minutes=2, is_virtual=True, builds="lab/peers/worlds"),
    Section("many-regions", measure_many_regions, minutes=1, is_virtual=True, builds="lab/peers/worlds"),
    Section(
        "narrow-links",
        measure_narrow_links,
        minutes=2,
        is_virtual=True,
        builds="lab/peers/worlds",
        plot="docs/drawings/load.svg",
    ),
    Section("paths", measure_paths, minutes=2, is_virtual=True),
]
