#!/usr/bin/env python3
"""The nodes' stores converge after a wrong clock, an interrupted load and an absence that outlasts the tombstones."""

import signal
import time
from pathlib import Path

from harness import TIMEOUT_S, Context, Node, expect, main, require, wait_until

# A node with this flag rejects the messages of the others, as if it had no network.
ALONE = ("--label", "alone")
SHORT_TOMBSTONES = ("--tombstone-time", "1s")


def metric(node: Node, name: str) -> float:
    return node.metrics().value(f"rumormill_{name}")


def call_all(node: Node, commands: list[tuple[str | bytes, ...]]) -> None:
    with node.redis() as client:
        for start in range(0, len(commands), 100):
            replies = client.pipeline(commands[start : start + 100])
            expect(not any(isinstance(reply, Exception) for reply in replies), "a command has failed:", replies)


def wait_for_keys(nodes: list[Node], count: int, timeout: float = 30) -> None:
    def counts() -> list[float]:
        return [metric(node, "kv_keys") for node in nodes]

    wait_until(lambda: set(counts()) == {count}, lambda: f"all nodes have {count} keys: {counts()}", timeout)


def wrong_clock(context: Context) -> None:
    """A node that restarts alone and two hours ahead deletes no key at the others, and gets its own keys back."""
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    require(library, "HOSTS", "install faketime")
    a = context.node("a")
    b = context.node("b", join=[a])
    # Each session exceeds the share of expired keys in this budget, so the wrong clock makes this node drop them for good.
    c = context.node("c", "--tombstone-memory", "1mb", join=[a], data_dir=context.folder / "c")
    a.wait_ready()
    call_all(a, [("SET", f"session-{number}", bytes(300_000), "EX", "3600") for number in range(10)])
    wait_for_keys([a, b, c], 10)
    c.stop()
    c.env = {"LD_PRELOAD": str(library), "FAKETIME": "+2h", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    c.start(*ALONE)
    wait_until(lambda: c.put("/kv/booted", "yes").ok, "c accepts a write")
    # These tombstones push out all sessions, and some of them go too. So the others must compare their keys with those of c.
    call_all(c, [(verb, f"brief-{n}", *value) for n in range(8_000) for verb, *value in [("SET", "v"), ("DEL",)]])
    wait_until(lambda: metric(c, "kv_keys") == 1 and metric(c, "kv_deleted") < 8_000, "c has dropped the sessions")
    c.stop()
    c.env = {}
    c.start()
    c.wait_listening()
    wait_for_keys([a, b, c], 11, timeout=180)
    expect([metric(node, "kv_repairs_total") for node in (a, b, c)] == [0, 0, 10], "only c needs repairs")
    wait_until(lambda: "has been repaired" in c.log(), "c logs the repair")
    wait_until(
        lambda: "store: last compared with another copy" in c.cli("doctor").text, "doctor reports a comparison", 60
    )


def interrupted_load(context: Context) -> None:
    """A node that is suspended in its first load revives no key, and doctor notes its absence only while it lasts."""
    keys = 3_000
    a = context.node("a", *SHORT_TOMBSTONES)
    a.wait_ready()
    # The first write is superseded, so the version vector of a loading node stays empty.
    call_all(a, [("SET", str(key), bytes(20_000)) for key in [*range(keys), 0]])
    c = context.node("c", *SHORT_TOMBSTONES, join=[a])
    # A pause between two looks could miss the whole load.
    deadline = time.monotonic() + TIMEOUT_S
    while (loaded := metric(c, "kv_keys")) == 0:
        expect(time.monotonic() < deadline, "c loads nothing")
    c.send_signal(signal.SIGSTOP)
    print(f"c had loaded at least {loaded:.0f} of {keys} keys")
    call_all(a, [("DEL", str(key)) for key in range(keys)])
    wait_until(lambda: metric(a, "kv_deleted") == 0, "a has dropped the tombstones")
    note = "c has been absent for longer than the tombstones cover"
    wait_until(lambda: note in " ".join(a.cli("doctor").text.split()), "doctor notes the absence", timeout=60)
    c.send_signal(signal.SIGCONT)
    wait_for_keys([a, c], 0)
    wait_until(lambda: "rumormill_kv_member_outlasts_tombstones" not in a.metrics(), "the note has ended")
    expect(metric(a, "kv_repairs_total") + metric(c, "kv_repairs_total") == 0, "the self-check was needed")


if __name__ == "__main__":
    main(wrong_clock, interrupted_load)
