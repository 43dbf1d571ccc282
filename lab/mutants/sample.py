#!/usr/bin/env python3
"""Runs cargo-mutants on a random sample of the core's mutants, and prints the test that caught each one.

Needs cargo-mutants, and changes core/src in place, so edit nothing there meanwhile. The same seed and sources give the
same sample. Logs are in out/mutants/. Exits with 1 if a mutant survives.

A mutant meets the test programs in the order of STAGES, until a test fails. This script is also Cargo's runner of those
programs: it runs the fastest tests first, and limits processor time, so that a busy machine cannot fail a test.
"""

import argparse
import hashlib
import json
import os
import re
import resource
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
OUT = ROOT / "out/mutants"

UNOPTIMISED = "--config=profile.dev.package.rumormill.opt-level=0"


class Stage(NamedTuple):
    package: str
    # The arguments that make Cargo build the stage's test programs.
    programs: list[str]
    # The stage leaves out tests that take more processor time than this.
    seconds_max: float = 600


STAGES = {
    "quick-unit": Stage("rumormill", ["--lib", UNOPTIMISED], 0.05),
    "quick-integration": Stage("rumormill", ["--test=it", UNOPTIMISED], 0.1),
    "integration": Stage("rumormill", ["--test=it"]),
    "unit": Stage("rumormill", ["--lib", UNOPTIMISED]),
    "simulator": Stage("kv-swarm", ["--test=it"]),
    "heap": Stage("rumormill", ["--test=allocations", "--test=claims", "--test=decode_memory", "--test=memory"]),
}

# These tests compare hashes or source text. They notice that the code has changed, and not whether it is wrong.
SKIPPED = ("replay::pinned_seeds", "mutants::", "behaviours::")

# A test that takes this many times its usual processor time, and some seconds more, counts as hanging.
HANG_FACTOR, HANG_SECONDS = 5, 5
MEMORY_MAX = 4 << 30


def run_test(program: str, test: str, seconds_max: float) -> tuple[int, float]:
    """Runs one test, and returns its exit status and its processor time. The signal SIGPROF ends a test that is too slow."""

    def set_limits() -> None:
        signal.setitimer(signal.ITIMER_PROF, seconds_max)
        resource.setrlimit(resource.RLIMIT_AS, (MEMORY_MAX, MEMORY_MAX))

    before = resource.getrusage(resource.RUSAGE_CHILDREN).ru_utime
    result = subprocess.run([program, "--exact", test], capture_output=True, check=False, preexec_fn=set_limits)
    if result.returncode > 0:
        print(result.stdout.decode(errors="replace")[:2000])
    return result.returncode, resource.getrusage(resource.RUSAGE_CHILDREN).ru_utime - before


def times_file(stage: str, program: str) -> Path:
    return OUT / f"{stage}-{Path(program).name.rsplit('-', 1)[0]}-times.json"


def record_baseline(stage: str, program: str) -> int:
    """Runs the tests of a program without a mutant, and records the times of those that pass."""
    listed = subprocess.check_output([program, "--list", "--format=terse"], text=True)
    tests = [test for test in re.findall(r"^(.+): test$", listed, re.MULTILINE) if not test.startswith(SKIPPED)]
    times = {}
    for test in tests:
        status, seconds = run_test(program, test, STAGES[stage].seconds_max)
        if status == 0:
            times[test] = seconds
        elif status != -signal.SIGPROF:
            print(f"WARNING: {test} fails without a mutant, and is left out")
    times_file(stage, program).write_text(json.dumps(times))
    print(f"the stage {stage} has {len(times)} of {len(tests)} tests, which take {sum(times.values()):.0f} s")
    return 0


def run_until_failure(stage: str, program: str) -> int:
    """Runs the tests of the baseline, the fastest first."""
    times = json.loads(times_file(stage, program).read_text())
    for test in sorted(times, key=times.get):
        status, _ = run_test(program, test, HANG_FACTOR * times[test] + HANG_SECONDS)
        if status != 0:
            print(f"caught by {test}", "(hangs)" if status == -signal.SIGPROF else "")
            return 1
    return 0


def run_cargo(arguments: list[str], runner: str, stage: str) -> int:
    host = subprocess.check_output(["rustc", "--print=host-tuple"], text=True).strip()
    environment = {
        f"CARGO_TARGET_{host.upper().replace('-', '_')}_RUNNER": f"{sys.executable} {Path(__file__).resolve()} {runner} {stage}",
        "PROPTEST_DISABLE_FAILURE_PERSISTENCE": "1",
        "RUST_BACKTRACE": "0",
    }
    return subprocess.run(["cargo", *arguments], cwd=ROOT, env=os.environ | environment, check=False).returncode


def write_diff(mutants: list[str]) -> Path:
    """Writes a diff that adds the lines of these mutants. Names alone cannot select the sample, because cargo-mutants 27
    does not apply `--re` to mutants that delete a field."""
    places = sorted({(file, int(line)) for file, line, *_ in (mutant.split(":") for mutant in mutants)})
    diff = ""
    for file, line in places:
        text = (ROOT / file).read_text().splitlines()[line - 1]
        diff += f"--- a/{file}\n+++ b/{file}\n@@ -{line - 1},0 +{line},1 @@\n+{text}\n"
    (OUT / "sample.diff").write_text(diff)
    return OUT / "sample.diff"


def run_mutants(stage: str, mutants: list[str]) -> dict[str, str]:
    """Runs cargo-mutants, and returns the verdict on each mutant: `unviable`, `survived`, or `caught by` and a test."""
    package, programs, _ = STAGES[stage]
    arguments = ["mutants", "--in-place", "--baseline=skip", "--timeout=3600", "--caught", "--unviable"]
    arguments += ["--package=rumormill", f"--test-package={package}", f"--output={OUT / stage}"]
    arguments += [f"--cargo-arg={program}" for program in programs]
    arguments += [f"--in-diff={write_diff(mutants)}"]
    arguments += ["--re=^" + re.sub(r"([\\.+*?()|\[\]{}^$])", r"\\\1", mutant) + "$" for mutant in mutants]
    # The status 2 says that a mutant has survived.
    if run_cargo(arguments, "--until-failure", stage) not in (0, 2):
        sys.exit(f"cargo-mutants failed: see {OUT / stage}")
    folder = OUT / stage / "mutants.out"
    verdicts = {}
    for outcome in json.loads((folder / "outcomes.json").read_text())["outcomes"]:
        name, log = outcome["scenario"]["Mutant"]["name"], (folder / outcome["log_path"]).read_text(errors="replace")
        verdict = {"Unviable": "unviable", "MissedMutant": "survived"}.get(outcome["summary"])
        verdicts[name] = verdict or re.findall(r"^caught by .+", log, re.MULTILINE)[-1]
    return {mutant: verdicts[mutant] for mutant in mutants}


def judge(stage: str, mutants: list[str]) -> dict[str, str]:
    """Returns a stage's verdicts on these mutants, and runs only the mutants that have no saved verdict."""
    saved = OUT / f"{stage}-verdicts.json"
    if not saved.exists():
        package, programs, _ = STAGES[stage]
        if run_cargo(["test", f"--package={package}", *programs], "--baseline", stage) != 0:
            sys.exit("the tests do not build without a mutant: fix that first")
        saved.write_text("{}")
    verdicts = json.loads(saved.read_text())
    if new := [mutant for mutant in mutants if mutant not in verdicts]:
        verdicts |= run_mutants(stage, new)
        saved.write_text(json.dumps(verdicts))
    return {mutant: verdicts[mutant] for mutant in mutants}


def draw_mutants(seed: int) -> list[str]:
    """Returns all mutants of the core, in the random order of this seed."""
    saved = OUT / "all.txt"
    if not saved.exists():
        saved.write_bytes(subprocess.check_output(["cargo", "mutants", "--list", "--package=rumormill"], cwd=ROOT))
    return sorted(
        saved.read_text().splitlines(), key=lambda mutant: hashlib.sha256(f"{seed} {mutant}".encode()).digest()
    )


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, required=True, help="choose it before you look at any result")
    parser.add_argument("--count", type=int, default=30, help="number of mutants that compile")
    parser.add_argument("--stages", nargs="+", choices=STAGES, default=list(STAGES))
    parser.add_argument(
        "--resume", action="store_true", help="keep the last run's verdicts; the sources must be the same"
    )
    options = parser.parse_args()
    if not options.resume:
        shutil.rmtree(OUT, ignore_errors=True)
    OUT.mkdir(parents=True, exist_ok=True)
    undrawn = draw_mutants(options.seed)
    print(f"the core has {len(undrawn)} mutants", flush=True)
    sample: dict[str, str] = {}
    for stage in options.stages:
        if survivors := [mutant for mutant, verdict in sample.items() if verdict == "survived"]:
            sample |= judge(stage, survivors)
        # The first stage fills the sample. A mutant that does not compile gives its place to the next one.
        while undrawn and (lacking := options.count - len(sample)):
            drawn, undrawn = undrawn[:lacking], undrawn[lacking:]
            sample |= {mutant: verdict for mutant, verdict in judge(stage, drawn).items() if verdict != "unviable"}
        caught = sum(verdict.startswith("caught") for verdict in sample.values())
        print(f"{caught} of {len(sample)} mutants are caught after the stage {stage}", flush=True)
    print(*(f"{mutant}: {verdict}" for mutant, verdict in sample.items()), sep="\n")
    return int("survived" in sample.values())


if __name__ == "__main__":
    RUNNERS = {"--baseline": record_baseline, "--until-failure": run_until_failure}
    sys.exit(RUNNERS[sys.argv[1]](sys.argv[2], sys.argv[3]) if sys.argv[1:] and sys.argv[1] in RUNNERS else main())
