#!/usr/bin/env python3
"""Clusters of a release roll to this program under load, and lose no acknowledged write.

The clusters are encrypted from the start, or get their gossip key after the upgrade. The latter scenario needs root.
"""

import argparse
import itertools
import re
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from harness import (
    Cell,
    Context,
    HttpConnection,
    Node,
    enter_namespaces,
    expect,
    free_port,
    main,
    request,
    run,
    use_secure_defaults,
    wait_until,
)

NOISE = "Noise_NNpsk0_25519_AESGCM_SHA256"
# Just longer than a message of Noise.
LONG_VALUE = bytes(range(256)) * 260
TOKEN = "s3cret"

# A server, and the query string that selects a datacentre.
Route = tuple[Node, str]


class Writer(threading.Thread):
    """Writes new keys at one member, and records which writes were acknowledged. `path` has `{}` in place of the key."""

    def __init__(self, member: Node, path: str, prefix: str) -> None:
        super().__init__()
        self.member, self.path, self.prefix = member, path, prefix
        self.acknowledged: list[str] = []
        self.is_over = threading.Event()

    def run(self) -> None:
        for turn in itertools.count():
            if self.is_over.wait(0.02):
                return
            key = f"{self.prefix}/{turn}"
            if (response := self.member.put(self.path.format(key), key)).ok and response.body != b"false":
                self.acknowledged.append(key)


@contextmanager
def running(writers: Sequence[Writer]) -> Iterator[None]:
    for writer in writers:
        writer.start()
    try:
        yield
    finally:
        for writer in writers:
            writer.is_over.set()
        for writer in writers:
            writer.join()


def wait_for_progress(writers: Sequence[Writer]) -> None:
    goals = [len(writer.acknowledged) + 10 for writer in writers]
    for writer, goal in zip(writers, goals, strict=True):
        what = f"{writer.member.name} acknowledges writes at {writer.path}"
        wait_until(lambda writer=writer, goal=goal: len(writer.acknowledged) >= goal, what, 60)


@contextmanager
def load(routes: Sequence[Route]) -> Iterator[Callable[[], None]]:
    """Writes new keys along each route, and checks at the end that each route reads all that it had acknowledged.

    Yields a function that waits until every route has acknowledged more writes, and one has carried a long value.
    """
    writers = [Writer(server, "/v1/kv/{}?" + query, f"load/{number}") for number, (server, query) in enumerate(routes)]
    long_routes = itertools.cycle(routes)

    def wait_for_writes() -> None:
        wait_for_progress(writers)
        pass_long_value(*next(long_routes))

    with running(writers):
        yield wait_for_writes
    for (server, query), writer in zip(routes, writers, strict=True):
        lost = set(writer.acknowledged) - set(server.get(f"/v1/kv/load/?keys&consistent&{query}").json())
        expect(not lost, f"{len(lost)} writes through {server.name} are lost:", sorted(lost)[:5])
    print(f"{sum(len(it.acknowledged) for it in writers)} writes to the cell were acknowledged, and none is lost")


@contextmanager
def store_load(nodes: Sequence[Node]) -> Iterator[Callable[[], None]]:
    """Like `load`, but for the nodes' own store. In the end, every node must have all acknowledged keys."""
    writers = [Writer(node, "/kv/{}", node.name) for node in nodes]
    with running(writers):
        yield partial(wait_for_progress, writers)
    keys = [key for writer in writers for key in writer.acknowledged]
    for node in nodes:
        connection = HttpConnection(node.host, node.http_port)
        for key in keys:
            read = partial(connection.request, "GET", f"/kv/{key}", None, node.headers)
            wait_until(lambda read=read, key=key: read().text == key, f"{node.name} has the key {key}")
    print(f"{len(keys)} writes to the store were acknowledged, and none is lost")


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
    cell = Cell(old, context.folder, flags=context.key_flags()).start()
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
    flags, wan = context.key_flags(), [f"127.0.0.1:{free_port()}" for _ in range(2)]

    def start_datacentre(name: str, address: str) -> Node:
        own = ["--datacenter", name, "--wan-bind", address, "--wan-join", ",".join(wan)]
        return Cell(old, context.folder, [name], flags=[*flags, *own]).start()[name]

    east, west = start_datacentre("east", wan[0]), start_datacentre("west", wan[1])
    with load([(east, "dc=west"), (west, "dc=east")]) as wait_for_writes:
        wait_for_writes()
        for server, program in (east, new), (west, new), (east, old), (east, new):
            replace(server, program)
            wait_for_writes()


def start_open_cluster(context: Context) -> tuple[list[Node], Cell]:
    """Starts three nodes without data directories and a cell, all of the release, beyond loopback and without a key."""
    cell = Cell(context.args.released, context.folder, serves_redis=False)
    nodes = [Node(context.args.released, context.folder, f"n{it}", join=list(cell), serves_redis=False) for it in "123"]
    for number, member in enumerate([*cell, *nodes], 1):
        member.host, member.headers = f"192.0.2.{number}", {"X-Consul-Token": TOKEN}
        member.env["KV_DEMO_INSECURE"] = "gossip,http,dns,loopback"
        run("ip", "address", "add", f"{member.host}/24", "dev", "lo")
    for server in cell:
        server.env["KV_DEMO_HTTP_TOKEN"] = TOKEN
    cell.start()
    for node in nodes:
        # Without a gossip key, a node passes a client's token only to the servers that this flag lists.
        node.flags += ["--cell", ",".join(server.http_address for server in cell)]
        node.start()
    for node in nodes:
        node.wait_ready()
        wait_until(lambda node=node: node.get("/members").json()["live"] == 6, f"{node.name} lists all members")
    return nodes, cell


def open_cluster(context: Context) -> None:
    """A cluster without a key is upgraded, and then encrypted in three rounds, as the guides say."""
    enter_namespaces(network=True)
    nodes, cell = start_open_cluster(context)
    members, routes = [*nodes, *cell], [(nodes[0], ""), (nodes[-1], ""), (cell["a"], "")]

    def wait_for_cell() -> None:
        status = [context.program, "cell", "status", "--http", cell["c"].http_address]
        wait_until(lambda: run(*status, env={"KV_DEMO_HTTP_TOKEN": TOKEN}, check=False).ok, "the cell is healthy", 60)

    with load(routes) as wait_for_cell_writes, store_load(nodes) as wait_for_store_writes:

        def roll(*flags: str | Path, splits_cell: bool = False) -> None:
            for member in members:
                expect(member.stop() == 0, f"{member.name} does not stop cleanly")
                member.program = context.program
                member.start(*flags)
                if member in nodes:
                    member.wait_ready(60)
                    wait_for_store_writes()
                elif splits_cell:
                    member.wait_listening()
                else:
                    wait_for_cell()
            wait_for_cell()
            wait_for_cell_writes()

        wait_for_store_writes()
        wait_for_cell_writes()
        roll()

        keys = context.key_flags()
        # A server with a key cannot reach the servers without one, so this round waits only after the last server.
        roll(*keys, "--verify-incoming", "off", "--verify-outgoing", "off", splits_cell=True)
        roll(*keys, "--verify-incoming", "off")
        for member in members:
            member.env["KV_DEMO_HTTP_TOKEN"] = TOKEN
            del member.env["KV_DEMO_INSECURE"]
        roll(*keys)

    for member in members:
        expect(request(member.host, member.http_port, "GET", "/members").status in (401, 403), f"{member.name} is open")
    outsider = context.node("outsider", "--insecure", "gossip,http", join=members, host="192.0.2.1", serves_redis=False)
    wait_until(lambda: "--encrypt-key-file" in outsider.cli("doctor").text, "a node without the key is turned away")
    expect(outsider.get("/members").json()["live"] == 1, "a node without the key has joined")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--from", dest="released", type=Path, required=True, help="the path of the released kv-demo")


if __name__ == "__main__":
    use_secure_defaults()
    main(one_cell, two_datacentres, open_cluster, add_arguments=add_arguments)
