#!/usr/bin/env python3
"""Encrypted cells of a release roll to this program under load, and lose no acknowledged write."""

import argparse
import itertools
import re
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from harness import Cell, Context, Node, expect, free_port, main, wait_until

NOISE = "Noise_NNpsk0_25519_AESGCM_SHA256"
# Just longer than a message of Noise.
LONG_VALUE = bytes(range(256)) * 260

# A server, and the query string that selects a datacentre.
Route = tuple[Node, str]


def key_flags(context: Context) -> list[str | Path]:
    path = context.folder / "keys"
    path.touch(0o600)
    path.write_text(context.cli("keygen").stdout)
    return ["--encrypt-key-file", path]


@contextmanager
def load(routes: Sequence[Route]) -> Iterator[Callable[[], None]]:
    """Writes new keys along each route, and checks at the end that each route reads all that it had acknowledged.

    Yields a function that waits until every route has acknowledged more writes, and one has carried a long value.
    """
    stop = threading.Event()
    acknowledged: list[list[str]] = [[] for _ in routes]
    long_routes = itertools.cycle(routes)

    def write(number: int) -> None:
        server, query = routes[number]
        for turn in itertools.count():
            if stop.wait(0.02):
                return
            key = f"load/{number}/{turn}"
            if server.put(f"/v1/kv/{key}?{query}", key).body == b"true":
                acknowledged[number].append(key)

    def wait_for_writes() -> None:
        goals = [len(keys) + 10 for keys in acknowledged]
        for (server, _), keys, goal in zip(routes, acknowledged, goals, strict=True):
            wait_until(lambda keys=keys, goal=goal: len(keys) >= goal, f"{server.name} acknowledges writes", 60)
        pass_long_value(*next(long_routes))

    threads = [threading.Thread(target=write, args=[number]) for number in range(len(routes))]
    for thread in threads:
        thread.start()
    try:
        yield wait_for_writes
    finally:
        stop.set()
        for thread in threads:
            thread.join()
    for (server, query), keys in zip(routes, acknowledged, strict=True):
        lost = set(keys) - set(server.get(f"/v1/kv/load/?keys&consistent&{query}").json())
        expect(not lost, f"{len(lost)} writes through {server.name} are lost:", sorted(lost)[:5])
    print(f"{sum(map(len, acknowledged))} writes were acknowledged, and none is lost")


def pass_long_value(server: Node, query: str) -> None:
    path = f"/v1/kv/long?raw&{query}"
    wait_until(lambda: server.put(path, LONG_VALUE).ok, f"{server.name} takes a long value")
    wait_until(lambda: server.get(path).body == LONG_VALUE, f"{server.name} returns the long value")


def replace(server: Node, program: Path) -> None:
    expect(server.stop() == 0, f"{server.name} does not stop cleanly")
    server.program = program
    server.start()
    server.wait_ready()


def encryptions(server: Node) -> set[str]:
    """Returns the kinds of encryption of the latest connection to each other server."""
    found = re.findall(r"server at (\S+) uses (\S+)", server.log(latest_run=True))
    return set(dict(found).values())


def one_cell(context: Context) -> None:
    """Three servers are upgraded one by one. One is rolled back on the way, before the cell may raise its log format."""
    old, new = context.args.released, context.program
    cell = Cell(old, context.folder, flags=key_flags(context)).start()
    a, b, c = cell
    with load([(server, "") for server in cell]) as wait_for_writes:
        wait_for_writes()
        replace(a, new)
        wait_for_writes()
        expect(encryptions(a) == {NOISE}, "a reaches the old servers by", encryptions(a))
        for server, program in (b, new), (a, old), (c, new), (a, new):
            replace(server, program)
            wait_for_writes()
        # If this program has a newer log format, the cell now raises it. The upgraded server must reopen its files.
        replace(b, new)
        wait_for_writes()
        # Only a leader is sure to connect to all other servers.
        for server in cell:
            cell.transfer_leadership(server.name)
            wait_for_writes()
            expect(encryptions(server) == {NOISE}, f"{server.name} uses", encryptions(server))


def two_datacentres(context: Context) -> None:
    """Requests pass in both directions between datacentres of different versions, also after a rollback."""
    old, new = context.args.released, context.program
    flags, wan = key_flags(context), [f"127.0.0.1:{free_port()}" for _ in range(2)]

    def start_datacentre(name: str, address: str) -> Node:
        own = ["--datacenter", name, "--wan-bind", address, "--wan-join", ",".join(wan)]
        return Cell(old, context.folder, [name], flags=[*flags, *own]).start()[name]

    east, west = start_datacentre("east", wan[0]), start_datacentre("west", wan[1])
    with load([(east, "dc=west"), (west, "dc=east")]) as wait_for_writes:
        wait_for_writes()
        for server, program in (east, new), (west, new), (east, old), (east, new):
            replace(server, program)
            wait_for_writes()


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--from", dest="released", type=Path, required=True, help="the path of the released kv-demo")


if __name__ == "__main__":
    main(one_cell, two_datacentres, add_arguments=add_arguments)
