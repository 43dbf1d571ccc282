#!/usr/bin/env python3
"""The disks of all three servers of a cell are full. They refuse writes and say why, and serve reads. Started
again, they elect a leader, serve reads, and take writes by themselves when there is room. The same without a sync for
each write.

Needs root, to mount a small tmpfs for each.

usage: full_disk.py KV-DEMO
"""

import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
from pathlib import Path

sys.dont_write_bytecode = True
from cell import NAMES, Cell

# Of a disk, in MiB: at first, and later.
SMALL, LARGE = 12, 100
WITHIN_S = 40


def mount(folder, mib, *more):
    subprocess.run(["mount", "-t", "tmpfs", "-o", ",".join([f"size={mib}m", *more]), "full-disk", folder], check=True)


def put(cell, name, key, value):
    """The answer, or why it is refused."""
    try:
        return cell.ask(name, "PUT", f"kv/{key}", value, timeout=WITHIN_S).decode()
    except urllib.error.HTTPError as error:
        return error.read().decode()


def until(what, is_so):
    end = time.monotonic() + WITHIN_S
    while not is_so():
        if time.monotonic() > end:
            raise AssertionError(f"{what} after {WITHIN_S} s")
        time.sleep(0.1)


def serves(cell, kept):
    return all(cell.try_to_ask(name, "GET", f"kv/{key}?raw") for name in NAMES for key in kept)


def check(cell):
    for name in NAMES:
        (cell.folder / name).mkdir()
        mount(cell.folder / name, SMALL)
        cell.start(name)
    cell.write("first", 1)
    kept, said = ["first"], "true"
    for number in range(200):
        said = put(cell, "a", f"k{number}", b"x" * 200_000)
        if said != "true":
            break
        kept.append(f"k{number}")
    assert said != "true", "the disks are not full"
    until("a full disk is not named", lambda: "full" in put(cell, "a", "more", b"x" * 200_000))
    began = time.monotonic()
    said = put(cell, "a", "more", b"x" * 200_000)
    took = time.monotonic() - began
    assert took < 1, f"a refusal takes {took:.1f} s: {said}"
    until("reads are not served", lambda: serves(cell, kept))
    for name in NAMES:
        cell.kill(name)
    for name in NAMES:
        cell.start(name)
    until("with full disks, they elect no leader", lambda: serves(cell, kept))
    said_by_status = cell.operate("a", "status")[1]
    assert "disk of a is full" in said_by_status and "recover" not in said_by_status, said_by_status
    for name in NAMES:
        mount(cell.folder / name, LARGE, "remount")
    until("with room, writes are refused", lambda: put(cell, "b", "last", b"x" * 200_000) == "true")
    assert serves(cell, [*kept, "last"]), "a write is lost"
    print(f"{' '.join(cell.flags)}: {len(kept)} writes filled the disks; then reads were served, and with room all went on ({said.strip()})")


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__.rsplit("\n", 2)[1])
    for fsync in "always", "everysec":
        with tempfile.TemporaryDirectory() as folder:
            program = str(Path(sys.argv[1]).resolve(strict=True))
            cell = Cell(program, Path(folder), flags=["--fsync", fsync])
            try:
                check(cell)
            except BaseException:
                for name in NAMES:
                    log = (cell.folder / f"{name}.log").read_text()
                    print(f"{name}:", *log.splitlines()[-6:], sep="\n", file=sys.stderr)
                raise
            finally:
                for name in list(cell.running):
                    cell.kill(name, signal.SIGKILL)
                for name in NAMES:
                    subprocess.run(["umount", cell.folder / name], check=False)


if __name__ == "__main__":
    main()
