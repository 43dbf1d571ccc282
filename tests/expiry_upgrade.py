#!/usr/bin/env python3
"""Expired values that have lost their bytes lose and revive nothing beside nodes of the previous release."""

import argparse
import time
from pathlib import Path

from harness import Context, Node, expect, main, wait_until

# A node with this flag rejects the messages of the others, as if it had no network.
ALONE = ("--label", "alone")
SECRET = "s" * 50_000


def call(node: Node, *commands: str) -> None:
    with node.redis() as client:
        for command in commands:
            client.call(*command.split())


def wait_for_values(nodes: list[Node], values: dict[str, str], timeout: float = 30) -> None:
    def read(node: Node) -> dict[str, str]:
        with node.redis() as client:
            return {key.decode(): (client.call("GET", key) or b"").decode() for key in client.call("KEYS", "*")}

    wait_until(
        lambda: all(read(node) == values for node in nodes),
        lambda: f"the keys are right: {[sorted(read(node)) for node in nodes]}",
        timeout,
    )


def restart(node: Node, *flags: str) -> None:
    node.restart(*flags)
    # A node that is alone on purpose never becomes ready, but it serves clients.
    wait_until(lambda: node.get("/kv").ok, f"{node.name} has loaded its keys", 60)


def absent_old_node(context: Context) -> None:
    """An old node returns after a new node has stripped values, gets the stamps through another old node, and is upgraded."""
    a, b, c = (Node(context.args.released, context.folder, name, data_dir=context.folder / name) for name in "abc")
    b.join, c.join = [a], [a, b]
    restart(a)
    restart(b)
    call(a, f"SET extended {SECRET}", "SET deleted v", "SET expired v", "SET kept v")
    wait_for_values([a, b], {"extended": SECRET, "deleted": "v", "expired": "v", "kept": "v"})
    restart(b, *ALONE)
    a.program = context.program
    restart(a)
    call(b, "SET replaced older")
    call(a, f"SET replaced {SECRET} EX 1", "EXPIRE extended 1", "EXPIRE expired 1", "DEL deleted")
    time.sleep(0.01)
    call(b, "EXPIRE extended 3600")
    wait_for_values([a], {"kept": "v"})
    restart(a)
    wait_until(lambda: a.metrics().value("rumormill_kv_tombstone_bytes") < 1_000, "a has stripped the values", 120)

    restart(c)
    wait_for_values([c], {"kept": "v"})
    a.stop()
    b.join = [c]
    restart(b)
    # b still holds the bytes of `expired`, and must take that key's expiry from the stripped value.
    values = {"extended": SECRET, "kept": "v"}
    wait_for_values([b, c], values)
    for node in (a, b, c):
        node.program, node.join = context.program, [b, c]
        restart(node)
        wait_for_values([a, b, c], values)
        expect(node.metrics().value("rumormill_kv_repairs_total") == 0, "the self-check was needed at", node.name)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--from", dest="released", type=Path, required=True, help="kv-demo of the previous release")


if __name__ == "__main__":
    main(absent_old_node, add_arguments=add_arguments)
