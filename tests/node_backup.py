#!/usr/bin/env python3
"""The backup and the restore of the nodes' store, as `docs/how-to/store.md` describes them."""

import json
import shutil
from collections.abc import Sequence

from harness import Context, Node, expect, main, wait_until


def list_services(node: Node) -> set[str]:
    """Returns the names of all services, or none while the node refuses to answer because it has just started."""
    response = node.get("/v1/catalog/services")
    return set(response.json()) if response.ok else set()


def back_up_and_restore(context: Context, names: Sequence[str], is_running: bool = True) -> None:
    nodes: list[Node] = []
    for name in names:
        nodes.append(context.node(name, join=nodes[:1], data_dir=context.folder / name))
    first, backup = nodes[0], context.folder / "backup.redb"
    store = context.folder / first.name / "store.redb"

    def wait_for_value(key: str, status: int) -> None:
        wait_until(lambda: all(it.get(f"/kv/{key}").status == status for it in nodes), f"{key} has status {status}")

    wait_until(lambda: first.put("/kv/precious", "x").ok, "the first node takes writes")
    wait_for_value("precious", 200)
    if is_running:
        wait_until(lambda: first.cli("backup", backup).ok, "the running node is backed up")
    else:
        first.stop()
        shutil.copy(store, backup)
        first.start()
    wait_until(lambda: first.request("DELETE", "/kv/precious").ok, "the key is deleted")
    expect(nodes[-1].put("/kv/later", "x").ok, "a write is refused")
    for node in nodes:
        expect(node.put("/v1/agent/service/register", json.dumps({"Name": node.name})).ok, "a service is refused")
    wait_for_value("precious", 404)
    wait_for_value("later", 200)

    for node in nodes:
        node.stop()
    shutil.copy(backup, store)
    for node in nodes[1:]:
        for file in ("store.redb", "store.watermark"):
            (context.folder / node.name / file).unlink()
    for node in nodes:
        node.start()
        node.wait_listening()

    wait_for_value("precious", 200)
    wait_for_value("later", 404)
    for node in nodes:
        wait_until(lambda node=node: list_services(node) >= set(names), "all services are back")
        expect("damaged" not in node.log() and "ERROR" not in node.log(), f"{node.name} logs an error")


def one_node(context: Context) -> None:
    """A node without others starts from its backup."""
    back_up_and_restore(context, ["a"])


def three_nodes(context: Context) -> None:
    """A deleted key is back at all nodes, later writes are gone, and every node keeps its services."""
    back_up_and_restore(context, ["a", "b", "c"])


def stopped_node(context: Context) -> None:
    """A copy of a stopped node's file is a backup, too."""
    back_up_and_restore(context, ["a", "b"], is_running=False)


if __name__ == "__main__":
    main(one_node, three_nodes, stopped_node)
