#!/usr/bin/env python3
"""The mio runtime works inside another program's `poll` loop, on two hosts in network namespaces.

Pass the example's path instead of the path of kv-demo:

    cargo build -p rumormill-mio --example own_loop
    tests/own_loop.py target/debug/examples/own_loop
"""

import os
import re
import time
from pathlib import Path

from harness import Context, enter_namespaces, expect, main, run, wait_until

ADDRESSES = {"ada": "192.0.2.1", "bob": "192.0.2.2"}
KEY = "0123456789abcdef"
IDLE_S = 2
# In a second, a member has five gossip ticks, a probe, a status of the store, and a few rarer timers.
TIMERS_PER_SECOND_MAX = 10


class Member:
    """The example on its own host, with a named pipe as its standard input."""

    def __init__(self, context: Context, name: str, *seeds: str) -> None:
        pipe = context.folder / f"{name}.input"
        os.mkfifo(pipe)
        self.input = os.open(pipe, os.O_RDWR)
        wrapper = ["ip", "netns", "exec", name, "sh", "-c", 'exec "$@" <"$0"', str(pipe)]
        words = [context.program, name, f"{ADDRESSES[name]}:7946", *seeds]
        self.process = context.spawn(name, *words, wrapper=wrapper, env={"GOSSIP_KEY": KEY})
        self.wait_for(f"{name} has joined")

    def enter(self, line: str) -> None:
        os.write(self.input, f"{line}\n".encode())

    def wait_for(self, text: str) -> None:
        wait_until(lambda: text in self.process.log(), f"{self.process.log_path.name} says {text}")

    def wakeups(self) -> tuple[int, int]:
        """Returns how often the timeout and the runtime's descriptor have woken the loop."""
        start = len(self.process.log())
        self.enter("wakeups")
        pattern = re.compile(r"woken (\d+) times by the timeout, and (\d+) times")
        found = wait_until(lambda: pattern.search(self.process.log(), start), "the member prints its wake-ups")
        return int(found[1]), int(found[2])

    def packets(self) -> int:
        """Returns the kernel's count of the packets that the member's host has received."""
        return int(Path(f"/proc/{self.process.pid}/net/dev").read_text().split("wire:")[1].split()[1])


def create_hosts(context: Context) -> None:
    """Connects the two hosts, on which only a private hosts file resolves names."""
    run("mount", "-t", "tmpfs", "none", "/run")
    for name, text in {"hosts": f"{ADDRESSES['ada']} seed.test\n", "nsswitch.conf": "hosts: files\n"}.items():
        (context.folder / name).write_text(text)
        run("mount", "--bind", context.folder / name, f"/etc/{name}")
    for host in ADDRESSES:
        run("ip", "netns", "add", host)
    run("ip", "link", "add", "wire", "netns", "ada", "type", "veth", "peer", "name", "wire", "netns", "bob")
    for host, address in ADDRESSES.items():
        run("ip", "-n", host, "address", "add", f"{address}/24", "dev", "wire")
        run("ip", "-n", host, "link", "set", "wire", "up")


def is_idle(member: Member) -> bool:
    """Watches a member for a while, and returns whether its periodic timers and its packets explain all wake-ups."""
    started, packets_before = time.monotonic(), member.packets()
    before = member.wakeups()
    time.sleep(IDLE_S)
    by_timeout, by_descriptor = (new - old for new, old in zip(member.wakeups(), before, strict=True))
    seconds, packets = time.monotonic() - started, member.packets() - packets_before
    print(f"idle for {seconds:.1f} s: {by_timeout} wake-ups by timers, and {by_descriptor} for {packets} packets")
    return 0 < by_timeout <= TIMERS_PER_SECOND_MAX * seconds and 0 < by_descriptor <= packets


def two_hosts(context: Context) -> None:
    """Keys cross in both directions, an idle member wakes only for its timers and packets, and members leave."""
    enter_namespaces(network=True, mount=True)
    create_hosts(context)
    ada = Member(context, "ada")
    ada.enter("city=München")
    ada.wait_for('"city" is "München"')
    bob = Member(context, "bob", "seed.test:7946")
    bob.wait_for('"city" is "München"')
    bob.enter("colour=red")
    ada.wait_for('"colour" is "red"')

    # This member has no seeds, so no lookup can wake it. The join and the writes keep further timers running at first.
    wait_until(lambda: is_idle(ada), "the member wakes only for its timers and packets")

    bob.enter("last=words")
    os.close(bob.input)
    expect(bob.process.wait() == 0, "the member did not exit cleanly")
    ada.wait_for('"last" is "words"')
    ada.wait_for("bob has left")

    # Only the member's leave ends the loop with this code.
    expect(ada.process.stop() == 0, "the member did not leave on SIGTERM")


if __name__ == "__main__":
    main(two_hosts)
