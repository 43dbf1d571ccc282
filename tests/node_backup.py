#!/usr/bin/env python3
"""The backup and the restore of the nodes' store, as `docs/how-to/store.md` describes them."""

import json
import shutil
import time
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


def start_voters(context: Context, algorithm: str) -> list[Node]:
    flags = ["--election", algorithm, "--expect", "3"]
    nodes = [context.node(name, *flags, data_dir=context.folder / name) for name in "abc"]
    for node in nodes:
        node.join = [other for other in nodes if other is not node]
        expect(node.cli("join", node.join[0].gossip_address).ok, f"{node.name} cannot join")
    return nodes


def read_epoch(node: Node) -> int | None:
    response = node.get("/leader")
    return (response.json()["basis"] or {}).get("quorum", {}).get("epoch") if response.ok else None


def wait_for_epoch(nodes: Sequence[Node], after: int = 0) -> int:
    """Waits until all `nodes` follow the leader of one epoch, and returns that epoch."""

    def agreed() -> int | None:
        epochs = {read_epoch(node) or 0 for node in nodes}
        return min(epochs) if len(epochs) == 1 and min(epochs) > after else None

    return wait_until(agreed, f"{[node.name for node in nodes]} follow a leader of an epoch above {after}")


def restore_one_voter(context: Context, algorithm: str, is_whole_directory: bool) -> None:
    """`a` and `b` elect a leader while `c` is down. Then `a` is restored, and meets only `c`."""
    a, b, c = start_voters(context, algorithm)
    first = wait_for_epoch([a, b, c])
    backup = context.folder / "backup"
    backup.mkdir()
    if not is_whole_directory:
        wait_until(lambda: a.cli("backup", backup / "store.redb").ok, "the running node is backed up")
    for node in (a, b, c):
        node.kill()
    if is_whole_directory:
        shutil.copytree(context.folder / "a", backup, dirs_exist_ok=True)
    a.start()
    b.start()
    forgotten = wait_for_epoch([a, b], first)
    a.kill()
    b.kill()

    a.data_dir = backup
    a.start()
    c.start()
    a.wait_listening()
    wait_until(lambda: len(a.get("/members").json()["members"]) > 1, "a and c have met")
    # Two voters that trust their votes elect a leader within two seconds.
    deadline = time.monotonic() + 4
    while time.monotonic() < deadline:
        epoch = read_epoch(c)
        expect(epoch is None, "a leader is elected with the restored vote, in the epoch", epoch)
        time.sleep(0.05)
    expect("takes no part in elections" in a.log(), "the log does not explain why there is no leader")
    b.start()
    wait_for_epoch([a, b, c], forgotten)
    # The restored node is a full voter again, also after a restart.
    b.kill()
    a.restart()
    wait_for_epoch([a, c], forgotten)


def voter_on_a_new_disk(context: Context) -> None:
    """A voter that has only a backup of its store does not vote again in an epoch that it has forgotten."""
    restore_one_voter(context, "votes", is_whole_directory=False)


def voter_from_a_copy(context: Context) -> None:
    """Neither does a voter whose whole data directory is an older copy."""
    restore_one_voter(context, "zookeeper", is_whole_directory=True)


if __name__ == "__main__":
    main(one_node, three_nodes, stopped_node, voter_on_a_new_disk, voter_from_a_copy)
