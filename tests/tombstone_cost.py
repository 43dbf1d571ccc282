#!/usr/bin/env python3
"""Measures what deleted and expired keys cost a node that has 100 live keys, beside an earlier release.

Each line of the output has a scenario, a measure, this program's figure and that of the release. The script judges nothing.
"""

import argparse
import os
import statistics
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from harness import Context, Node, enter_namespaces, expect, main

LIVE_KEYS = 100
SESSION = bytes(1_000)
MIB = 1 << 20


def name_keys(first: int, count: int) -> list[str]:
    """Returns keys whose sorted order differs from the order in which they are written, as with random ids."""
    return [f"job/{number * 0x9E3779B97F4A7C15 % 2**64:016x}" for number in range(first, first + count)]


def send(nodes: list[Node], commands: Sequence[Sequence[str | bytes]]) -> None:
    for node in nodes:
        with node.redis() as client:
            replies = client.pipeline(commands)
        expect(not any(isinstance(reply, Exception) for reply in replies), "a command has failed:", replies)


def start_both(context: Context) -> list[Node]:
    # In a network of its own, the loopback counts only the traffic of these nodes.
    enter_namespaces(network=True)
    programs = {"new": context.program, "old": context.args.released.resolve()}
    # Releases differ in their default policy, and the figures must not depend on it.
    nodes = [
        Node(path, context.folder, name, "--fsync", "everysec", data_dir=context.folder / name)
        for name, path in programs.items()
    ]
    for node in nodes:
        node.start()
        node.wait_ready()
    send(nodes, [("SET", key, "v") for key in name_keys(0, LIVE_KEYS)])
    return nodes


def measure_memory(node: Node) -> float:
    return int(Path(f"/proc/{node.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / MIB


def measure_disk(node: Node) -> float:
    return (node.log_path.parent / node.name / "store.redb").stat().st_blocks * 512 / MIB


def measure_listing(node: Node) -> float:
    started = time.perf_counter()
    response = node.get("/kv?prefix=job/", timeout=60)
    expect(response.text.count("job/") == LIVE_KEYS, "the listing is wrong:", response)
    return (time.perf_counter() - started) * 1_000


def measure_backup(node: Node) -> float:
    path = node.log_path.with_suffix(".backup")
    output = node.cli("backup", path, timeout=300)
    expect(output.ok, "the backup has failed:", output.text)
    return path.stat().st_size / MIB


def count_loopback_bytes() -> int:
    return int(Path("/proc/net/dev").read_text().partition("lo:")[2].split()[0])


def measure_join(node: Node) -> float:
    before = count_loopback_bytes()
    newcomer = Node(node.program, node.log_path.parent, f"{node.name}-newcomer", join=[node])
    newcomer.start()
    newcomer.wait_ready(300)
    traffic = count_loopback_bytes() - before
    expect(newcomer.metrics().value("rumormill_kv_keys") == LIVE_KEYS, "the newcomer lacks keys")
    newcomer.stop()
    return traffic / 1e6


def measure_restart(node: Node) -> float:
    node.restart()
    node.wait_ready(300)
    ticks = Path(f"/proc/{node.pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


def report(scenario: str, nodes: list[Node]) -> None:
    measures: list[tuple[str, Callable[[Node], float], int]] = [
        ("resident memory in MiB", measure_memory, 1),
        ("disk in MiB", measure_disk, 1),
        ("first listing in ms", measure_listing, 1),
        ("repeated listing in ms", measure_listing, 5),
        ("backup in MiB", measure_backup, 1),
        ("traffic of a join in MB", measure_join, 1),
        ("processor time of a restart in s", measure_restart, 3),
    ]
    for title, measure, count in measures:
        rounds = [[measure(node) for node in nodes] for _ in range(count)]
        medians = [f"{statistics.median(figures):.2f}" for figures in zip(*rounds, strict=True)]
        print(scenario, title, *medians, sep="; ", flush=True)


def control(context: Context) -> None:
    """No key has been deleted."""
    report("control", start_both(context))


def deletes(context: Context) -> None:
    """780 000 keys have been set and deleted."""
    nodes = start_both(context)
    for first in range(LIVE_KEYS, LIVE_KEYS + 780_000, 1_000):
        keys = name_keys(first, 1_000)
        send(nodes, [("MSET", *(word for key in keys for word in (key, "v"))), ("DEL", *keys)])
    time.sleep(10)
    report("deletes", nodes)


def expiries(context: Context) -> None:
    """103 000 sessions of 1 kB expired two minutes ago."""
    nodes = start_both(context)
    for first in range(LIVE_KEYS, LIVE_KEYS + 103_000, 1_000):
        send(nodes, [("SET", key, SESSION, "EX", "10") for key in name_keys(first, 1_000)])
    time.sleep(130)
    report("expiries", nodes)


def sessions(context: Context) -> None:
    """For ten minutes, 200 sessions of 1 kB begin each second, and last ten seconds."""
    run_sessions(context, "sessions", 600, 20)


def many_sessions(context: Context) -> None:
    """For five minutes, 5 000 such sessions begin each second."""
    run_sessions(context, "many-sessions", 300, 500)


def run_sessions(context: Context, scenario: str, seconds: int, per_step: int) -> None:
    nodes = start_both(context)
    before, started = [measure_memory(node) for node in nodes], time.monotonic()
    for step in range(10 * seconds):
        send(nodes, [("SET", key, SESSION, "EX", "10") for key in name_keys(LIVE_KEYS + per_step * step, per_step)])
        time.sleep(max(0, started + (step + 1) / 10 - time.monotonic()))
    growths = [f"{measure_memory(node) - start:.2f}" for node, start in zip(nodes, before, strict=True)]
    print(scenario, "growth of resident memory in MiB", *growths, sep="; ")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--beside", dest="released", type=Path, required=True, help="kv-demo of the earlier release")


if __name__ == "__main__":
    main(control, deletes, expiries, sessions, many_sessions, add_arguments=add_arguments)
