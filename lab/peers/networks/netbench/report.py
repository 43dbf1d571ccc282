"""Formats results as Markdown tables, with each figure of a peer beside its ratio to Rumormill's figure."""

import math
from dataclasses import replace

from .results import Result

# If the switch delivers a larger share of the packets late, the machine is too busy for a measurement.
LATE_SHARE_MAX = 0.02


def format_figure(value: float | None, ours: float | None, digits: int) -> str:
    if value is None:
        return ""
    if math.isinf(value):
        return "lost"
    ratio = f" ({value / ours:.2f}x)" if ours and math.isfinite(ours) else ""
    return f"{value:.{digits}f}{ratio}"


def format_row(result: Result, ours: Result | None) -> dict[str, str]:
    def compare(figure: str, digits: int) -> str:
        return format_figure(getattr(result, figure), getattr(ours, figure) if ours else None, digits)

    is_flood = result.median_ms is None
    return {
        "scenario": result.scenario,
        "phase": result.phase,
        "library": result.library,
        "median ms": compare("median_ms", 1),
        "p99 ms": compare("p99_ms", 1),
        "MB/s": compare("mb_per_s", 1) if is_flood else "",
        "CPU us": compare("cpu_us", 1) if is_flood else "",
        "memory MB": compare("memory_mb", 0) if is_flood else "",
        "wire": compare("wire_ratio", 2),
        # Rounding down ensures that 100 % means every message.
        "delivered": f"{math.floor(result.delivered_share * 1000) / 10:g} %",
        "duplicates": str(result.duplicates or ""),
        "TCP's share": "" if result.tcp_share is None else f"{result.tcp_share * 100:.0f} %",
        "warning": "busy machine" if result.late_share > LATE_SHARE_MAX else "",
    }


def format_table(rows: list[dict[str, str]]) -> str:
    """Aligns the rows, and leaves out the columns that are empty."""
    titles = [title for title in rows[0] if any(row[title] for row in rows)]
    widths = {title: max(len(title), *(len(row[title]) for row in rows)) for title in titles}
    lines = [{title: title for title in titles}, {title: "-" * widths[title] for title in titles}, *rows]
    return "\n".join("| " + " | ".join(line[title].ljust(widths[title]) for title in titles) + " |" for line in lines)


def format_tables(results: list[Result], saved: list[Result]) -> str:
    """Returns a table of delays and a table of floods. Saved results appear beside new results of the same phase."""
    candidates = results + [replace(result, library=f"{result.library} (saved)") for result in saved]
    delays: list[dict[str, str]] = []
    floods: list[dict[str, str]] = []
    for phase in dict.fromkeys((result.scenario, result.phase) for result in results):
        group = [result for result in candidates if (result.scenario, result.phase) == phase]
        ours = next((result for result in group if result.library.startswith("rumormill")), None)
        for result in group:
            table = floods if result.median_ms is None else delays
            table.append(format_row(result, None if result is ours else ours))
    return "\n\n".join(format_table(rows) for rows in (delays, floods) if rows)
