#!/usr/bin/env python3
"""Only a second signal aborts a node's leave, and a restart changes nothing about the keys that a cache holds."""

import os
import signal
import time

from harness import Context, Node, expect, main, wait_until

# With this flag, a stopped process stays a live member for the whole scenario.
NO_DEATHS = ("--suspicion-mult", "64")
EXIT_LOSSES = 3


def write_beside_stalled_heir(context: Context, holder: Node) -> Node:
    """Gives the holder the only copy of a key, so that its leave lasts until the returned heir continues."""
    heir = context.node("heir", *NO_DEATHS, join=[holder])
    holder.wait_ready()
    heir.wait_ready()
    heir.send_signal(signal.SIGSTOP)
    expect(holder.put("/kv/colour", "red").ok, "the write is refused")
    return heir


def wait_leaving(holder: Node) -> None:
    wait_until(lambda: not holder.is_ready(), "the leave begins")
    time.sleep(1)
    expect(holder.is_running, "the leave was aborted")


def expect_handoff(holder: Node, heir: Node) -> None:
    wait_leaving(holder)
    heir.send_signal(signal.SIGCONT)
    expect(holder.wait() == 0 and heir.get("/kv/colour").body == b"red", "the key was not handed over")


def closed_log(context: Context) -> None:
    """One Ctrl-C ends the reader of the log too, which is no second signal."""
    pipe = context.folder / "pipe"
    os.mkfifo(pipe)
    reader = context.spawn("reader", "cat", pipe)
    holder = context.node("holder", *NO_DEATHS, wrapper=["sh", "-c", 'exec "$@" 2>"$0"', pipe])
    heir = write_beside_stalled_heir(context, holder)
    reader.kill()
    holder.send_signal(signal.SIGTERM)
    expect_handoff(holder, heir)


def signal_after_command(context: Context) -> None:
    """A supervisor's first signal does not abort a leave that a command has begun."""
    holder = context.node("holder", *NO_DEATHS)
    heir = write_beside_stalled_heir(context, holder)
    command = context.spawn("leave", context.program, "leave", "--http", holder.http_address)
    wait_leaving(holder)
    holder.send_signal(signal.SIGTERM)
    expect_handoff(holder, heir)
    expect(command.wait() == 0, "the command has failed:", command.log())


def second_signal(context: Context) -> None:
    """An aborted leave reports what it has given up, and fails."""
    holder = context.node("holder", "--leave-timeout", "10m", *NO_DEATHS)
    write_beside_stalled_heir(context, holder)
    holder.send_signal(signal.SIGTERM)
    wait_leaving(holder)
    expect(holder.stop() == EXIT_LOSSES, "the exit code hides the loss")
    expect("no other member has all that it wrote" in holder.log(), "the log hides the loss")


def decommission(context: Context) -> None:
    """A node can be removed with its disk only once another node has its keys."""
    holder = context.node("holder", data_dir=context.folder / "data")
    holder.wait_ready()
    expect(holder.put("/kv/colour", "red").ok, "the write is refused")
    expect(holder.cli("leave", "--decommission").code == EXIT_LOSSES, "the only copy may be deleted")
    holder.wait()
    holder.start()
    heir = context.node("heir", join=[holder])
    heir.wait_ready()
    left = holder.cli("leave", "--decommission")
    expect(left.ok and heir.get("/kv/colour").body == b"red", "the key was not handed over:", left.text)


def restarted_cache(context: Context) -> None:
    """A restarted cache does not count the keys that had expired before."""
    flags = ["--cache", "--maxmemory", "2mb", "--maxmemory-policy", "allkeys-lru", "--tombstone-memory", "64mb"]
    cache = context.node("cache", *flags, data_dir=context.folder / "data")
    with cache.redis() as client:
        for number in range(10_000):
            client.call("SET", f"brief:{number}", "v", "PX", "1")
        for number in range(150):
            client.call("SET", f"page:{number}", bytes(10_000))
    cache.restart()
    cache.wait_listening()
    with cache.redis() as client:
        count = client.call("DBSIZE")
    expect(count == 150, "the number of keys has changed to", count)


if __name__ == "__main__":
    main(closed_log, signal_after_command, second_signal, decommission, restarted_cache)
