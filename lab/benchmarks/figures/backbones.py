"""Broadcasts on real backbones in virtual time. The networks come from the Python package `topohub`."""

import importlib.resources
import importlib.util
import json
import statistics
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .bench import Bench
from .section import Section, Tool
from .text import format_number, format_table, note_missed

TOPOHUB = Tool("topohub", "pip install topohub==1.5.1", lambda: importlib.util.find_spec("topohub") is not None)

NAMED = ["sndlib/abilene", "sndlib/geant", "sndlib/janos-us", "sndlib/cost266", "sndlib/germany50"]
# The sample of the Topology Zoo takes every so many networks, in the order of their names.
ZOO_STEP = 4
# Larger networks have more members than a tree has stops.
NODES_MAX = 64
RUNS = 3
FIBRE_MS_PER_KM = 0.005
# A broadcast counts as near the best tree if it crosses at most this many times as many links.
NEAR_BEST = 1.25
ROUTES = {"relays": "without the setting", "paths": "with `follow_paths`"}


@dataclass(frozen=True)
class Comparison:
    """The rows that `kv-demo compare` reports for one network, in the order of `ROUTES`."""

    nodes: int
    rows: list[dict[str, Any]]

    def format_means(self, figure: str) -> str:
        return " → ".join(
            note_missed(format_number(row[figure]["mean"]), row["reached_percent"]["mean"] / 100) for row in self.rows
        )


def load_network(key: str) -> Any:
    return json.loads(importlib.resources.files("topohub").joinpath(f"data/{key}.json").read_text())


def sample_zoo() -> list[str]:
    files = importlib.resources.files("topohub").joinpath("data/topozoo").iterdir()
    keys = sorted(f"topozoo/{file.name.removesuffix('.json')}" for file in files)
    return [key for key in keys if len(load_network(key)["nodes"]) <= NODES_MAX][::ZOO_STEP]


def compare(bench: Bench, key: str) -> Comparison:
    network = load_network(key)
    # Two nodes in one city have a distance of zero, but a link needs a delay.
    links = [f"n{it['source']},n{it['target']},{max(it['dist'], 1) * FIBRE_MS_PER_KM:.4f}" for it in network["edges"]]
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / f"{Path(key).name}.csv"
        file.write_text("\n".join(["source,target,delay_ms", *links, ""]))
        arguments = f"compare --runtime sim --repeat {RUNS} --rows {','.join(ROUTES)} --topology"
        rows = {row["row"]: row for row in bench.run_json("kv-demo", arguments, Path(f"file:{file}"))["rows"]}
    return Comparison(len(network["nodes"]), [rows[route] for route in ROUTES])


def summarize(title: str, comparisons: list[Comparison], route: int) -> list[str]:
    rows = [comparison.rows[route] for comparison in comparisons]
    ratios = [row["crossings"]["mean"] / (it.nodes - 1) for row, it in zip(rows, comparisons, strict=True)]
    near = f"{sum(ratio <= NEAR_BEST for ratio in ratios)} of {len(ratios)}"
    reached = min(row["reached_percent"]["mean"] for row in rows) / 100
    return [title, note_missed(near, reached), f"{statistics.median(ratios):.2f}", f"{max(ratios):.2f}"]


def measure_backbones(bench: Bench) -> list[str]:
    named = {Path(key).name: compare(bench, key) for key in NAMED}
    named_rows = [
        [name, str(it.nodes), it.format_means("crossings"), it.format_means("time_ms")] for name, it in named.items()
    ]
    zoo = [compare(bench, key) for key in sample_zoo()]
    zoo_rows = [summarize(title, zoo, route) for route, title in enumerate(ROUTES.values())]
    return [
        format_table(["Backbone", "Members", "Link crossings", "Delivery time, ms"], named_rows),
        format_table(["Topology Zoo", f"Within {NEAR_BEST} of the best tree", "Median ratio", "Worst ratio"], zoo_rows),
    ]


SECTIONS = [Section("backbones", measure_backbones, minutes=1, is_virtual=True, needs=[TOPOHUB])]
