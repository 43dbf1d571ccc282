#!/usr/bin/env python3
"""The summary of `experiment` agrees with its traces, for drawn combinations of flags in virtual time.

The script recounts deaths, copies and times from the nodes' traces alone, and compares them with the printed sentences
and with `results.json`. A command may instead refuse its flags, but must then name one of them. Draw N of a series uses
the seed `--seed` + N, so a failed draw can be repeated alone with its own seed and `--count 1`.
"""

import argparse
import html
import json
import math
import random
import re
import shutil
from collections import Counter
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from statistics import mean, median, stdev

from harness import Failure, expect, run, scratch_folder

MODES = ["thesis-classic", "thesis-matching", "classic", "matching"]
SWITCHES = ["--piggyback", "--dedup", "--immediate", "--prune", "--repair", "--floor"]
# For each optional flag, its probability and its values. All times are in milliseconds.
FLAGS = {
    "--preset": (0.5, ["lan", "wan", "local", "serf", "seed"]),
    "--delay": (0.7, ["uniform:5", "uniform:80", "thesis", "regions"]),
    "--kill": (0.3, ["0", "1", "2", "30%", "cut"]),
    "--churn": (0.35, ["1%/min", "50%/min", "100%/min"]),
    "--loss": (0.3, ["0.01%", "5%", "40%", "100%"]),
    "--bandwidth": (0.2, ["64kbit", "10Mbit"]),
    "--payload": (0.2, ["100", "1kB"]),
    "--messages": (0.4, ["1", "2", "4"]),
    "--rate": (0.2, ["1", "7", "500"]),
    "--warm": (0.15, ["1", "3"]),
    "--window": (0.4, ["50ms", "500ms", "4000ms"]),
    "--horizon": (0.6, ["200ms", "2000ms", "5000ms"]),
    "--warm-up": (0.15, ["9000ms"]),
    "--spacing": (0.15, ["1ms", "130ms"]),
    "--start": (0.4, ["known"]),
    "--phase": (0.4, ["start", "random", "aligned"]),
    "--interval": (0.2, ["150ms", "700ms"]),
    "--fanout": (0.15, ["1", "4"]),
    "--retransmit": (0.15, ["1", "3"]),
    "--overlay": (0.1, ["static", "auto"]),
    **dict.fromkeys(SWITCHES, (0.1, ["on", "off"])),
}
NETWORK = "a b 5ms\nb c 40ms\nc d 7ms\nd e 90ms\ne b 12ms\n"
ROUND_TRIPS = "0 20 300\n20 0 60\n300 60 0\n"
# The 97.5 % quantile of Student's t-distribution, by the number of runs.
STUDENT = {2: 12.706, 3: 4.303}
NUMBER = r"\d+(?:\.\d+)?[kM]?"
NS_PER_MS = 1_000_000
CHURN_LEAD_MS = 5_000

Flags = dict[str, str]


@dataclass
class Message:
    """The recount of one message. `figures` has the names of `results.json`."""

    written_ns: int
    copies_in_window: int
    is_during_churn: bool
    figures: dict


@dataclass
class Run:
    """The recount of one run. `datagrams` is the number that the nodes' own counters show."""

    mode: str
    repeat: int
    nodes: int
    killed: int
    churned: int
    datagrams: int
    end_ns: int
    messages: list[Message]


def draw_flags(rng: random.Random, folder: Path) -> Flags:
    flags = {flag: rng.choice(values) for flag, (share, values) in FLAGS.items() if rng.random() < share}
    topology = rng.choice(["bus", "ring", "hypercube", "random-regular:3", "geometric", "full", "auto", "file"])
    if topology == "file":
        flags["--topology"] = f"file:{folder / 'network.txt'}"
        if rng.random() < 0.4:
            flags["--delay"] = "file"
    else:
        sizes = {"hypercube": [4, 8], "bus": [2, 5, 8]}.get(topology, [4, 6, 8])
        flags |= {"--topology": topology, "--nodes": str(rng.choice(sizes))}
    if "--delay" not in flags and rng.random() < 0.4:
        flags["--round-trips"] = str(folder / "round-trips.txt")
    if "--rate" in flags:
        flags.setdefault("--messages", "5")
    # Most draws avoid a combination that is always refused, so that they have something to recount.
    usable = [mode for mode in MODES if (topology, mode) != ("auto", "thesis-matching") or rng.random() < 0.2]
    modes = ",".join(rng.sample(usable, rng.choice([1, 2, 3, len(usable), len(usable)])))
    return flags | {"--modes": modes, "--repeat": str(rng.randint(1, 3)), "--seed": str(rng.randrange(10**6))}


def select(trace: list[dict], kind: str) -> list[dict]:
    return [event for event in trace if event["ev"] == kind]


def find_outages(trace: list[dict], end_ns: int) -> list[tuple[int, float]]:
    """A churned node writes `end` when it dies, and `mark` when it restarts."""
    deaths = [event["t"] for event in select(trace, "end") if event["t"] < end_ns]
    marks = [event["t"] for event in select(trace, "mark")]
    return [(death, min((t for t in marks if t > death), default=math.inf)) for death in deaths]


def recount_message(creation: dict, traces: list, outages: dict, window_ms: int, horizon_ms: int) -> Message:
    """`outages` has an entry for each node that `--kill` has spared."""
    start, rumor = creation["t"], creation["id"]
    horizon = start + horizon_ms * NS_PER_MS
    receipts = {0: start}
    for node, trace in enumerate(traces):
        for event in select(trace, "recv"):
            if event["id"] == rumor and event["t"] <= horizon:
                receipts.setdefault(node, event["t"])
    live = {node for node, spans in outages.items() if not any(a <= horizon and b >= start for a, b in spans)}
    last = max(receipts.values()) if len(receipts) > 1 else None
    sends = [event for trace in traces for event in select(trace, "send") if rumor in dict(event["rumors"])]
    in_window = [event for event in sends if event["t"] < start + window_ms * NS_PER_MS]

    def count_copies(events) -> int:
        return sum(count for event in events for tag, count in event["rumors"] if tag == rumor)

    figures = {
        "window_ms": window_ms,
        "live": len(live),
        "reliability": len(live & receipts.keys()) / len(live),
        "convergence_rate": len(receipts) / len(traces),
        "convergence_ms": last and (last - start) / NS_PER_MS,
        "t_full_ms": (max(receipts[node] for node in live) - start) / NS_PER_MS if live <= receipts.keys() else None,
        "copies_until_convergence": last and count_copies(event for event in sends if event["t"] <= last),
        "tick_copies_until_convergence": last
        and count_copies(event for event in sends if event["t"] <= last and event["why"] == "tick"),
        "datagrams_in_window": len(in_window),
        "bytes_in_window": sum(event["bytes"] for event in in_window),
    }
    for name, why in [("tick_copies_in_window", "tick"), ("immediate_copies", "now"), ("repair_copies", "repair")]:
        figures[name] = count_copies(event for event in in_window if event["why"] == why)
    is_during_churn = any(a <= start < b for spans in outages.values() for a, b in spans)
    return Message(start, count_copies(in_window), is_during_churn, figures)


def read_traces(folder: Path) -> list[list[dict]]:
    nodes = len(list(folder.glob("Node*.log")))
    files = [folder / f"Node{number}.log" for number in range(1, nodes + 1)]
    return [[json.loads(line) for line in file.read_text().splitlines()] for file in files]


def recount_run(folder: Path, flags: Flags, default_window_ms: int) -> Run:
    traces = read_traces(folder)
    nodes = len(traces)
    mode, end_ns = traces[0][0]["mode"], select(traces[0], "end")[-1]["t"]
    # A killed node never writes `end`.
    outages = {node: find_outages(trace, end_ns) for node, trace in enumerate(traces) if select(trace, "end")}
    creations = select(traces[0], "create")[int(flags.get("--warm", 0)) if mode == "matching" else 0 :]
    window_ms = int(flags.get("--window", str(default_window_ms)).removesuffix("ms"))
    horizon_ms = int(flags.get("--horizon", "20000").removesuffix("ms"))
    messages = [recount_message(creation, traces, outages, window_ms, horizon_ms) for creation in creations]
    expect(end_ns >= creations[-1]["t"] + window_ms * NS_PER_MS, "the run ended within the window:", folder.name)
    signs = {"end": 1, "mark": -1}
    counters = [event for node in outages for event in traces[node] if event["ev"] in signs]
    datagrams = sum(signs[event["ev"]] * event["counters"]["packets_sent"] for event in counters)
    repeat, churned = int(folder.name.rsplit("-", 1)[1]), sum(map(len, outages.values()))
    return Run(mode, repeat, nodes, nodes - len(outages), churned, datagrams, end_ns, messages)


def expect_stored(stored: float | None, true: float | None, name: str) -> None:
    is_equal = stored is true if None in (stored, true) else math.isclose(stored, true, abs_tol=1e-5)
    expect(is_equal, f"results.json has {name} = {stored}, but the traces give {true}")


def expect_printed(printed: str | None, true: float | None, name: str, is_whole: bool = False) -> None:
    """A printed figure has three significant digits, but at most two decimals."""
    problem = f"the summary has {name} = {printed}, but the traces give {true}"
    expect((printed is None) == (true is None), problem)
    if printed is not None:
        value = float(printed.replace("k", "e3").replace("M", "e6"))
        expect(math.isclose(value, true, rel_tol=0.0052, abs_tol=0.5 if is_whole else 0.0052), problem)


def average(messages: list[Message], name: str, statistic=mean) -> float | None:
    values = [message.figures[name] for message in messages if message.figures[name] is not None]
    return statistic(values) if values else None


def check_load_and_deaths(recount: Run, flags: Flags) -> None:
    """The run did what the flags asked for."""
    writes = [message.written_ns for message in recount.messages]
    expect(len(writes) == int(flags.get("--messages", 1)), "wrong number of messages:", len(writes))
    if "--rate" in flags:
        span_ns = (len(writes) - 1) * 1e9 / int(flags["--rate"])
        expect(abs(writes[-1] - writes[0] - span_ns) < 2_000, "the writes miss the rate:", writes)
    kill = flags.get("--kill", "0")
    allowed = {"cut": [1, 2], "30%": [int(recount.nodes * 0.3 + 0.5)]}.get(kill) or [int(kill)]
    expect(recount.killed in allowed, "wrong number of killed nodes:", recount.killed)
    deaths_per_ms = int(flags.get("--churn", "0").removesuffix("%/min")) / 100 * recount.nodes / 60_000
    churn_ms = (recount.end_ns - writes[0]) / NS_PER_MS + CHURN_LEAD_MS
    # The pause before the first write adds up to a second.
    fewest, most = math.floor(deaths_per_ms * churn_ms), math.ceil(deaths_per_ms * (churn_ms + 1_000))
    expect(fewest <= recount.churned <= most, f"{recount.churned} deaths by churn instead of {fewest} to {most}")


def check_stored(mode: str, messages: list[Message], results: dict) -> None:
    rows = [row for row in results["runs"] if row["mode"] == mode]
    for row, message in zip(rows, messages, strict=True):
        for name, true in message.figures.items():
            expect_stored(row[name], true, f"{name} of {mode}")
    (group,) = (group for group in results["summary"] if group["mode"] == mode)
    for name in messages[0].figures.keys() - {"window_ms", "live"}:
        expect_stored(group["mean" if name == "convergence_ms" else name], average(messages, name), f"mean {name}")
    expect_stored(group["median"], average(messages, "convergence_ms", median), "median")


def check_sentence(mode: str, messages: list[Message], flags: Flags, text: str) -> None:
    found = re.search(
        rf"- {mode} \([^)]*\) reached (?P<whom>nobody|all \d+|all who lived|[\d.]+ % of (?:\d+|those who lived))"
        rf"(?: in (?P<time>{NUMBER}) ms(?: \(median\))?)?"
        rf"(?: with (?P<until>{NUMBER}) copies(?: \(median\))? until then)?\."
        rf" In the window of (?P<window>\d+) ms, it sent (?P<copies>{NUMBER}) copies",
        text,
    )
    expect(found, f"no sentence describes {mode}")
    reliability = average(messages, "reliability")
    time, until = (average(messages, name, median) for name in ("convergence_ms", "copies_until_convergence"))
    if time is None:
        is_right = found["whom"] == "nobody"
    elif reliability == 1:
        is_right = found["whom"] in ("all who lived", f"all {messages[0].figures['live']}")
    else:
        is_right = "%" in found["whom"] and abs(float(found["whom"].split()[0]) - 100 * reliability) < 0.101
    expect(is_right, f"{mode} is said to reach {found['whom']}, but reached a share of {reliability}")
    if "--churn" in flags and time is not None:
        time, until = average(messages, "t_full_ms") if reliability == 1 else None, None
    expect_printed(found["time"], time, f"time of {mode}")
    expect_printed(found["until"], until, f"copies of {mode} until then", is_whole=True)
    expect_printed(found["window"], messages[0].figures["window_ms"], "window")
    copies = mean(message.copies_in_window for message in messages)
    expect_printed(found["copies"], copies, f"copies of {mode} in the window", is_whole=True)


def confidence_interval(values: list[float]) -> float:
    return STUDENT[len(values)] * stdev(values) / math.sqrt(len(values))


def require_verdicts(runs: list[Run], name: str, printed: set[tuple[str, str]]) -> None:
    """Each mode that is clearly faster than the next one in the ranking must be called so."""
    times, reach = {}, {}
    # Modes with equal times keep the order in which the summary lists them.
    for mode in reversed(MODES):
        own = [it for it in runs if it.mode == mode]
        if by_repeat := {it.repeat: time for it in own if (time := average(it.messages, name)) is not None}:
            times[mode] = by_repeat
            reach[mode] = average([message for it in own for message in it.messages], "reliability")
    for a, b in pairwise(sorted(times, key=lambda mode: mean(times[mode].values()))):
        gains = [times[b][repeat] - time for repeat, time in times[a].items() if repeat in times[b]]
        is_comparable = len(gains) > 1 and abs(reach[a] - reach[b]) < 0.01
        if is_comparable and abs(mean(gains)) > confidence_interval(gains) + 1e-6:
            fast, slow = (a, b) if mean(gains) > 0 else (b, a)
            expect((fast, slow) in printed, f"the summary should say that {fast} is faster than {slow}")


def check_verdicts(runs: list[Run], flags: Flags, text: str) -> int:
    """Recomputes each difference that the summary calls real, and returns their number."""
    name = "t_full_ms" if "--churn" in flags else "convergence_ms"
    verdicts = re.findall(rf"(\S+) is faster than (\S+) by ({NUMBER}) ± ({NUMBER}) ms", text)
    require_verdicts(runs, name, {verdict[:2] for verdict in verdicts})
    for fast, slow, size, interval in verdicts:
        times = [[average(it.messages, name) for it in runs if it.mode == mode] for mode in (fast, slow)]
        gains = [b - a for a, b in zip(*times, strict=True) if None not in (a, b)]
        true_interval = confidence_interval(gains)
        expect_printed(size, mean(gains), f"gain of {fast}")
        expect_printed(interval, true_interval, f"interval of {fast}")
        expect(mean(gains) > true_interval, f"the gain of {fast} over {slow} is not shown")
    return len(verdicts)


def check_findings(runs: list[Run], flags: Flags, findings: str) -> None:
    """Each finding is present exactly if the traces call for it, and has their count."""
    messages = [message for recount in runs for message in recount.messages]
    figures = [message.figures for message in messages]
    times = [it["convergence_ms"] if it["t_full_ms"] is None else it["t_full_ms"] for it in figures]
    killed, churned = sum(it.killed for it in runs), sum(it.churned for it in runs)
    for pattern, true in {
        rf"--kill \S+ caused (\d+) deaths? in {len(runs)} run": killed,
        rf"--churn \S+ caused (\d+) deaths? in {len(runs)} run": churned,
        rf"was down at (\d+) of {len(messages)} ": sum(message.is_during_churn for message in messages),
        r"window is too short: [a-z ]+ (\d+) of": sum((time or 0) >= figures[0]["window_ms"] for time in times),
        r"At the horizon, (\d+) of": sum(it["reliability"] < 1 for it in figures),
        r"Only the writer stayed up for (\d+) of": sum(it["live"] == 1 for it in figures),
    }.items():
        expect(re.findall(pattern, findings) == ([str(true)] if true else []), f"`{pattern}` should count {true}")
    phase = flags.get("--phase", "random")
    for words, is_due in {
        "No node died from --kill": "--kill" in flags and not killed,
        "No node died from --churn": "--churn" in flags and not churned,
        "order of the starts": phase == "start" and any(it["tick_copies_until_convergence"] for it in figures),
        "choose --delay file": flags["--topology"].startswith("file:") and flags.get("--delay") != "file",
        "--warm does not apply": "--warm" in flags and flags["--modes"] != "matching",
        "full queues dropped": "--bandwidth" in flags,
        " discarded ": "--loss" in flags,
    }.items():
        expect((words in findings) == is_due, f"the findings should {'say' if is_due else 'not say'} `{words}`")
    if found := re.search(r"--loss (\S+)% discarded (\d+) of (\d+)", findings):
        # Traces do not record which datagrams were lost, so these two counts can only be bounded.
        share, lost, sent = float(found[1]) / 100, int(found[2]), int(found[3])
        fewest, most = max(it["datagrams_in_window"] for it in figures), sum(it.datagrams for it in runs)
        expect(fewest <= sent <= most, f"{sent} datagrams instead of {fewest} to {most}")
        # A datagram that a full queue has dropped, or that has no receiver, need not count as lost.
        tolerance = 5 * math.sqrt(sent * share * (1 - share)) + 3
        is_alone = not flags.keys() & {"--bandwidth", "--kill", "--churn"}
        lowest = sent * share - tolerance if is_alone else 0
        expect(lowest <= lost <= sent * share + tolerance, f"{lost} of {sent} datagrams are not {found[1]} %")


def check_other_outputs(program: str, out: Path, findings: list[str], stdout: str) -> None:
    """The terminal and the page show the findings first, and `report` needs no traces to repeat the summary."""
    page = (out / "report.html").read_text()
    expect("`" not in page.split('id="summary"')[1].split("A replay of the runs")[0], "the page shows backticks")
    for output in (" ".join(stdout.split()), html.unescape(re.sub("</?code>", "`", page))):
        top = output.split("How fast is each mode?")[0]
        expect(all(finding in top for finding in findings), "a finding does not stand before the verdicts")
    for trace in list(out.glob("runs/*-0/Node*.log")):
        trace.unlink()
    expect(run(program, "report", out).stdout == stdout, "`report` prints another summary")


def check_draw(program: str, flags: Flags, out: Path) -> Counter:
    """Runs one experiment, and returns the counts of what was checked."""
    words = [word for pair in flags.items() for word in pair]
    output = run(program, "experiment", "--runtime", "sim", *words, "--out", out, check=False, timeout=300)
    if not output.ok:
        named = re.findall(r"[a-z][a-z-]*", output.stderr)
        is_explained = output.code in (1, 2) and any(f"--{word}" in flags for word in named)
        expect(is_explained and not output.stdout and not out.exists(), "it failed:", output.stderr[-400:])
        return Counter(refused=1)
    text, results = " ".join(output.stdout.split()), json.loads((out / "results.json").read_text())
    runs = [recount_run(folder, flags, results["header"]["window_ms"]) for folder in sorted(out.glob("runs/*"))]
    for recount in runs:
        check_load_and_deaths(recount, flags)
    for mode in flags["--modes"].split(","):
        own = [recount for recount in runs if recount.mode == mode]
        expect([it.repeat for it in own] == list(range(int(flags["--repeat"]))), f"runs of {mode} are missing")
        messages = [message for recount in own for message in recount.messages]
        check_stored(mode, messages, results)
        check_sentence(mode, messages, flags, text)
    findings = [finding["text"] for finding in results["findings"]]
    check_findings(runs, flags, " ".join(findings))
    check_other_outputs(program, out, findings, output.stdout)
    deaths = sum(recount.killed + recount.churned for recount in runs)
    return Counter(agreed=1, runs=len(runs), deaths=deaths, verdicts=check_verdicts(runs, flags, text))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="kv-demo or kv-lab")
    parser.add_argument("--seed", type=int, default=1, help="seed of the first draw (default: 1)")
    parser.add_argument("--count", type=int, default=200, help="number of draws (default: 200)")
    arguments = parser.parse_args()
    folder, totals = scratch_folder(), Counter()
    (folder / "network.txt").write_text(NETWORK)
    (folder / "round-trips.txt").write_text(ROUND_TRIPS)
    for done, seed in enumerate(range(arguments.seed, arguments.seed + arguments.count), 1):
        flags = draw_flags(random.Random(seed), folder)
        try:
            totals += check_draw(arguments.program, flags, folder / "out")
        except Failure as failure:
            totals["failed"] += 1
            print(f"seed {seed}: {failure}\n  {' '.join(map(' '.join, flags.items()))}", flush=True)
        shutil.rmtree(folder / "out", ignore_errors=True)
        if done % 20 == 0 or done == arguments.count:
            print(f"{done} draws:", ", ".join(f"{count} {name}" for name, count in totals.items()), flush=True)
    expect(not totals["failed"], "some summaries contradict their traces")
    # A program that refused everything would otherwise pass.
    expect(arguments.count < 10 or totals["agreed"] > totals["refused"], "most draws were refused")


if __name__ == "__main__":
    main()
