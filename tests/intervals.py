#!/usr/bin/env python3
"""The 95 % confidence intervals of `experiment` and `compare` keep their promise, over 200 seeds in virtual time.

The true value of a figure is taken to be its mean over all seeds, whose error is a fourteenth of that of one seed. Each
interval must contain that value for at least 90 % of the seeds. Equal set-ups may be called different for at most 10 %.
The networks are small, but the script still takes some minutes.
"""

import json
import re
import shutil
import statistics
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass

from harness import Context, expect, main, run

SEEDS = range(1, 201)
COVERED_MIN = 0.9
DIFFERENT_MAX = 0.1
# Largest difference between two values that only rounding can have caused.
ROUNDING = 1e-6
# With random phases, the messages of a run share the waits for the nodes' ticks, and the times are skewed.
EXPERIMENT = "experiment --runtime sim --phase random --piggyback off --delay uniform:10 --start known --keep figures"
DIFFERENCE = re.compile(r"(?:(\S+) is faster than (\S+) by|shown between (\S+) and (\S+):) ([\d.]+) ± ([\d.]+) ms")


@dataclass(frozen=True)
class Interval:
    """An interval that a command has stated. `is_shown` says that the command has called a difference real."""

    name: str
    mean: float
    ci95: float
    is_shown: bool = False


Reader = Callable[[Context, list[str]], Iterator[Interval]]


def read_experiment(context: Context, words: list[str]) -> Iterator[Interval]:
    out = context.folder / "out"
    text = " ".join(run(context.program, *EXPERIMENT.split(), *words, "--out", out).stdout.split())
    for row in json.loads((out / "results.json").read_text())["summary"]:
        yield Interval(f"{row['mode']}: time", row["mean"], row["ci95"])
    for found in DIFFERENCE.finditer(text):
        fast, slow = found[1] or found[3], found[2] or found[4]
        size = float(found[5]) if fast < slow else -float(found[5])
        yield Interval(" to ".join(sorted([fast, slow])) + ": time", size, float(found[6]), is_shown=bool(found[1]))
    shutil.rmtree(out)


def read_comparison(context: Context, words: list[str]) -> Iterator[Interval]:
    out = context.folder / "out"
    run(context.program, "compare", "--runtime", "sim", *words, "--out", out)
    comparison = json.loads((out / "comparison.json").read_text())
    for row in comparison["rows"]:
        for figure in ("time_ms", "crossings", "busiest_link"):
            yield Interval(f"{row['row']}: {figure}", **row[figure])
    for gain in comparison["gains"]:
        for figure in ("time_ms", "crossings"):
            is_shown = gain[figure]["verdict"] in ("gain", "loss")
            yield Interval(
                f"{gain['before']} to {gain['after']}: {figure}", **gain[figure]["change"], is_shown=is_shown
            )
    shutil.rmtree(out)


def read_epidemic(context: Context, words: list[str]) -> Iterator[Interval]:
    (row,) = json.loads(run(context.program, "experiment", "epidemic", "--format", "json", *words).stdout)["rows"]
    for figure in ("residue", "traffic"):
        yield Interval(figure, row[figure], row[f"{figure}_ci95"])


def check(context: Context, read: Reader, flags: str, equal: str | None = None, rare: Collection[str] = ()) -> None:
    """Runs a command with each seed. `equal` names a difference whose true value is zero.

    The intervals in `rare` are known to be too narrow, so their coverage is only printed.
    """
    by_name: dict[str, list[Interval]] = defaultdict(list)
    for seed in SEEDS:
        for interval in read(context, [*flags.split(), "--seed", str(seed)]):
            by_name[interval.name].append(interval)
    expect(by_name and (equal is None or equal in by_name), "an interval is missing:", list(by_name))
    missed = []
    for name, intervals in by_name.items():
        truth = 0 if name == equal else statistics.mean(interval.mean for interval in intervals)
        covered = sum(abs(interval.mean - truth) <= interval.ci95 + ROUNDING for interval in intervals)
        shown = sum(interval.is_shown for interval in intervals)
        remark = f"; called different {shown} times" if name == equal else ""
        print(f"{name}: {covered} of {len(intervals)} intervals contain {truth:.4g}{remark}", flush=True)
        if covered < COVERED_MIN * len(SEEDS) or (name == equal and shown > DIFFERENT_MAX * len(SEEDS)):
            missed.append(name)
    expect(set(missed) <= set(rare), "these intervals are too narrow:", missed)


def one_message(context: Context) -> None:
    """An experiment with its default of 30 runs."""
    check(context, read_experiment, "--topology ring --nodes 4 --modes classic")


def many_messages(context: Context) -> None:
    """An experiment with many messages in each of five runs, which is the smallest default."""
    check(
        context, read_experiment, "--topology ring --nodes 4 --modes classic,thesis-matching --messages 10 --repeat 5"
    )


def equal_modes(context: Context) -> None:
    """On a complete graph, the neighbours are all members, so matching changes nothing."""
    flags = "--topology full --nodes 4 --modes thesis-classic,thesis-matching --repeat 5"
    check(context, read_experiment, flags, equal="thesis-classic to thesis-matching: time")


def equal_rows(context: Context) -> None:
    """A comparison with its default of 60 runs. Without delays, a random overlay is as fast as the network itself."""
    flags = "--topology ring --nodes 5 --link-delay 0 --broadcasts 1 --rows overlay-ticks,neighbours-ticks"
    check(context, read_comparison, flags, equal="overlay-ticks to neighbours-ticks: time_ms")


def few_runs(context: Context) -> None:
    """A comparison with five runs, which is the smallest default.

    Three intervals miss the bar. Their means depend on events that 20 broadcasts often do not show, such as a node that
    the forwarded copies miss and that waits for a tick. The command warns of that.
    """
    rows = "members-ticks,neighbours-ticks,members-at-once,overlay-at-once,neighbours-at-once"
    rare = [
        "members-at-once: time_ms",
        "members-at-once to neighbours-at-once: time_ms",
        "neighbours-at-once: busiest_link",
    ]
    check(
        context, read_comparison, f"--topology hypercube --nodes 8 --repeat 5 --broadcasts 4 --rows {rows}", rare=rare
    )


def rare_events(context: Context) -> None:
    """With the default numbers of runs and broadcasts, the interval allows for the rare waits for a tick."""
    check(context, read_comparison, "--topology hypercube --nodes 8 --rows members-at-once")


def epidemic(context: Context) -> None:
    """The study of rumours that lose interest."""
    check(context, read_epidemic, "--sites 50 --runs 200 --k 2 --exchange push")


if __name__ == "__main__":
    main(one_message, many_messages, equal_modes, equal_rows, few_runs, rare_events, epidemic)
