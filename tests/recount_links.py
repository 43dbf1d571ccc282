#!/usr/bin/env python3
"""The load on the links, as the thesis' suite and `compare` report it, agrees with the nodes' traces.

Like `recount.py`, this script shares no code with the program.
"""

import json
import math
import re
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from statistics import mean

from harness import Context, expect, main, run
from recount import NS_PER_MS, expect_stored, read_traces, select

# Bytes of the UDP and IPv4 headers.
HEADERS_LEN = 28
RING_NODES = 6
BROADCASTS = 2


def list_sends(traces: list[list[dict]]) -> list[tuple[int, int, dict]]:
    """Returns each datagram of the measurement, with the indices of its sender and its recipient."""
    indices = {trace[0]["addr"]: index for index, trace in enumerate(traces)}
    # A node can still answer a ping after it has written its last counters.
    measured = [it[it.index(select(it, "mark")[0]) : it.index(select(it, "end")[0])] for it in traces]
    return [(node, indices[it["to"]], it) for node, trace in enumerate(measured) for it in select(trace, "send")]


def count_between_quarters(traces: list[list[dict]], window_ms: int) -> int:
    (creation,) = select(traces[0], "create")
    size, end_ns = len(traces) // 4, creation["t"] + window_ms * NS_PER_MS
    sends = [send for a, b, send in list_sends(traces) if a // size != b // size and send["t"] < end_ns]
    return sum(count for send in sends for rumor, count in send["rumors"] if rumor == creation["id"])


def quarters(context: Context) -> None:
    """The suite's copies between quarters, in `results.json`, in the table and on the page."""
    out, flags = context.folder / "out", "--suite thesis --dim 2,4 --repeat 3 --keep traces"
    text = run(context.program, "experiment", *flags.split(), "--out", out, timeout=300).stdout
    results, counts = json.loads((out / "results.json").read_text()), defaultdict(list)
    stored = {(it["topology"], it["nodes"], it["mode"], it["repeat"]): it["copies"] for it in results["quarter_copies"]}
    for row in results["runs"]:
        topology, nodes, mode, repeat = key = row["topology"], row["nodes"], row["mode"], row["repeat"]
        folder = out / "runs" / f"{topology}-{int(math.log2(nodes))}-{mode}-{repeat}"
        copies = count_between_quarters(read_traces(folder), row["window_ms"])
        expect_stored(stored[key], copies, f"copies between quarters of {folder.name}")
        counts[topology, nodes, mode].append(copies)
    rows = re.findall(r"^ +(\S+) +(\S+) +(\S+) 16 .* -(\d+) %$", text, re.MULTILINE)
    expect(len(rows) == 9, "the table lacks a saving:", text)
    page = (out / "report.html").read_text()
    for mode, baseline, topology, percent in rows:
        saving = 100 - 100 * mean(counts[topology, 16, mode]) / mean(counts[topology, 16, baseline])
        # The program never rounds a saving up to 100 %.
        expect(abs(int(percent) - min(saving, 99)) <= 0.5, f"{mode} saves {saving} % on the {topology}:", text)
        if (mode, baseline) == ("thesis-matching", "classic"):
            verdict = f"<li>{topology} of 16 nodes: .*>{percent}&nbsp;% fewer copies between quarters"
            expect(re.search(verdict, page), "the page lacks this verdict:", verdict)
    print(f"{len(stored)} runs and {len(rows)} savings agree")


def compare_and_keep_traces(context: Context, flags: str) -> tuple[dict, list[Path]]:
    """Returns the only row of a comparison, and a directory of traces for each run.

    The program deletes the traces after each run, so this function makes hard links to them while the nodes run.
    """
    temporary, kept = context.folder / "temporary", context.folder / "kept"
    temporary.mkdir()
    words = ["compare", *flags.split(), "--format", "json", "--out", context.folder / "out"]
    with ThreadPoolExecutor() as pool:
        output = pool.submit(run, context.program, *words, env={"TMPDIR": str(temporary)}, timeout=300)
        while not output.done():
            with suppress(FileNotFoundError):
                for trace in temporary.glob("*/Node*.log"):
                    link = kept / trace.relative_to(temporary)
                    link.parent.mkdir(parents=True, exist_ok=True)
                    if not link.exists():
                        link.hardlink_to(trace)
            time.sleep(0.05)
    (row,) = json.loads(output.result().stdout)["rows"]
    return row, list(kept.iterdir())


def recount_ring(traces: list[list[dict]]) -> Counter:
    """Returns the sums over the measured broadcasts of one run."""
    events, sums = [event for trace in traces for event in trace], Counter()
    creations = sorted(select(events, "create"), key=lambda it: it["t"])[-BROADCASTS:]
    starts = {creation["id"]: creation["t"] for creation in creations}
    for rumor, start in starts.items():
        sums["time_ms"] += (max(it["t"] for it in select(events, "recv") if it["id"] == rumor) - start) / NS_PER_MS
    sends = list_sends(traces)
    before, after = (sum(it["counters"]["packets_sent"] for it in select(events, kind)) for kind in ("mark", "end"))
    expect(len(sends) == after - before, f"the traces have {len(sends)} of {after - before} datagrams")
    for a, b, send in sends:
        links = min((a - b) % RING_NODES, (b - a) % RING_NODES)
        size = links * (send["bytes"] + HEADERS_LEN)
        if copies := sum(count for rumor, count in send["rumors"] if rumor in starts):
            sums.update(copies=copies, crossings=copies * links, bytes=size)
            sums.update(total_crossings=copies * links, total_bytes=size)
        elif not send["rumors"]:
            sums.update(total_crossings=links, total_bytes=size)
    return sums


def check_row(context: Context, name: str) -> None:
    flags = f"--topology ring --nodes {RING_NODES} --interval 50ms --repeat 2 --broadcasts {BROADCASTS} --rows {name}"
    row, folders = compare_and_keep_traces(context, flags)
    row |= {f"total_{figure}": value for figure, value in row["totals"].items()}
    runs = [recount_ring(read_traces(folder)) for folder in folders]
    for figure in ("time_ms", "copies", "crossings", "bytes", "total_crossings", "total_bytes"):
        stored, true = row[figure]["mean"], mean(sums[figure] for sums in runs) / BROADCASTS
        expect(math.isclose(stored, true, abs_tol=1e-3), f"{figure} is {stored}, but the traces give {true}")
        print(f"{figure}: {true:g}")


def relays(context: Context) -> None:
    """The relays of a comparison with processes, including their acks and pings."""
    check_row(context, "relays")


def paths(context: Context) -> None:
    """The relays that follow paths, whose copies carry their subtrees."""
    check_row(context, "paths")


def pruned(context: Context) -> None:
    """The pruned trees with which the relays are compared, including their ids."""
    check_row(context, "pruned")


if __name__ == "__main__":
    main(quarters, relays, paths, pruned)
