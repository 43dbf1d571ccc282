#!/usr/bin/env python3
"""Runs `kv-demo compare` in virtual time for four networks of 4 to 1024 nodes, and plots time and link load.

The same build writes the same plot. The figures go to standard output as a table, and the progress to standard error.
"""

import argparse
import json
import math
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any, NamedTuple

NETWORKS = {"bus": "bus", "ring": "ring", "hypercube": "hypercube", "random-regular:3": "random, 3 links a node"}
# Runs per row and broadcasts per run, by number of nodes. Large networks get fewer, because each run costs more.
SAMPLES = {4: (30, 4), 16: (30, 4), 64: (30, 4), 256: (3, 2), 1024: (3, 1)}
# The sizes that get a confidence interval. An interval from fewer runs misses the true mean too often.
SIZES_WITH_INTERVAL = [nodes for nodes, (runs, _) in SAMPLES.items() if runs >= 30]
# Each row's words in the legend, and its classes in the style sheet.
ROWS = {
    "members-ticks": ("random members, at ticks (classic)", "red dashed"),
    "members-at-once": ("random members, at once", "red"),
    "neighbours-ticks": ("neighbours, at ticks", "blue dashed"),
    "neighbours-at-once": ("neighbours, at once", "blue"),
    "pruned": ("neighbours, at once, pruned", "green"),
}
MEASURES = {
    "time_ms": "Time until the last receipt, in ms",
    "crossings": "Link crossings per broadcast",
    "busiest_link": "Copies on the busiest link per broadcast",
}

WIDTH, HEIGHT = 885, 788
LEFT, TOP = 90, 146
PANEL_WIDTH, PANEL_HEIGHT = 165, 150
COLUMN_STEP, ROW_STEP = 198, 222

STYLE = """
svg { color: #1f2328 } .paper { fill: #ffffff } .dim { color: #59636e } .grid { stroke: #d8dee4 }
.red { color: #c4500a } .blue { color: #0758b8 } .green { color: #16702f }
text { font: 13px Helvetica, Arial, sans-serif } text, circle { fill: currentColor }
.bold { font-weight: bold; font-size: 14px } .middle { text-anchor: middle } .end { text-anchor: end }
.line { fill: none; stroke: currentColor; stroke-width: 1.6 } .dashed .line { stroke-width: 3; stroke-dasharray: 4 5 }
.interval { stroke: currentColor } .partial { fill: #ffffff; stroke: currentColor }
@media (prefers-color-scheme: dark) {
  svg { color: #e6edf3 } .paper, .partial { fill: #0d1117 } .dim { color: #a0aab5 } .grid { stroke: #30363d }
  .red { color: #ff9b57 } .blue { color: #6cb6ff } .green { color: #5fd075 }
}
"""

# The figures of a row as `comparison.json` has them, by network, number of nodes and row.
Results = dict[tuple[str, int, str], dict[str, Any]]


def measure(program: Path, folder: Path, network: str, nodes: int) -> Results:
    """Runs one comparison, unless `folder` has its result already."""
    out = folder / f"{network.replace(':', '-')}-{nodes}"
    if not (out / "comparison.json").exists():
        print(f"{network} of {nodes} nodes", file=sys.stderr, flush=True)
        repeats, broadcasts = SAMPLES[nodes]
        command = [str(program), "compare", "--runtime", "sim", "--topology", network, "--nodes", str(nodes)]
        command += ["--rows", ",".join(ROWS), "--repeat", str(repeats), "--broadcasts", str(broadcasts)]
        done = subprocess.run([*command, "--seed", "1", "--out", str(out)], capture_output=True, text=True, check=False)
        if done.returncode:
            sys.exit(done.stderr)
    rows = json.loads((out / "comparison.json").read_text())["rows"]
    return {(network, nodes, row["row"]): row for row in rows}


class Panel(NamedTuple):
    """One network's plot of one measure. Both axes are logarithmic."""

    left: int
    top: int
    # Powers of ten from the bottom to the top.
    decades: range

    def x(self, nodes: int) -> float:
        return self.left + PANEL_WIDTH * math.log(nodes / min(SAMPLES), max(SAMPLES) / min(SAMPLES))

    def y(self, value: float) -> float:
        """Returns the height of a value. An interval that reaches beyond the axis ends at its border."""
        low, high = self.decades[0], self.decades[-1]
        power = min(math.log10(max(value, 10.0**low)), high)
        return self.top + PANEL_HEIGHT * (high - power) / (high - low)


def text(x: float, y: float, words: object, classes: str = "") -> str:
    return f'<text class="{classes}" x="{x:.0f}" y="{y:.0f}">{words}</text>'


def draw_axes(panel: Panel) -> list[str]:
    svg = []
    for nodes in SAMPLES:
        svg.append(f'<path class="grid" d="M{panel.x(nodes):.0f} {panel.top}v{PANEL_HEIGHT}"/>')
        svg.append(text(panel.x(nodes), panel.top + PANEL_HEIGHT + 16, nodes, "dim middle"))
    for power in panel.decades:
        y = panel.y(10.0**power)
        svg.append(f'<path class="grid" d="M{panel.left} {y:.0f}h{PANEL_WIDTH}"/>')
        if panel.left == LEFT:
            svg.append(text(LEFT - 6, y + 4, f"{10**power:,}".replace(",", " "), "dim end"))
    return svg


def draw_curve(panel: Panel, measure: str, points: dict[int, dict[str, Any]]) -> list[str]:
    svg, corners = [], []
    for nodes, figures in points.items():
        mean, ci95 = figures[measure]["mean"], figures[measure]["ci95"]
        x, y = panel.x(nodes), panel.y(mean)
        corners.append(f"{x:.1f},{y:.1f}")
        if nodes in SIZES_WITH_INTERVAL:
            low, high = panel.y(mean - ci95), panel.y(mean + ci95)
            svg.append(f'<path class="interval" d="M{x:.1f} {low:.1f}V{high:.1f}"/>')
        look = 'class="partial" r="3.5"' if figures["reached_percent"]["mean"] < 100 else 'r="2.5"'
        svg.append(f'<circle {look} cx="{x:.1f}" cy="{y:.1f}"/>')
    return [f'<polyline class="line" points="{" ".join(corners)}"/>', *svg]


def draw_legend() -> list[str]:
    svg = []
    for index, (words, classes) in enumerate(ROWS.values()):
        x, y = LEFT + 280 * (index // 2), 22 + 20 * (index % 2)
        svg.append(f'<g class="{classes}"><path class="line" d="M{x} {y - 4}h31"/>{text(x + 38, y, words)}</g>')
    note = f"Both axes are logarithmic. Upright lines are 95 % intervals, up to {max(SIZES_WITH_INTERVAL)} nodes. "
    note += "A hollow point missed some nodes."
    overlap = "Where pruning does not change the time, its green curve covers the blue one."
    return [*svg, text(LEFT, 66, note, "dim"), text(LEFT, 84, overlap, "dim")]


def draw(results: Results) -> str:
    svg = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{HEIGHT}" '
        f'viewBox="0 0 {WIDTH} {HEIGHT}" role="img">',
        "<title>Time and link load of a broadcast against the number of nodes</title>",
        f"<style>{STYLE}</style>",
        f'<rect class="paper" width="{WIDTH}" height="{HEIGHT}"/>',
        *draw_legend(),
    ]
    for line, (measure, title) in enumerate(MEASURES.items()):
        top = TOP + line * ROW_STEP
        powers = [math.log10(figures[measure]["mean"]) for figures in results.values()]
        decades = range(math.floor(min(powers)), math.ceil(max(powers)) + 1)
        svg.append(text(LEFT, top - 28, title, "bold"))
        for column, (network, name) in enumerate(NETWORKS.items()):
            panel = Panel(LEFT + column * COLUMN_STEP, top, decades)
            svg += [text(panel.left, top - 8, name), *draw_axes(panel)]
            for row, (_, classes) in ROWS.items():
                points = {nodes: results[network, nodes, row] for nodes in SAMPLES}
                svg += [f'<g class="{classes}">', *draw_curve(panel, measure, points), "</g>"]
    svg.append(text((LEFT + WIDTH - 30) / 2, HEIGHT - 12, "nodes", "dim middle"))
    return "\n".join([*svg, "</svg>\n"])


def print_table(results: Results) -> None:
    columns = ["reached_percent", *MEASURES]
    print("| network | nodes | row | runs | " + " | ".join(columns) + " |\n" + "|---" * (4 + len(columns)) + "|")
    for (network, nodes, row), figures in results.items():
        form = "{mean:.1f} ± {ci95:.1f}" if nodes in SIZES_WITH_INTERVAL else "{mean:.1f}"
        cells = [form.format_map(figures[column]) for column in columns]
        print("| " + " | ".join([network, str(nodes), row, str(SAMPLES[nodes][0]), *cells]) + " |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="path of kv-demo")
    parser.add_argument("plot", type=Path, help="SVG file to write")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the comparisons here, and reuse those it has")
    args = parser.parse_args()
    results: Results = {}
    with tempfile.TemporaryDirectory() as temporary:
        for nodes in SAMPLES:
            for network in NETWORKS:
                results |= measure(args.program.resolve(), args.keep or Path(temporary), network, nodes)
    args.plot.write_text(draw(results))
    print_table(results)


if __name__ == "__main__":
    main()
