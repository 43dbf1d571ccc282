#!/usr/bin/env python3
"""Files shrink when their data is deleted, and a repair does not fill the disk. Needs root, to mount small disks."""

import argparse
import os
import shutil
import time
from pathlib import Path

from harness import Context, Node, enter_namespaces, expect, main, run, wait_until

MIB = 1 << 20
VALUE_LEN = 400_000


def mount_disk(context: Context) -> Path:
    enter_namespaces(mount=True)
    disk = context.folder / "disk"
    disk.mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=200m", "disk", disk)
    return disk


def leave_free(disk: Path, free: int) -> None:
    """Resizes a disk so that it has `free` bytes of free space."""
    run("mount", "-o", f"remount,size={shutil.disk_usage(disk).used + free}", disk)


def length_of(folder: Path) -> int:
    """Returns the total length of a folder's files in bytes, including their holes."""
    return sum(file.stat().st_size for file in data_files(folder))


def used_by(folder: Path) -> int:
    """Returns the bytes that a folder's files take on the disk."""
    return sum(file.stat().st_blocks * 512 for file in data_files(folder))


def data_files(folder: Path) -> list[Path]:
    return [*folder.glob("cell.*"), *folder.glob("store.*")]


def damaged_server_on_half_full_disk(context: Context) -> None:
    """A server that has lost its journal is restored, though its disk has no space for a copy of its files."""
    disk = mount_disk(context)
    cell = context.cell()
    server = cell["a"]
    server.data_dir = disk / "a"
    cell.start()
    for index in range(25):
        cell.put(f"long/{index}", os.urandom(VALUE_LEN))
    server.kill()
    (disk / "a/cell.journal").unlink()
    leave_free(disk, shutil.disk_usage(disk).used * 2 // 3)
    server.start()
    server.wait_ready()
    expect("keeps no copy" in server.log(), "the server does not say that there is no copy")
    expect(not list(disk.glob("a/damaged-*")), "a partial copy is left")
    wait_until(lambda: server.put("/v1/kv/later", "x").ok, "the server takes writes")


def damaged_node_on_half_full_disk(context: Context) -> None:
    """A node that has lost commits gets them from another node, though its disk has no space for a copy of its file."""
    disk = mount_disk(context)
    other = context.node("other")
    node = context.node("a", "--fsync", "always", join=[other], data_dir=disk / "a")
    node.wait_ready()
    for index in range(25):
        expect(node.put(f"/kv/{index}", os.urandom(VALUE_LEN)).ok, "a write is refused")
    node.kill()
    older = (disk / "a/store.redb").read_bytes()
    node.start()
    wait_until(lambda: node.put("/kv/last", "x").ok, "the node takes a write")
    wait_until(lambda: other.get("/kv/last").ok, "the other node has the write")
    node.kill()
    (disk / "a/store.redb").write_bytes(older)
    leave_free(disk, shutil.disk_usage(disk).used * 2 // 3)
    node.start()
    node.wait_ready()
    wait_until(lambda: node.get("/kv/last").ok, "the node has the lost write again")
    expect("keeps no copy" in node.log(), "the node does not say that there is no copy")
    expect(not list(disk.glob("a/*damaged*")), "a partial copy is left")


def recover_on_half_full_disk(context: Context) -> None:
    """`cell recover` asks for space and leaves nothing behind if the old file's copy or the new cell does not fit."""
    disk = mount_disk(context)
    cell = context.cell(["a", "b"])
    folder = cell["a"].data_dir = disk / "a"
    cell.start()
    for index in range(25):
        cell.put(f"long/{index}", os.urandom(VALUE_LEN))
    cell["a"].stop()
    cell["b"].kill()
    recover = ("cell", "recover", "--data-dir", folder, "--lost", "b")
    database_len = (folder / "cell.redb").stat().st_size
    for free, what in [(database_len // 2, "cannot be copied"), (database_len + MIB, "cannot be written")]:
        leave_free(disk, free)
        output = context.cli(*recover)
        expect(not output.ok and what in output.text and "make room" in output.text, "the fix is not named:", output)
        expect(not list(folder.glob("lost-*")), "a copy is left")
    leave_free(disk, 100 * MIB)
    output = context.cli(*recover)
    expect(output.ok and "25 keys" in output.text, "the cell is not recovered:", output)


def first_start_on_full_disk(context: Context) -> None:
    """A node that had no space for its new store starts when there is some, and takes writes when there is enough."""
    disk = mount_disk(context)
    (disk / "other").write_bytes(bytes(MIB))
    leave_free(disk, 0)
    node = Node(context.program, context.folder, "a", data_dir=disk / "a")
    node.start()
    expect(node.wait() == 1 and "make room" in node.log(), "the node does not ask for space")
    leave_free(disk, 3 * MIB)
    node.start()
    wait_until(lambda: "is full" in node.get("/readyz").text, "/readyz says that the disk is full")
    expect(node.put("/kv/key", "x").status == 507, "a write is not refused")
    leave_free(disk, 20 * MIB)
    wait_until(lambda: node.put("/kv/key", "x").ok, "the node takes writes")


def cleanup_on_nearly_full_disk(context: Context) -> None:
    """A node drops tombstones that lie on every page of its file, though its disk has no space for a copy of those pages."""
    disk = mount_disk(context)
    node = context.node("a", data_dir=disk / "a")
    node.wait_ready()
    with node.redis() as redis:
        for first in range(0, 10_000, 500):
            keys = [f"{number:05}".ljust(200, "x") for number in range(first, first + 500)]
            redis.pipeline([("MSET", key, "x", key[:5], "x" * 2_000) for key in keys])
            redis.call("DEL", *keys)
    node.stop()
    leave_free(disk, 12 * MIB)
    node.flags += ["--tombstone-memory", "1mb"]
    node.start()
    node.wait_listening()
    wait_until(lambda: node.metrics().value("rumormill_kv_deleted") < 5_000, "the tombstones are dropped")
    # The last commit follows within a second.
    time.sleep(2)
    expect(node.put("/kv/key", "x").ok, "the node refuses writes:", node.get("/readyz"))


def rename_on_nearly_full_disk(context: Context) -> None:
    """A node renames a large hash and goes on, though its disk has no space for a second copy of that hash."""
    disk = mount_disk(context)
    node = context.node("a", data_dir=disk / "a")
    node.wait_ready()
    with node.redis() as redis:
        for first in range(0, 6_000, 200):
            redis.pipeline([("HSET", "old", str(field), "x" * 2_100) for field in range(first, first + 200)])
        leave_free(disk, 18 * MIB)
        # The node looks at the free space after each commit.
        redis.call("SET", "before", "x")
        redis.call("RENAME", "old", "new")
        expect(redis.call("HLEN", "new") == 6_000, "fields are lost")
    expect(node.put("/kv/key", "x").ok, "the node refuses writes:", node.get("/readyz"))


def cell_files_shrink(context: Context) -> None:
    """A server's files are under 100 MiB after all keys were deleted and the server was restarted."""
    cell = context.cell(["a"]).start()
    server, folder = cell["a"], context.folder / "a"
    count, longest = context.args.mib * MIB // VALUE_LEN, 0
    for index in range(count * context.args.rounds):
        cell.put(f"long/{index % count}", os.urandom(VALUE_LEN))
        longest = max(longest, used_by(folder))
    expect(length_of(folder) > 100 * MIB, "the files never grew")
    expect(server.request("DELETE", "/v1/kv/long/?recurse").ok, "the delete is refused")
    cell.put("kept", "x")
    server.restart()
    server.wait_ready(120)
    wait_until(lambda: length_of(folder) < 100 * MIB, lambda: f"the files shrink: {length_of(folder)} bytes", 120)
    expect(server.get("/v1/kv/kept?raw").body == b"x", "a key is lost")
    print(f"{context.args.mib} MiB took up to {longest // MIB} MiB, and {length_of(folder) // MIB} MiB are left")


def node_files_shrink(context: Context) -> None:
    """The same holds for a node."""
    folder = context.folder / "a"
    node = context.node("a", data_dir=folder)
    wait_until(lambda: node.put("/kv/kept", "x").ok, "the node takes writes")
    count, longest = context.args.mib * MIB // VALUE_LEN, 0
    for index in range(count * context.args.rounds):
        expect(node.put(f"/kv/{index % count}", os.urandom(VALUE_LEN), timeout=60).ok, "a write is refused")
        longest = max(longest, used_by(folder))
    wait_until(lambda: length_of(folder) > 100 * MIB, "the files grow")
    for index in range(count):
        expect(node.request("DELETE", f"/kv/{index}", timeout=60).ok, "a delete is refused")
    node.restart()
    wait_until(lambda: node.get("/kv/kept").body == b"x", "the node has its key", 120)
    expect(length_of(folder) < 100 * MIB, "the files do not shrink:", length_of(folder))
    print(f"{context.args.mib} MiB took up to {longest // MIB} MiB, and {length_of(folder) // MIB} MiB are left")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--mib", type=int, default=100, help="the size of the data that is written and deleted")
    parser.add_argument("--rounds", type=int, default=1, help="how often each key is written")


if __name__ == "__main__":
    main(
        damaged_server_on_half_full_disk,
        damaged_node_on_half_full_disk,
        recover_on_half_full_disk,
        first_start_on_full_disk,
        cleanup_on_nearly_full_disk,
        rename_on_nearly_full_disk,
        cell_files_shrink,
        node_files_shrink,
        add_arguments=add_arguments,
    )
