#!/usr/bin/env python3
"""Lets a released program write the files for the tests of old formats, and copies them into the repository.

Run this once after each release, with `.ci/run record-formats`. The tests that read the files are in
server/node/src/disk/tests.rs, server/node/src/services/saved.rs, server/node/src/node/uptime_file.rs,
server/cell/src/disk/formats.rs and kv-demo/src/default_name.rs.
"""

import json
import shutil
import subprocess
import time
from pathlib import Path

from harness import Context, enter_namespaces, expect, main, run, wait_until

ROOT = Path(__file__).resolve().parents[1]
# A node retires at least 32 writers at a time.
VISITS = 40
# Once a minute, a node retires the writers that have been quiet for a minute.
RETIRED_WITHIN_S = 140
# Longer than all tombstones together, so that their size shows whether such a value has been stripped.
LONG_VALUE = "v" * 2_000


def folder_of_release(context: Context, parent: str) -> Path:
    version = subprocess.check_output([context.program, "--version"], text=True).split()[1]
    folder = ROOT / parent / version
    expect(not folder.exists(), "this release is already recorded in", folder)
    return folder


def node_store(context: Context) -> None:
    """A node's directory with each type of value, tombstones, stripped values, a ledger, an address book and a service."""
    target, data = folder_of_release(context, "server/node/tests/stores"), context.folder / "data"
    node = context.node("alpha", data_dir=data)
    node.wait_ready()
    # A copied store that runs without voting gets the key `idle copy`.
    expect(node.stop() == 0, "the node did not stop cleanly")
    shutil.copyfile(data / "store.redb", data / "copy")
    (data / "copy").replace(data / "store.redb")
    # The address book saves the seeds, among which a node may find itself.
    node.join = [node]
    node.start()
    node.wait_ready()
    client = node.redis()
    for command in [
        "SET k1 v1",
        "SET k2 v2",
        "DEL k2",
        "INCRBY counter 7",
        "HSET hash f v",
        "SADD set m",
        "ZADD sorted 1 m",
        "HSET hash deleted v",
        "HDEL hash deleted",
        f"SET expired {LONG_VALUE} PX 100",
        # This expiry is a write of its own, so the stripped value keeps a second stamp.
        f"SET shortened {LONG_VALUE}",
        "PEXPIRE shortened 100",
        "SET expiring v PXAT 4000000000000",
    ]:
        client.call(*command.split())
    response = node.put("/v1/agent/service/register", json.dumps({"Name": "web", "Port": 8080, "Tags": ["v2"]}))
    expect(response.ok, "the service is refused:", response)

    # Without a data directory, each start is a new writer.
    visitor = context.node("visitor", join=[node])
    for visit in range(1, VISITS + 1):
        visitor.restart()
        visitor.wait_ready()
        visitor.redis().call("INCR", "visits")
        wait_until(lambda count=visit: client.call("GET", "visits") == b"%d" % count, "the write arrives")
    visitor.stop()
    # A node does not report a retirement. The test that reads this store fails if there was none.
    time.sleep(RETIRED_WITHIN_S)
    expect(node.metrics().value("rumormill_kv_tombstone_bytes") < len(LONG_VALUE), "the values are not stripped")

    # The address book gets each kind of entry: a live node, a server, and the visitor, which has left.
    server = context.cell(["server"]).start()["server"]
    context.node("beta", join=[node, server]).wait_ready()
    wait_until(lambda: server.gossip_address.encode() in (data / "store.redb").read_bytes(), "the server is saved", 60)
    expect(node.stop() == 0, "the node did not stop cleanly")

    target.mkdir()
    for name in ["store.redb", "store.watermark", "services.json", "node.uptime"]:
        shutil.copyfile(data / name, target / name)


def incomplete_store(context: Context) -> None:
    """The store of a new node that was stopped before its seed had answered."""
    target, data = folder_of_release(context, "server/node/tests/incomplete-stores"), context.folder / "data"
    seed = context.node("seed")
    seed.stop()
    node = context.node("alpha", join=[seed], data_dir=data)
    node.wait_listening()
    node.stop()

    target.mkdir(parents=True)
    for name in ["store.redb", "store.watermark"]:
        shutil.copyfile(data / name, target / name)


def cell_directory(context: Context) -> None:
    """The directory of a killed server, whose last writes are only in its journal."""
    target = folder_of_release(context, "server/cell/tests/directories")
    cell = context.cell(["a"]).start()
    server = cell["a"]
    for number in (1, 2, 3):
        cell.put(f"k{number}", f"v{number}")
    expect(server.request("DELETE", "/v1/kv/k2").ok, "the key is not deleted")
    cell.put(f"lock?acquire={cell.create_session('a')}", "held")
    server.redis().call("SET", "text", "v")
    server.redis().call("RPUSH", "list", "a", "b")
    # A write through a node has a dated ticket, which needs level 4 of the log.
    node = context.node("node", join=[server])
    wait_until(lambda: node.get("/v1/kv/k1").ok, "the node reaches the cell")
    expect(node.put("/v1/kv/dated", "v").ok, "the write through the node is refused")
    server.kill()

    target.mkdir()
    for name in ["cell.redb", "cell.watermark"]:
        shutil.copyfile(server.data_dir / name, target / name)
    # Most of the journal is reserved space, which the test appends again.
    (target / "cell.journal").write_bytes((server.data_dir / "cell.journal").read_bytes().rstrip(b"\0"))


def default_name(context: Context) -> None:
    """The choice of a node without a name, whose seed is on another network than the default route."""
    enter_namespaces(network=True)
    target, data = folder_of_release(context, "kv-demo/tests/directories"), context.folder / "data"
    for interface, address in ("nat0", "10.0.2.15/24"), ("eth1", "192.168.56.2/24"):
        run("ip", "link", "add", interface, "up", "type", "bridge")
        run("ip", "addr", "add", address, "dev", interface)
    run("ip", "route", "add", "default", "via", "10.0.2.2")
    context.spawn("node", context.program, "node", "--data-dir", data, "--join", "192.168.56.1")
    wait_until((data / "default-name").exists, "the node has chosen its name")

    target.mkdir(parents=True)
    shutil.copyfile(data / "default-name", target / "default-name")


if __name__ == "__main__":
    main(cell_directory, node_store, incomplete_store, default_name)
