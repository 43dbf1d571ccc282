"""Leaves nothing behind: deferred actions run, processes are killed, and scratch folders are removed, in that order."""

import atexit
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

_actions, _processes, _folders = ExitStack(), ExitStack(), ExitStack()


def defer(action: Callable[[], object]) -> None:
    """Runs `action` before the processes are killed, because a process on a frozen disk cannot die."""
    _actions.callback(action)


def kill_at_exit(process: subprocess.Popen[bytes]) -> None:
    _processes.callback(process.wait)
    _processes.callback(process.kill)


def scratch_folder() -> Path:
    """Creates a folder that is removed at the end, after whatever is mounted below it has been unmounted."""
    folder = Path(tempfile.mkdtemp(prefix="rumormill-")).resolve()
    _folders.callback(_remove, folder)
    return folder


@atexit.register
def clean_up() -> None:
    with _folders, _processes, _actions:
        pass


def _remove(folder: Path) -> None:
    for line in reversed(Path("/proc/self/mounts").read_text().splitlines()):
        mount_point = Path(line.split()[1])
        if mount_point.is_relative_to(folder):
            subprocess.run(["umount", "--lazy", mount_point], check=False)
    shutil.rmtree(folder, ignore_errors=True)
