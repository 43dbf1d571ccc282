"""Reads the output of benchmarks, and formats figures and tables as the page shows them."""

import re
from collections.abc import Iterable, Sequence

from .bench import BenchmarkError

# The figure does not apply, as when a library lacks the feature.
NO_FIGURE = "\N{EN DASH}"


def find(pattern: str, output: str) -> tuple[str, ...]:
    """Returns the groups of the first match. `^` and `$` match at each line."""
    found = re.search(pattern, output, re.MULTILINE)
    if not found:
        raise BenchmarkError(f"the output has no line like {pattern!r}:\n{output}")
    return found.groups()


def read_rows(output: str) -> list[list[str]]:
    """Returns the cells of the one Markdown table in the output, without its header."""
    lines = [line for line in output.splitlines() if line.startswith("| ")]
    if len(lines) < 2:
        raise BenchmarkError(f"the output has no table:\n{output}")
    return [[cell.strip() for cell in line.strip("|").split("|")] for line in lines[1:]]


def format_table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    def format_row(cells: Sequence[str]) -> str:
        assert len(cells) == len(header), f"{cells} does not fit {header}"
        return "|" + "".join(f" {cell} |" if cell else " |" for cell in cells)

    return "\n".join([format_row(header), "|" + "---|" * len(header), *map(format_row, rows)])


def format_number(value: float | None, decimals: int = 0, unit: str = "") -> str:
    """Formats a figure. Reports have `null` for the time of something that never happened."""
    if value is None:
        return "never"
    digits = f"{value:,.{decimals}f}".replace(",", " " if value >= 10_000 else "")
    return f"{digits} {unit}".rstrip()


def format_rate(per_second: float) -> str:
    """Keeps three significant digits, because the others differ from run to run."""
    return format_number(float(f"{per_second:.3g}"))


def format_seconds(milliseconds: float | None) -> str:
    return format_number(None if milliseconds is None else milliseconds / 1000, 1, "s")


def format_interval(mean: float, interval: float, unit: str = "") -> str:
    """Formats a mean, and its confidence interval unless that rounds to zero."""
    spread = f" ± {format_number(interval)}" if round(interval) else ""
    return f"{format_number(mean)}{spread} {unit}".rstrip()


def format_ratio(median: str, rounds: str, decimals: int = 2) -> str:
    """Formats a ratio with the range of the single rounds, which are separated by spaces."""
    ratios = [float(ratio) for ratio in rounds.split()]
    return f"{float(median):.{decimals}f} ({min(ratios):.{decimals}f} to {max(ratios):.{decimals}f})"


def note_missed(cell: str, reached_share: float) -> str:
    """Adds the share of the deliveries to a figure if some are missing, so that a table cannot hide a loss."""
    # The cap keeps a single loss from being rounded away.
    return cell if reached_share >= 1 else f"{cell} ({min(reached_share * 100, 99.9):.1f} % reached)"
