#!/usr/bin/env python3
"""Runs the same drawn programs on two commits in virtual time, and prints what got worse.

Exits with 1 if something is worse that accepted.toml does not name, and with 2 if the comparison could not run.
"""

import argparse
import fcntl
import functools
import hashlib
import itertools
import math
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import tomllib
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
WORK = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "regressions"
# Each commit brings its own model of the network. Those of the last release and of today behave alike.
SIMULATION = Path("runtime-tokio/src/simulation")
# For each unit, a figure is worse if it exceeds the old figure times the factor, plus the margin. An activity that gets
# faster overtakes others more often, so overtaking counts only where it hardly ever happened.
TOLERANCES = {"ms": (1.3, 20.0), "count": (1.5, 0.4), "kB": (1.2, 20.0), "%": (10.0, 2.0)}
# The z-score from which a difference counts. Chance exceeds it in about one of 50 000 tests.
CERTAIN = 4.1
# The numbers of further runs of a suspicious plan, each with the z-score below which the suspicion is dropped.
ROUNDS = ((2, 0.7), (5, 1.4), (12, 2.6), (24, CERTAIN))
# The factor by which a figure must grow over all plans to count as a shift.
SHIFT = 1.05
# The number of confirmed plans for one family of figures, after which its further suspects are not run again.
EXAMPLES = 2
RUN_TIMEOUT_S = 120

Figures = Counter[str]


def call(*command: str | Path, stdin: bytes | None = None) -> bytes:
    return subprocess.run(command, cwd=ROOT, input=stdin, stdout=subprocess.PIPE, check=True).stdout


def export(version: str) -> Path:
    """Returns a directory with the source of a commit. A directory stands for itself."""
    if (version / SIMULATION).exists():
        return Path(version).resolve()
    commit = call("git", "rev-parse", "--short=12", "--verify", f"{version}^{{commit}}").decode().strip()
    tree = WORK / f"source-{commit}"
    tree.mkdir(parents=True, exist_ok=True)
    # Both commands keep the files' times, so Cargo builds a commit only once.
    call("tar", "-xC", tree, stdin=call("git", "archive", commit))
    return tree


def build(tree: Path, side: str, flags: list[str]) -> Path:
    """Builds today's program against the library in `tree`."""
    crate = WORK / side
    shutil.copytree(HERE / "src", crate / "src", dirs_exist_ok=True)
    shutil.copy(HERE / "Cargo.lock", crate)
    manifest = (HERE / "Cargo.toml").read_text().replace("../..", tree.as_posix())
    (crate / "Cargo.toml").write_text(manifest.replace("rumormill-regressions", side))
    call("cargo", "build", "--manifest-path", crate / "Cargo.toml", "--target-dir", WORK, *flags)
    # Runs are deterministic, so their results stay beside the program, and serve later comparisons too.
    folder = WORK / "runs" / hashlib.sha256((WORK / "debug" / side).read_bytes()).hexdigest()[:16]
    folder.mkdir(parents=True, exist_ok=True)
    return (WORK / "debug" / side).replace(folder / "program")


@functools.cache
def measure(program: Path, plan: int, network: int) -> Figures:
    """Returns the figures of one run. There are none if the program has panicked or hung."""
    result = program.with_name(f"{plan}-{network}")
    if not result.exists():
        # The simulation would take its seed from this variable.
        env = os.environ | {"RUMORMILL_SEED": ""}
        try:
            with tempfile.NamedTemporaryFile(dir=program.parent, delete=False) as out:
                command = [str(program), str(plan), str(network)]
                subprocess.run(command, stdout=out, env=env, timeout=RUN_TIMEOUT_S, check=True)
        except subprocess.SubprocessError as error:
            print(error, file=sys.stderr)
            return Counter()
        Path(out.name).replace(result)
    return Counter({name: int(value) for name, value in (it.split("\t") for it in result.read_text().splitlines())})


def tolerance_of(figure: str) -> tuple[float, float]:
    return TOLERANCES[figure.rpartition("(")[2].removesuffix(")")]


def is_worse(figure: str, old: float, new: float) -> bool:
    factor, margin = tolerance_of(figure)
    return new > old * factor + margin


def rank_score(old: list[int], new: list[int]) -> float:
    """Returns the z-score of Mann and Whitney's test, corrected for ties. It is positive if `new` tends to be higher."""
    count = len(old) + len(new)
    ties = sum(equal**3 - equal for equal in Counter(old + new).values())
    variance = len(old) * len(new) / 12 * (count + 1 - ties / (count * (count - 1)))
    excess = sum((after > before) - (after < before) for before in old for after in new) / 2
    return excess / math.sqrt(variance) if excess else 0.0


@dataclass(frozen=True)
class Price:
    """A line of accepted.toml."""

    name: str
    figure: str
    plan: str
    # The largest increase that the line excuses, in the figure's unit.
    ceiling: float

    def matches(self, figure: str, description: str) -> bool:
        return bool(re.search(self.figure, figure) and re.search(self.plan, description, re.DOTALL))


def read_prices() -> list[Price]:
    lines = tomllib.loads((HERE / "accepted.toml").read_text())
    for name, line in lines.items():
        if not isinstance(line, dict) or set(line) != {"figure", "plan", "ceiling"}:
            print(f'Give "{name}" in accepted.toml a figure, a plan and a ceiling, and nothing else.', file=sys.stderr)
            sys.exit(2)
    return [Price(name, **line) for name, line in lines.items()]


@dataclass
class Difference:
    """One figure of one plan in both builds."""

    plan: int
    figure: str
    old: float
    new: float
    # The first line of accepted.toml that names this figure and plan.
    price: Price | None

    def is_accepted(self) -> bool:
        return self.price is not None and self.new - self.old <= self.price.ceiling

    def ratio(self) -> float:
        margin = tolerance_of(self.figure)[1]
        return (self.new + margin) / (self.old + margin)


class Comparison:
    def __init__(self, old: Path, new: Path, prices: list[Price]) -> None:
        self.old, self.new, self.prices = old, new, prices
        # The plans in which the new build has panicked or hung. One such run is enough for an alarm.
        self.broken: set[int] = set()
        # The plans in which the old build has done so. They cannot be compared.
        self.skipped: set[int] = set()

    def describe(self, plan: int) -> str:
        return call(self.new, str(plan)).decode()

    def find_difference(self, plan: int, description: str, figure: str, old: float, new: float) -> Difference:
        price = next((it for it in self.prices if it.matches(figure, description)), None)
        return Difference(plan, figure, old, new, price)

    def run_both(self, plan: int, repetition: int) -> tuple[Figures, Figures]:
        old, new = (measure(program, plan, 100 * plan + repetition) for program in (self.old, self.new))
        if not new:
            self.broken.add(plan)
        if not old:
            self.skipped.add(plan)
        return (old, new) if old and new else (Counter(), Counter())

    def sample(self, plan: int, figure: str, count: int) -> tuple[list[int], list[int]]:
        """Returns a figure of further runs. The first run stays out, because it was chosen for looking bad."""
        runs = [self.run_both(plan, repetition) for repetition in range(1, count + 1)]
        return [old[figure] for old, _ in runs], [new[figure] for _, new in runs]

    def confirm(self, plan: int, figure: str) -> Difference | None:
        for count, needed in ROUNDS:
            old, new = self.sample(plan, figure, count)
            score, before, after = rank_score(old, new), statistics.mean(old), statistics.mean(new)
            if score < needed or not is_worse(figure, before, after):
                break
            if score >= CERTAIN:
                # The first run may have exceeded a ceiling by chance, so the means decide.
                difference = self.find_difference(plan, self.describe(plan), figure, before, after)
                return None if difference.is_accepted() else difference
        return None

    def compare(self, plan: int) -> list[Difference]:
        """Returns all figures of a plan's first run."""
        (old, new), description = self.run_both(plan, 0), self.describe(plan)
        return [self.find_difference(plan, description, it, old[it], new[it]) for it in sorted(old | new)]

    def find_examples(self, cases: list[Difference]) -> list[Difference]:
        """Runs the suspicious cases again, the worst first, and returns some that stay worse."""
        suspects = [it for it in cases if is_worse(it.figure, it.old, it.new) and not it.is_accepted()]
        verdicts = (self.confirm(it.plan, it.figure) for it in sorted(suspects, key=Difference.ratio, reverse=True))
        return list(itertools.islice(filter(None, verdicts), EXAMPLES))


def report_shifts(kinds: dict[tuple[str, str], list[Difference]]) -> int:
    """Prints how each kind of figure has moved over all plans, and returns the number of kinds that got worse."""
    print(f"\n{'First runs of all plans':50}{'cases':>6}{'better':>7}{'worse':>7}{'ratio':>7}")
    alarms = 0
    for (figure, _), cases in sorted(kinds.items()):
        if figure.endswith("(%)"):
            continue
        ratio = statistics.geometric_mean(it.ratio() for it in cases)
        # This is a sign test. The activities of one plan move together, so each plan has only one vote.
        votes = {it.plan: 1 if it.new > it.old else -1 for it in cases if it.new != it.old}
        price = cases[0].price
        is_accepted = price is not None and statistics.mean(it.new - it.old for it in cases) <= price.ceiling
        is_shift = ratio > SHIFT and sum(votes.values()) >= CERTAIN * math.sqrt(len(votes)) and not is_accepted
        better = sum(is_worse(figure, it.new, it.old) for it in cases)
        worse = sum(is_worse(figure, it.old, it.new) for it in cases)
        verdict = "  WORSE" if is_shift else f"  accepted: {price.name}" if price and is_accepted else ""
        print(f"{figure:50}{len(cases):6}{better:7}{worse:7}{ratio:7.2f}{verdict}")
        alarms += is_shift
    return alarms


def report_plans(confirmed: list[Difference]) -> None:
    if confirmed:
        print(f"\n{'WORSE in repeated runs':50}{'plan':>10}{'old mean':>11}{'new mean':>11}")
    for it in confirmed:
        print(f"{it.figure:50}{it.plan:10}{it.old:11.1f}{it.new:11.1f}")


def parse_arguments() -> argparse.Namespace:
    release = re.findall(r"^RELEASES=\((\w+)", (ROOT / ".ci/run").read_text(), re.MULTILINE)[0]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--old", default=release, help="a commit or a directory; by default the last release")
    parser.add_argument("--new", default=str(ROOT), help="a commit or a directory; by default the working tree")
    parser.add_argument("--first-seed", type=int, default=0, help="the seed of the first plan (default: 0)")
    parser.add_argument("--plans", type=int, default=600, help="the number of plans (default: 600)")
    parser.add_argument("--replay", type=int, metavar="PLAN", help="describe one plan, and print its single runs")
    args = parser.parse_args()
    if args.replay is not None:
        args.first_seed, args.plans = args.replay, 1
    if args.plans < 1 or not 0 <= args.first_seed < 10**15:
        parser.error("give at least one plan, and a seed of up to 15 digits")
    return args


def main() -> int:
    args, prices = parse_arguments(), read_prices()
    WORK.mkdir(parents=True, exist_ok=True)
    with (WORK / "lock").open("w") as lock:
        # Two comparisons at once would otherwise take each other's programs.
        fcntl.flock(lock, fcntl.LOCK_EX)
        old, new = export(args.old), export(args.new)
        has_queries = all((tree / "runtime-tokio/src/query.rs").exists() for tree in (old, new))
        flags = [] if has_queries else ["--no-default-features"]
        comparison = Comparison(build(old, "old", flags), build(new, "new", flags), prices)
    kinds: dict[tuple[str, str], list[Difference]] = defaultdict(list)
    # Figures that tend to have one cause share their examples, because each example costs dozens of runs.
    families: dict[str, list[Difference]] = defaultdict(list)
    confirmed = []
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        plans = range(args.first_seed, args.first_seed + args.plans)
        for done, differences in enumerate(pool.map(comparison.compare, plans), start=1):
            for it in differences:
                kinds[re.sub(r"#\d|(?<=overtaking) \w+", "", it.figure), it.price.name if it.price else ""].append(it)
                families[re.sub(r".*overtaking.*|#\d|median|worst", "", it.figure)].append(it)
            if done % 100 == 0:
                print(f"Compared {done} of {args.plans} plans.", file=sys.stderr)
        suspects = [families[name] for name in sorted(families)]
        for done, examples in enumerate(pool.map(comparison.find_examples, suspects), start=1):
            confirmed += examples
            if done % 10 == 0:
                print(f"Compared the suspects of {done} of {len(families)} figures again.", file=sys.stderr)
    alarms = len({it.plan for it in confirmed} | comparison.broken)
    if args.replay is None:
        alarms += report_shifts(kinds)
    else:
        print(comparison.describe(args.replay))
        runs = [comparison.run_both(args.replay, repetition) for repetition in range(8)]
        for figure in sorted({figure for before, after in runs for figure in before | after}):
            print(f"{figure}\n    old: {[it[figure] for it, _ in runs]}\n    new: {[it[figure] for _, it in runs]}")
    report_plans(confirmed)
    if comparison.broken:
        print("\nThe new build has panicked or hung in the plans", *sorted(comparison.broken))
    if comparison.skipped:
        print("\nThe old build has panicked or hung in the plans", *sorted(comparison.skipped))
        if len(comparison.skipped) > args.plans / 20:
            return 2
    print(f"\nAlarms: {alarms}. Add --replay PLAN to see a plan." if alarms else "\nNothing got worse.")
    return 1 if alarms else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (subprocess.CalledProcessError, OSError, tomllib.TOMLDecodeError) as failure:
        print(f"{failure}\nCheck that both commits exist and build, and that accepted.toml is valid.", file=sys.stderr)
        sys.exit(2)
    except KeyboardInterrupt:
        sys.exit(130)
