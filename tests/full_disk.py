#!/usr/bin/env python3
"""The disks of all three servers of a cell are full. They refuse writes and say why, and serve reads. Started
again, they elect a leader, serve reads, and take writes by themselves when there is room. The same without a sync for
each write.

Needs root, to mount a small tmpfs for each.

usage: full_disk.py KV-DEMO
"""

import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.dont_write_bytecode = True
from cell import NAMES, KvCell
from harness import expect, require_root, wait_until

# Of a disk, in MiB: at first, and later.
SMALL, LARGE = 12, 100
WITHIN_S = 40


def mount(folder, mib, *more):
    subprocess.run(["mount", "-t", "tmpfs", "-o", ",".join([f"size={mib}m", *more]), "full-disk", folder], check=True)


def put(cell, name, key, value):
    """The answer, or why it is refused."""
    answer = cell[name].put(f"/v1/kv/{key}", value, timeout=WITHIN_S)
    expect(answer.status, f"{name} does not answer:", answer)
    return answer.text


def serves(cell, kept):
    return all(cell.try_to_ask(name, "GET", f"kv/{key}?raw") for name in NAMES for key in kept)


def check(cell):
    for name in NAMES:
        (cell.folder / name).mkdir()
        mount(cell.folder / name, SMALL)
        cell[name].start()
    cell.write("first", 1)
    # A server that has not received the log yet refuses writes too, which the loop below would take for a full disk.
    wait_until(lambda: serves(cell, ["first"]), "all servers serve", WITHIN_S, 0.1)
    kept, said = ["first"], "true"
    for number in range(200):
        said = put(cell, "a", f"k{number}", b"x" * 200_000)
        if said != "true":
            break
        kept.append(f"k{number}")
    assert said != "true", "the disks are not full"
    wait_until(lambda: "full" in put(cell, "a", "more", b"x" * 200_000), "a full disk is named", WITHIN_S, 0.1)
    began = time.monotonic()
    said = put(cell, "a", "more", b"x" * 200_000)
    took = time.monotonic() - began
    assert took < 1, f"a refusal takes {took:.1f} s: {said}"
    wait_until(lambda: serves(cell, kept), "reads are served", WITHIN_S, 0.1)
    for name in NAMES:
        cell[name].kill()
    for name in NAMES:
        cell[name].start()
    wait_until(lambda: serves(cell, kept), "with full disks, they elect a leader", WITHIN_S, 0.1)
    said_by_status = cell.operate("a", "status")[1]
    assert "disk of a is full" in said_by_status and "recover" not in said_by_status, said_by_status
    for name in NAMES:
        mount(cell.folder / name, LARGE, "remount")
    wait_until(lambda: put(cell, "b", "last", b"x" * 200_000) == "true", "with room, writes are taken", WITHIN_S, 0.1)
    assert serves(cell, [*kept, "last"]), "a write is lost"
    print(f"{' '.join(cell.flags)}: {len(kept)} writes filled the disks; then reads were served, and with room all went on ({said.strip()})")


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__.rsplit("\n", 2)[1])
    require_root()
    for fsync in "always", "everysec":
        with tempfile.TemporaryDirectory() as folder:
            program = str(Path(sys.argv[1]).resolve(strict=True))
            cell = KvCell(program, Path(folder), flags=["--fsync", fsync])
            try:
                check(cell)
            except BaseException:
                for name in NAMES:
                    log = (cell.folder / f"{name}.log").read_text()
                    print(f"{name}:", *log.splitlines()[-6:], sep="\n", file=sys.stderr)
                raise
            finally:
                for server in cell:
                    server.kill()
                for name in NAMES:
                    subprocess.run(["umount", cell.folder / name], check=False)


if __name__ == "__main__":
    main()
