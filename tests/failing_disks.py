#!/usr/bin/env python3
"""Disks that fail a sync or hang, below a cell's server and below a node. Needs root and a loop device."""

import fcntl
import os
import shutil
import signal
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import Context, Node, Server, enter_namespaces, expect, main, require, require_programs, run, wait_until
from sick_disk import slow_syncs

BLOCK = 4096
# The ioctl that returns the position of a file's block on its device.
FIBMAP = 1
# Only with this policy does a node acknowledge a write before the sync, so that a leave has to wait for the disk.
EVERYSEC = ("--fsync", "everysec")


class ThinDisk:
    """An ext4 file system whose image lies in a pool of its own.

    While the pool is full, the file system still reports free space. Writes succeed, but the sync of a block that has
    no place in the pool fails, and Linux marks the block's page as clean.
    """

    def __init__(self, context: Context) -> None:
        enter_namespaces(mount=True)
        require_programs("mkfs.ext4", "fstrim", "fsfreeze", "fallocate")
        self.pool, self.path = context.folder / "pool", context.folder / "disk"
        self.image = self.pool / "image"
        self.pool.mkdir()
        self.path.mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=200m", "pool", self.pool)
        run("truncate", "--size", "128M", self.image)
        run("mkfs.ext4", "-q", "-b", BLOCK, "-E", "lazy_itable_init=0,lazy_journal_init=0", self.image)
        # The file system's own tables keep their place in the pool, so that only data fails.
        run("fallocate", "--length", "128M", self.image)
        mounted = run("mount", "-o", "loop", self.image, self.path, check=False)
        require(mounted.ok, "HOSTS", f"this machine has no loop devices: {mounted.text.strip()}")
        context.defer(self.thaw)

    def fill_pool(self, file_without_place: Path | None = None) -> None:
        """Takes all free blocks out of the pool, and those of a file that have only zeros. Then fills the pool."""
        run("sync", "--file-system", self.path)
        run("fstrim", self.path)
        if file_without_place:
            with file_without_place.open("rb") as file:
                first = len(file.read().rstrip(b"\0")) // BLOCK + 1
                for index in range(first, first + 32):
                    (block,) = struct.unpack("i", fcntl.ioctl(file, FIBMAP, struct.pack("i", index)))
                    expect(block > 0, "the file has a hole")
                    run("fallocate", "--punch-hole", "--offset", block * BLOCK, "--length", BLOCK, self.image)
        run("mount", "-o", f"remount,size={shutil.disk_usage(self.pool).used}", self.pool)

    def grow_pool(self) -> None:
        run("mount", "-o", "remount,size=200m", self.pool)

    def reboot(self) -> None:
        """Empties the page cache, as a reboot does."""
        run("umount", self.path)
        run("mount", "-o", "loop", self.image, self.path)

    def freeze(self) -> None:
        run("fsfreeze", "--freeze", self.path)

    def thaw(self) -> None:
        run("fsfreeze", "--unfreeze", self.path, check=False)


class Writer:
    """Writes random values, and remembers those that were acknowledged."""

    def __init__(self, target: Node) -> None:
        self.target, self.attempts = target, 0
        self.acknowledged: dict[str, bytes] = {}

    def put(self, length: int, timeout: float = 30) -> bool:
        self.attempts += 1
        path = f"/v1/kv/{self.attempts}?raw" if isinstance(self.target, Server) else f"/kv/{self.attempts}"
        value = os.urandom(length)
        is_acknowledged = self.target.put(path.removesuffix("?raw"), value, timeout).ok
        if is_acknowledged:
            self.acknowledged[path] = value
        return is_acknowledged

    def put_many(self, count: int, length: int) -> bool:
        """Stops at the first write that is not acknowledged, and returns whether there was none."""
        return all(self.put(length) for _ in range(count))

    def check_after_reboot(self, disk: ThinDisk) -> None:
        self.target.kill()
        disk.reboot()
        self.target.start()
        for path, value in self.acknowledged.items():
            wait_until(lambda path=path, value=value: self.target.get(path).body == value, f"{path} is read")
        expect("ERROR" not in self.target.log(latest_run=True), "the files are damaged")


def start_server(context: Context, disk: ThinDisk) -> tuple[Server, Writer]:
    cell = context.cell(["a"])
    server = cell["a"]
    server.data_dir = disk.path / "a"
    cell.start()
    writer = Writer(server)
    expect(writer.put_many(20, 100), "a healthy server refuses writes")
    return server, writer


def fail_sync_of_server(context: Context, length: int, file_without_place: str | None = None) -> None:
    disk = ThinDisk(context)
    server, writer = start_server(context, disk)
    disk.fill_pool(disk.path / "a" / file_without_place if file_without_place else None)
    expect(not writer.put_many(30, length), "every write is acknowledged, though the pool is full")
    expect(server.wait() == 1 and "fsync failed" in server.log(), "the server does not end with the reason")
    disk.grow_pool()
    # A supervisor starts the server again without a reboot.
    server.start()
    server.wait_ready()
    expect(writer.put_many(3, length), "the restarted server refuses writes")
    writer.check_after_reboot(disk)


def database_sync_fails(context: Context) -> None:
    """A server ends when its database cannot be synced, and loses nothing in a restart and a later reboot."""
    fail_sync_of_server(context, 300_000)


def journal_sync_fails(context: Context) -> None:
    """The same holds for the journal."""
    fail_sync_of_server(context, 100, "cell.journal")


def file_is_only_cached(context: Context) -> None:
    """A server does not build on a database that looks whole in the page cache, but has never reached the disk."""
    disk = ThinDisk(context)
    server, _ = start_server(context, disk)
    server.stop()
    # ext4 sets blocks aside for small files while it is mounted, and these would keep their place in the pool.
    disk.reboot()
    disk.fill_pool()
    database, copy = disk.path / "a/cell.redb", disk.path / "a/copy"
    copy.write_bytes(database.read_bytes())
    expect(not run("sync", copy, check=False).ok, "the sync succeeds, though the pool is full")
    disk.grow_pool()
    copy.rename(database)
    server.start()
    # Depending on the kernel, the lost blocks read as zeros or not at all.
    expect(server.wait() == 1, "the server does not refuse the file")
    expect("damaged" in server.log() or "repair its disk" in server.log(), "the server does not name the fault")


def node_sync_fails(context: Context) -> None:
    """A node refuses writes after a failed sync, goes on when the disk works again, and loses nothing in a reboot."""
    disk = ThinDisk(context)
    node = context.node("a", "--fsync", "always", data_dir=disk.path / "a")
    writer = Writer(node)
    wait_until(lambda: writer.put(100), "the node takes writes")
    disk.fill_pool()
    expect(not writer.put_many(10, 300_000), "every write is acknowledged, though the pool is full")
    wait_until(lambda: "disk" in node.get("/readyz").text, "/readyz names the disk")
    wait_until(lambda: "fsync failed" in node.log(), "the node logs the reason")
    disk.grow_pool()
    wait_until(lambda: writer.put(100), "the node takes writes again")
    writer.check_after_reboot(disk)


def service_is_not_saved(context: Context) -> None:
    """A node does not acknowledge a registration that it cannot save, and saves the service when it can."""
    folder = context.folder / "a"
    node = context.node("a", data_dir=folder)
    obstacle = folder / "services.json.new"
    obstacle.mkdir()
    response = node.put("/v1/agent/service/register", '{"Name": "web"}')
    expect(response.status == 507, "the registration is not refused for the disk:", response)
    obstacle.rmdir()
    wait_until((folder / "services.json").exists, "the node saves the service by itself")
    node.kill()
    node.start()
    wait_until(lambda: "web" in node.get("/v1/agent/services").text, "the service is back")


def node_disk_hangs(context: Context) -> None:
    """Nodes stop acknowledging writes while their disk hangs, say so, and go on when the disk responds."""
    disk = ThinDisk(context)
    always, everysec = (context.node(it, "--fsync", it, data_dir=disk.path / it) for it in ("always", "everysec"))
    writers = [Writer(always), Writer(everysec)]
    for writer in writers:
        wait_until(lambda writer=writer: writer.put(100), "the node takes writes")
    disk.freeze()
    expect(not writers[0].put(100, timeout=1), "a write is acknowledged without a sync")
    # Writers wait long before the node gives up on the disk and answers with an error.
    wait_until(lambda: not everysec.put("/kv/waits", "x", timeout=1).ok, "a write waits for the disk")
    expect("hangs" not in everysec.log(), "writes were acknowledged until the node gave up")
    for node in (always, everysec):
        wait_until(lambda node=node: "disk" in node.get("/readyz").text, "/readyz names the disk")
        wait_until(lambda node=node: "the disk hangs" in node.log(), "the node logs the reason")
        expect(not node.is_ready(), "the node is ready")
        expect(node.put("/kv/refused", "x").status == 507, "a write is not refused")
    disk.thaw()
    for writer in writers:
        wait_until(lambda writer=writer: writer.put(100), "the node takes writes again")
        writer.target.wait_ready()


def requests_time_out_on_hanging_disk(context: Context) -> None:
    """A backup, a registration and a new gossip key each get an error while the disk hangs."""
    disk = ThinDisk(context)
    key_file = disk.path / "keys"
    key_file.touch(0o600)
    key_file.write_text(context.cli("keygen").stdout)
    token_file = context.folder / "token"
    token_file.touch(0o600)
    token_file.write_text("s3cret")
    node = context.node("a", "--encrypt-key-file", key_file, "--http-token-file", token_file, data_dir=disk.path / "a")
    node.headers.update({"kv-demo-operator": "1", "Authorization": "Bearer s3cret"})
    node.wait_ready()
    requests = [
        ("GET", "/backup", None),
        ("PUT", "/v1/agent/service/register", '{"Name": "web"}'),
        ("POST", "/keys/install", context.cli("keygen").stdout),
    ]
    disk.freeze()
    with ThreadPoolExecutor() as pool:
        responses = list(pool.map(lambda request: node.request(*request, timeout=40), requests))
    disk.thaw()
    for request, response in zip(requests, responses, strict=True):
        expect(response.status in (503, 507) and "disk" in response.text, f"{request[1]} gets", response)
    for request in requests:
        wait_until(lambda request=request: node.request(*request).ok, f"{request[1]} succeeds again")


def server_stops_on_hanging_disk(context: Context) -> None:
    """A server that is stopped while its disk hangs says what it waits for, and exits when the disk responds."""
    disk = ThinDisk(context)
    server, writer = start_server(context, disk)
    disk.freeze()
    server.send_signal(signal.SIGTERM)
    wait_until(lambda: "for the disk of its --data-dir" in server.log(), "the server says what it waits for")
    disk.thaw()
    expect(server.wait() == 0, "the server does not stop cleanly")
    writer.check_after_reboot(disk)


def node_leaves_on_slow_disk(context: Context) -> None:
    """A lone node's leave waits for a slow disk, and reports a possible loss if the disk outlasts the time limit."""
    slow, hanging = (
        context.node(name, *EVERYSEC, "--leave-timeout", limit, data_dir=context.folder / name)
        for name, limit in (("slow", "60s"), ("hanging", "3s"))
    )
    for node, is_clean in (slow, True), (hanging, False):
        wait_until(lambda node=node: node.put("/kv/first", "x").ok, "the node takes writes")
        with slow_syncs(context, node, 2_500):
            expect(node.put("/kv/last", "x").ok, "the write is refused")
            output = node.cli("leave", timeout=90)
        is_reported = "has not confirmed the last write" in output.text
        expect((output.ok, is_reported) == (is_clean, not is_clean), f"a {node.name} disk is misreported:", output)


def second_signal_ends_wait_for_disk(context: Context) -> None:
    """A second signal stops a lone node whose leave waits for a slow disk."""
    node = context.node("a", *EVERYSEC, data_dir=context.folder / "a")
    wait_until(lambda: node.put("/kv/first", "x").ok, "the node takes writes")
    with slow_syncs(context, node, 4_000):
        expect(node.put("/kv/last", "x").ok, "the write is refused")
        node.send_signal(signal.SIGTERM)
        wait_until(lambda: "leaving the cluster" in node.log(), "the leave begins", interval=0.01)
        # This is a double Ctrl-C. Signals within 100 ms would count as one.
        time.sleep(0.15)
        node.send_signal(signal.SIGTERM)
        expect(node.wait() == 130, "the node has waited for its disk")


if __name__ == "__main__":
    main(
        database_sync_fails,
        journal_sync_fails,
        file_is_only_cached,
        node_sync_fails,
        service_is_not_saved,
        node_disk_hangs,
        node_leaves_on_slow_disk,
        second_signal_ends_wait_for_disk,
        requests_time_out_on_hanging_disk,
        server_stops_on_hanging_disk,
    )
