#!/usr/bin/env python3
"""A data directory that is deleted, replaced, moved or overwritten while in use, or that belongs to another user. Needs root."""

import os
import shutil
from pathlib import Path

from harness import Context, Node, Server, expect, main, require_root, wait_until

OTHER_USER = 61234


def start_with_key(context: Context, *flags: str, **options) -> Node:
    node = context.node("n", *flags, data_dir=context.folder / "data", **options)
    node.wait_ready()
    expect(node.put("/kv/colour", "red").ok, "the write is refused")
    return node


def expect_refusal(member: Node, path: str) -> None:
    response = member.put(path, "lost")
    expect(not response.ok and "backup" in response.text, "the write gets no advice to take a backup:", response)
    expect("deleted" in member.get("/readyz").text, "the probe does not name the cause")
    findings = member.cli("doctor")
    expect(not findings.ok and "backup" in findings.text, "the doctor advises no backup:", findings.text)


def deleted_store(context: Context) -> None:
    """A node refuses the first write into a deleted store, still serves a backup, and does not call its leave a success."""
    node = start_with_key(context, "--fsync", "always")
    shutil.rmtree(node.data_dir)
    expect_refusal(node, "/kv/shade")
    with node.redis() as client:
        expect("deleted" in str(client.pipeline([["SET", "shade", "lost"]])), "a Redis client can write")
    expect("backup --stale" in node.get("/readyz").text, "the advice lacks the flag that an unready node needs")
    backup = context.folder / "backup"
    saved = node.cli("backup", "--stale", backup)
    expect(saved.ok and not node.data_dir.exists(), "the backup has failed, or has made a directory:", saved.text)
    left = node.cli("leave")
    expect(not left.ok and "deleted" in left.text, "the leave hides the loss:", left.text)
    node.wait()
    node.data_dir.mkdir()
    backup.rename(node.data_dir / "store.redb")
    node.start()
    node.wait_ready()
    expect(node.get("/kv/colour").body == b"red", "the backup lacks the key")


def emptied_volume(context: Context) -> None:
    """The backup of a deleted store needs no temporary directory while the data directory exists, as in a container."""
    node = start_with_key(context, "--fsync", "always", env={"TMPDIR": str(context.program)})
    shutil.rmtree(node.data_dir)
    refused = node.cli("backup", "--stale", context.folder / "backup")
    expect(not refused.ok and "make the data directory again" in refused.text, "the error has no advice:", refused.text)
    node.data_dir.mkdir()
    saved = node.cli("backup", "--stale", context.folder / "backup")
    expect(saved.ok, "the backup has failed:", saved.text)


def replaced_store(context: Context) -> None:
    """An idle node notices that a rename has replaced its store, and its leave succeeds because another node has the keys."""
    node = start_with_key(context)
    heir = context.node("heir", join=[node])
    heir.wait_ready()
    shutil.copy(node.data_dir / "store.redb", context.folder / "copy")
    (context.folder / "copy").rename(node.data_dir / "store.redb")
    wait_until(lambda: not node.is_ready(), "the node notices the replacement")
    expect_refusal(node, "/kv/shade")
    expect(node.cli("leave").ok and heir.get("/kv/colour").body == b"red", "the key was not handed over")


def replaced_directory(context: Context) -> None:
    """A node and a server refuse writes once a copy has taken the path of their directory, which still exists."""
    server = context.cell(["a"]).start()["a"]
    for member, path in (start_with_key(context), "/kv/shade"), (server, "/v1/kv/shade"):
        moved = member.data_dir.rename(member.data_dir.with_suffix(".moved"))
        shutil.copytree(moved, member.data_dir)
        expect(not member.put(path, "lost").ok, f"{member.name} acknowledges a write that its restart would lose")
        wait_until(lambda member=member: not member.is_ready(), f"{member.name} notices the replacement")
        expect_refusal(member, path)


def leave_at_once(context: Context) -> None:
    """A leave right after the deletion does not count on the disk."""
    node = start_with_key(context, "--fsync", "always")
    shutil.rmtree(node.data_dir)
    expect(not node.cli("leave").ok, "the leave hides the loss")


def moved_directory(context: Context) -> None:
    """A node and a server refuse writes while their directory is moved away, and take writes again when it is back."""
    server = context.cell(["a"]).start()["a"]
    for member, path in (start_with_key(context, "--fsync", "always"), "/kv/shade"), (server, "/v1/kv/shade"):
        moved = member.data_dir.rename(member.data_dir.with_suffix(".moved"))
        expect(not member.put(path, "lost").ok, f"{member.name} acknowledges a write that its restart would lose")
        wait_until(lambda member=member: not member.is_ready(), f"{member.name} notices the move")
        expect_refusal(member, path)
        moved.rename(member.data_dir)
        wait_until(member.is_ready, f"{member.name} notices the return")
        expect(member.put(path, "dark").ok, f"{member.name} refuses the write")
        member.restart()
        member.wait_ready()
        expect(member.get(path + "?raw" * (member is server)).body == b"dark", f"{member.name} has lost the write")


def overwritten_store(context: Context) -> None:
    """A node refuses writes once a backup has been copied over its store, and leaves that backup intact."""
    node = start_with_key(context)
    backup = context.folder / "backup"
    expect(node.cli("backup", backup).ok, "the backup has failed")
    shutil.copyfile(backup, node.data_dir / "store.redb")
    expect("overwritten" in node.put("/kv/shade", "lost").text, "the write is not refused with the cause")
    findings = node.cli("doctor")
    expect(not findings.ok and "overwritten" in findings.text, "the doctor does not name the cause:", findings.text)
    expect(not node.cli("leave").ok, "the leave hides the loss")
    node.wait()
    expect((node.data_dir / "store.redb").read_bytes() == backup.read_bytes(), "the node has written to the backup")


def overwritten_cell(context: Context) -> None:
    """A server exits once an older copy has overwritten its database or its journal, and acknowledges nothing more."""
    for name in "cell.redb", "cell.journal":
        server = context.cell([name.replace(".", "-")]).start()[name.replace(".", "-")]
        file = server.data_dir / name
        older = file.read_bytes()
        server.restart()
        server.wait_ready()
        expect(server.put("/v1/kv/colour", "red").ok, "the write is refused")
        file.write_bytes(older)
        expect(not server.put("/v1/kv/shade", "lost").ok, f"the server acknowledges a write after a copy of {name}")
        expect(server.wait() == 1 and "overwritten" in server.log(), "the server does not name the cause")
    # The server has moved the records of its overwritten journal into the database.
    server.start()
    server.wait_ready()
    expect(server.get("/v1/kv/colour?raw").body == b"red", "the key is lost")


def deleted_cell(context: Context) -> None:
    """A cell goes on without a leader whose files are deleted. Without any files, it refuses writes and serves a backup."""
    cell = context.cell().start()
    first = cell.leader()
    shutil.rmtree(first.data_dir)
    wait_until(lambda: cell.leader() is not first, "another server leads")
    cell.put("colour", "red")
    for server in cell:
        shutil.rmtree(server.data_dir, ignore_errors=True)
    wait_until(lambda: not any(server.is_ready() for server in cell), "all servers notice the deletion")
    expect_refusal(cell.leader(), "/v1/kv/shade")
    saved = cell.leader().cli("cell", "backup", context.folder / "backup")
    expect(saved.ok, "the backup has failed:", saved.text)
    restored = context.cell(["new"]).start()["new"]
    expect(restored.cli("cell", "restore", context.folder / "backup").ok, "the restore has failed")
    expect(restored.get("/v1/kv/colour?raw").body == b"red", "the backup lacks the key")
    shutil.rmtree(restored.data_dir)
    expect(restored.stop() == 3, "the only server of a cell hides the loss of its files")
    expect(first.stop() == 0, "a server reports a loss, although it cannot know what the other servers have")


def files_of_root(context: Context) -> None:
    """After a trial as root, the error of a node or a server names the owner of the files and the user."""
    require_root()
    context.folder.chmod(0o755)
    program = Path(shutil.copy(context.program, context.folder))
    for kind in Node, Server:
        member = kind(program, context.folder, kind.subcommand, data_dir=context.folder / kind.subcommand)
        member.start()
        member.wait_ready()
        member.stop()
        os.chown(member.data_dir, OTHER_USER, OTHER_USER)
        member.user = OTHER_USER
        member.start()
        expect(member.wait() != 0, "the start has not failed")
        error = member.log(latest_run=True)
        expect(
            f"belongs to root, but this process runs as user {OTHER_USER}" in error, "the error names no owner:", error
        )
        expect("another" not in error, "the advice would abandon the data:", error)


if __name__ == "__main__":
    main(
        deleted_store,
        emptied_volume,
        replaced_store,
        replaced_directory,
        leave_at_once,
        moved_directory,
        overwritten_store,
        overwritten_cell,
        deleted_cell,
        files_of_root,
    )
