"""Faults of a server's disk: full, stalled and slow. Whatever mounts a file system needs a mount namespace."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from harness import Cell, Context, Server, enter_namespaces, expect, require_programs, run, wait_until


def mount_memory(folder: Path) -> Path:
    """Mounts a tmpfs on the new `folder`. Its syncs are fast however busy the machine's real disk is."""
    folder.mkdir()
    run("mount", "-t", "tmpfs", "memory", folder)
    return folder


def cell_in_memory(context: Context, names: str = "abc") -> Cell:
    """Returns a cell with its data in memory, because a busy machine's disk would rightly be reported as sick.

    Call it first in a scenario, as it enters a mount namespace.
    """
    enter_namespaces(mount=True)
    cell, memory = context.cell(names), mount_memory(context.folder / "memory")
    for server in cell:
        server.data_dir = memory / server.name
    return cell


class SickDisk:
    """An ext4 file system of 128 MiB in memory. It holds the data of `server`, which must not have started yet."""

    def __init__(self, context: Context, server: Server) -> None:
        require_programs("mkfs.ext4", "fsfreeze")
        image = mount_memory(context.folder / f"{server.name}-image") / "ext4"
        self._root = context.folder / f"{server.name}-disk"
        self._root.mkdir()
        run("mkfs.ext4", "-q", "-m", "0", "-b", "4096", image, "128M")
        run("mount", "-o", "loop", image, self._root)
        server.data_dir = self._root / "data"

    @contextlib.contextmanager
    def stalled(self) -> Iterator[None]:
        """Freezes the file system, so that every write waits."""
        # On a plain directory, `fsfreeze` would freeze the machine's own file system.
        expect(self._root.is_mount(), "the disk is not mounted at", self._root)
        try:
            run("fsfreeze", "--freeze", self._root)
            yield
        finally:
            run("fsfreeze", "--unfreeze", self._root, check=False)

    @contextlib.contextmanager
    def full(self) -> Iterator[None]:
        """Takes all free space. The server only notices once it has used up the room inside its own files."""
        ballast = self._root / "ballast"
        output = run("dd", "if=/dev/zero", f"of={ballast}", "bs=64k", check=False, env={"LC_ALL": "C"})
        expect("No space left" in output.text, "the disk did not fill up:", output)
        yield
        ballast.unlink()


@contextlib.contextmanager
def slow_syncs(context: Context, server: Server, delay_ms: int) -> Iterator[None]:
    """Delays each sync of a running server, on whatever disk."""
    require_programs("strace")
    syncs = "fsync,fdatasync"
    delay = f"--inject={syncs}:delay_enter={delay_ms}ms"
    tracer = context.spawn("strace", "strace", "-f", f"--trace={syncs}", delay, "-p", server.pid)
    wait_until(lambda: "attached" in tracer.log(), "strace has attached to the server")
    yield
    tracer.stop()
