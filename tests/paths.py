#!/usr/bin/env python3
"""Nodes with `--follow-paths` on a chain of routed hosts. Needs root, ip, nsenter, nft, curl and /dev/net/tun.

The broadcasts are messages of Redis' PUBLISH, because the store would repair a lost write and so hide the loss.
"""

import argparse
import fcntl
import itertools
import os
import select
import struct
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from harness import (
    Context,
    Host,
    Node,
    Redis,
    connect_by_switch,
    expect,
    main,
    make_hosts,
    require,
    run,
    wait_until,
)

LINK_DELAY_S = 0.01
MESSAGE_INTERVAL_S = 0.05
PASSWORD = "a password for tests"
# These constants are from linux/if_tun.h.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000


class Links:
    """The links between neighbouring hosts, which delay and count their packets. Each host routes for the others.

    A link is a pair of TUN devices, because the kernels of many virtual machines lack `tc netem`.
    """

    def __init__(self, hosts: Sequence[Host]) -> None:
        self.bytes = [0] * (len(hosts) - 1)
        # For the file of each device, the number of its link and the file at the other end.
        self._ends: dict[int, tuple[int, int]] = {}
        for host in hosts:
            host.set_sysctl("ipv4/ip_forward", 1)
            host.shell(f"ip addr add 10.77.0.{host.number}/32 dev lo")
        for link, (west, east) in enumerate(itertools.pairwise(hosts)):
            eastward = self._add_device(west, "east", hosts[link + 1 :])
            westward = self._add_device(east, "west", hosts[: link + 1])
            self._ends |= {eastward: (link, westward), westward: (link, eastward)}
        self._is_running, self._thread = True, threading.Thread(target=self._carry, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._is_running = False
        self._thread.join()

    @staticmethod
    def _add_device(host: Host, name: str, behind: Sequence[Host]) -> int:
        file = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(file, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
        run("ip", "link", "set", name, "netns", host.pid)
        routes = [f"ip route add 10.77.0.{it.number} dev {name} src 10.77.0.{host.number}" for it in behind]
        host.shell("; ".join([f"ip link set {name} up", *routes]))
        return file

    def _carry(self) -> None:
        in_flight: deque[tuple[float, int, bytes]] = deque()
        while self._is_running:
            wait = max(0, in_flight[0][0] - time.monotonic()) if in_flight else 0.1
            for file in select.select(list(self._ends), [], [], wait)[0]:
                packet, (link, other_end) = os.read(file, 65536), self._ends[file]
                self.bytes[link] += len(packet)
                in_flight.append((time.monotonic() + LINK_DELAY_S, other_end, packet))
            while in_flight and in_flight[0][0] <= time.monotonic():
                os.write(*in_flight.popleft()[1:])

    def measure(self, action: Callable[[], object]) -> tuple[list[int], float]:
        """Returns the bytes that each link has carried during `action`, and the duration in seconds."""
        before, start = list(self.bytes), time.monotonic()
        action()
        return [now - then for now, then in zip(self.bytes, before, strict=True)], time.monotonic() - start


class ChainNode(Node):
    """A node that gossips along the chain, while the test reaches its other ports through a switch."""

    @property
    def gossip_address(self) -> str:
        return f"10.77.0.{self.name}:7946"

    def redis(self, timeout: float = 30) -> Redis:
        client = super().redis(timeout)
        client.call("AUTH", PASSWORD)
        return client


def make_chain(context: Context, length: int, program: Path) -> tuple[Links, list[Node]]:
    """Returns the links, and nodes that have not been started."""
    hosts = make_hosts(context, length)
    require(os.path.exists("/dev/net/tun"), "HOSTS", "this machine has no /dev/net/tun")
    connect_by_switch(hosts, "clients", "10.78.0.{}/24")
    run("ip", "addr", "add", "10.78.0.254/24", "dev", "clients")
    password_file = context.folder / "password"
    password_file.touch(0o600)
    password_file.write_text(PASSWORD)

    def make_node(host: Host) -> Node:
        flags = ["--resp-password-file", password_file, "--join", "10.77.0.1,10.77.0.2"]
        options = {"host": f"10.78.0.{host.number}", "ports": [7946, 30500, 6379], "wrapper": host.wrapper}
        return ChainNode(program, context.folder, str(host.number), *flags, **options)

    links = Links(hosts)
    context.defer(links.stop)
    return links, [make_node(host) for host in hosts]


def wait_for_regions(nodes: Sequence[Node]) -> None:
    for node in nodes:
        node.wait_ready()
    wait_until(
        lambda: all(node.metrics().value("rumormill_hubs") == len(nodes) for node in nodes),
        "each node has a region",
        timeout=90,
    )


def publish(nodes: Sequence[Node], count: int, beside: Callable[[], object] = lambda: None) -> None:
    """Lets the nodes publish in turn, at least until `beside` has returned, and expects every message once at each node."""
    channel = f"news-{time.monotonic_ns()}"
    with ExitStack() as stack:
        subscribers, publishers = ([stack.enter_context(node.redis()) for node in nodes] for _ in range(2))
        for subscriber in subscribers:
            subscriber.call("SUBSCRIBE", channel)
        action = stack.enter_context(ThreadPoolExecutor()).submit(beside)
        sent: list[bytes] = []
        while len(sent) < count or not action.done():
            sent.append(b"%0100d" % len(sent))
            publishers[len(sent) % len(nodes)].call("PUBLISH", channel, sent[-1])
            time.sleep(MESSAGE_INTERVAL_S)
        action.result()
        for node, subscriber in zip(nodes, subscribers, strict=True):
            received = sorted(subscriber.read_reply()[2] for _ in sent)
            expect(received == sent, f"node {node.name} has lost or repeated a message")


def count_pieces(nodes: Sequence[Node], kind: str) -> float:
    return sum(node.metrics().value(f"rumormill_pieces_{kind}_paths_total") for node in nodes)


def traffic(context: Context) -> None:
    """On a chain of ten hosts, broadcasts cost at most 0.6 of the bytes without the setting. Needs an idle machine."""
    links, nodes = make_chain(context, 10, context.program)
    totals = []
    for flags in [], ["--follow-paths"]:
        for node in nodes:
            node.start(*flags)
        wait_for_regions(nodes)
        publish(nodes, 3 * len(nodes))
        # The gossip about the regions must not count as idle traffic.
        time.sleep(10)
        idle, idle_s = links.measure(lambda: time.sleep(20))
        busy, busy_s = links.measure(lambda: publish(nodes, 400))
        extra = [round(it - base * busy_s / idle_s) for it, base in zip(busy, idle, strict=True)]
        pieces = [count_pieces(nodes, kind) for kind in ("on", "off")]
        print(f"flags {flags}: bytes on each link {extra}, idle {sum(idle)}, pieces on and off paths {pieces}")
        totals.append(sum(extra))
        for node in nodes:
            node.kill()
    print(f"ratio {totals[1] / totals[0]:.2f}")
    expect(totals[1] <= 0.6 * totals[0], "following paths saves too little:", totals)


def upgrade(context: Context) -> None:
    """A chain of the released program rolls to this one with the setting on, and back, and loses no broadcast."""
    expect(context.args.released, "this scenario needs --from")
    _, nodes = make_chain(context, 6, context.args.released)
    for node in nodes:
        node.start()
    wait_for_regions(nodes)

    def replace(node: Node, program: Path, *flags: str) -> None:
        def restart() -> None:
            node.stop()
            node.program = program
            node.start(*flags)

        publish([it for it in nodes if it is not node], 20, beside=restart)
        wait_for_regions(nodes)
        publish(nodes, 40)

    # In this order, released anchors lie between new ones.
    for node in nodes[::2] + nodes[1::2]:
        replace(node, context.program, "--follow-paths")
    expect(count_pieces(nodes, "on") > 0, "no piece has followed a path")
    replace(nodes[2], context.args.released)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--from", dest="released", type=Path, help="the path of the released kv-demo")


if __name__ == "__main__":
    main(traffic, upgrade, add_arguments=add_arguments)
