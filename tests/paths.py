#!/usr/bin/env python3
"""Nodes with `--follow-paths` on a chain or a backbone of routed hosts.

Needs root, ip, nsenter, nft, curl and /dev/net/tun.

The broadcasts are messages of Redis' PUBLISH, because the store would repair a lost write and so hide the loss.
"""

import argparse
import fcntl
import heapq
import itertools
import os
import select
import struct
import threading
import time
from collections.abc import Callable, Mapping, Sequence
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

# The delay of each link in milliseconds, by the numbers of the link's two hosts.
Topology = Mapping[tuple[int, int], float]

# A ring of ten hosts with a chord and a spur. Most neighbours are so close that they share a region.
BACKBONE: Topology = {
    (1, 2): 2.1,
    (2, 3): 3.4,
    (3, 4): 2.3,
    (4, 5): 6.2,
    (5, 6): 2.6,
    (6, 7): 3.1,
    (7, 8): 8.3,
    (8, 9): 2.2,
    (9, 10): 4.5,
    (10, 1): 5.7,
    (3, 8): 11.9,
    (5, 11): 3.7,
    (11, 12): 2.4,
}
# The regions count as settled once their number has not changed for this time.
SETTLED_AFTER_S = 8
MESSAGE_INTERVAL_S = 0.05
PASSWORD = "a password for tests"
# These constants are from linux/if_tun.h.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000


def chain(length: int) -> Topology:
    return dict.fromkeys(itertools.pairwise(range(1, length + 1)), 10)


def find_next_hops(topology: Topology, source: int) -> dict[int, int]:
    """Returns for each other host the neighbour of `source` at which the shortest path to that host begins."""
    next_hops: dict[int, int] = {}
    paths = [(0.0, source, source)]
    while paths:
        delay, host, first = heapq.heappop(paths)
        if host in next_hops:
            continue
        next_hops[host] = first
        for ends, link_delay in topology.items():
            if host in ends:
                other = sum(ends) - host
                heapq.heappush(paths, (delay + link_delay, other, other if host == source else first))
    del next_hops[source]
    return next_hops


class Links:
    """The links between neighbouring hosts, which delay and count their packets. Each host routes for the others.

    A link is a pair of TUN devices, because the kernels of many virtual machines lack `tc netem`.
    """

    def __init__(self, hosts: Sequence[Host], topology: Topology) -> None:
        self.bytes = [0] * len(topology)
        self._delays_s = [delay / 1000 for delay in topology.values()]
        # For the file of each device, the number of its link and the file at the other end.
        self._ends: dict[int, tuple[int, int]] = {}
        for host in hosts:
            host.set_sysctl("ipv4/ip_forward", 1)
            host.shell(f"ip addr add 10.77.0.{host.number}/32 dev lo")
        for link, (a, b) in enumerate(topology):
            there, back = self._add_device(hosts[a - 1], b, topology), self._add_device(hosts[b - 1], a, topology)
            self._ends |= {there: (link, back), back: (link, there)}
        self._is_running, self._thread = True, threading.Thread(target=self._carry, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._is_running = False
        self._thread.join()

    @staticmethod
    def _add_device(host: Host, neighbour: int, topology: Topology) -> int:
        name = f"to{neighbour}"
        behind = [it for it, next_hop in find_next_hops(topology, host.number).items() if next_hop == neighbour]
        file = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(file, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
        run("ip", "link", "set", name, "netns", host.pid)
        routes = [f"ip route add 10.77.0.{it} dev {name} src 10.77.0.{host.number}" for it in behind]
        host.shell("; ".join([f"ip link set {name} up", *routes]))
        return file

    def _carry(self) -> None:
        in_flight: list[tuple[float, int, bytes]] = []
        while self._is_running:
            wait = max(0, in_flight[0][0] - time.monotonic()) if in_flight else 0.1
            for file in select.select(list(self._ends), [], [], wait)[0]:
                packet, (link, other_end) = os.read(file, 65536), self._ends[file]
                self.bytes[link] += len(packet)
                heapq.heappush(in_flight, (time.monotonic() + self._delays_s[link], other_end, packet))
            while in_flight and in_flight[0][0] <= time.monotonic():
                os.write(*heapq.heappop(in_flight)[1:])

    def measure(self, action: Callable[[], object]) -> tuple[list[int], float]:
        """Returns the bytes that each link has carried during `action`, and the duration in seconds."""
        before, start = list(self.bytes), time.monotonic()
        action()
        return [now - then for now, then in zip(self.bytes, before, strict=True)], time.monotonic() - start


class RoutedNode(Node):
    """A node that gossips over the links, while the test reaches its other ports through a switch."""

    @property
    def gossip_address(self) -> str:
        return f"10.77.0.{self.name}:7946"

    def redis(self, timeout: float = 30) -> Redis:
        client = super().redis(timeout)
        client.call("AUTH", PASSWORD)
        return client


def make_network(context: Context, topology: Topology, program: Path) -> tuple[Links, list[Node]]:
    """Returns the links, and nodes that have not been started."""
    hosts = make_hosts(context, max(map(max, topology)))
    require(os.path.exists("/dev/net/tun"), "HOSTS", "this machine has no /dev/net/tun")
    connect_by_switch(hosts, "clients", "10.78.0.{}/24")
    run("ip", "addr", "add", "10.78.0.254/24", "dev", "clients")
    password_file = context.folder / "password"
    password_file.touch(0o600)
    password_file.write_text(PASSWORD)

    def make_node(host: Host) -> Node:
        flags = ["--resp-password-file", password_file, "--join", "10.77.0.1,10.77.0.2"]
        options = {"host": f"10.78.0.{host.number}", "ports": [7946, 30500, 6379], "wrapper": host.wrapper}
        return RoutedNode(program, context.folder, str(host.number), *flags, **options)

    links = Links(hosts, topology)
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


def wait_until_settled(nodes: Sequence[Node]) -> None:
    """Waits for regions whose number is not known beforehand, because it depends on who becomes an anchor first."""
    for node in nodes:
        node.wait_ready()
    counts: set[float] = set()
    changed_at = time.monotonic()

    def is_settled() -> bool:
        nonlocal counts, changed_at
        present = {node.metrics().value("rumormill_hubs") for node in nodes}
        if present != counts:
            counts, changed_at = present, time.monotonic()
        return len(counts) == 1 and counts != {1} and time.monotonic() > changed_at + SETTLED_AFTER_S

    wait_until(is_settled, lambda: f"the nodes agree on their regions: {counts}", timeout=90, interval=1)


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
        for node, subscriber in zip(nodes, subscribers, strict=True):
            expect(subscriber.call("PING") == [b"pong", b""], f"node {node.name} has repeated a message")


def count_pieces(nodes: Sequence[Node], kind: str) -> float:
    return sum(node.metrics().value(f"rumormill_pieces_{kind}_paths_total") for node in nodes)


def compare_traffic(context: Context, topology: Topology, settle: Callable[[Sequence[Node]], None]) -> None:
    """Expects that broadcasts cost at most 0.6 of the bytes without the setting, not counting idle traffic."""
    links, nodes = make_network(context, topology, context.program)
    totals = []
    for flags in [], ["--follow-paths"]:
        for node in nodes:
            node.start(*flags)
        settle(nodes)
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


def traffic(context: Context) -> None:
    """On a chain of ten hosts, broadcasts cost at most 0.6 of the bytes without the setting. Needs an idle machine."""
    compare_traffic(context, chain(10), wait_for_regions)


def backbone_traffic(context: Context) -> None:
    """The same holds on a backbone of twelve hosts, whose neighbours share regions. Needs an idle machine."""
    compare_traffic(context, BACKBONE, wait_until_settled)


def backbone_faults(context: Context) -> None:
    """On a backbone with released members, a node that stays up misses and repeats nothing while others die and return."""
    expect(context.args.released, "this scenario needs --from")
    _, nodes = make_network(context, BACKBONE, context.program)
    # Two released members have the setting, so subtrees pass between the releases.
    for number in 2, 7, 9:
        nodes[number - 1].program = context.args.released
    for node in nodes:
        node.start(*[] if node.name == "9" else ["--follow-paths"])
    wait_until_settled(nodes)
    publish(nodes, 5 * len(nodes))

    def replace(number: int, program: Path, end: Callable[[Node], object], down_s: float) -> None:
        victim = nodes[number - 1]
        stayers = [node for node in nodes if node is not victim]

        def restart() -> None:
            end(victim)
            time.sleep(down_s)
            victim.program = program
            victim.start("--follow-paths")
            victim.wait_ready()
            # The member then moves to its region, which changes the stops once more.
            time.sleep(4)

        before = count_pieces(stayers, "on")
        publish(stayers, 20, beside=restart)
        publish(nodes, 3 * len(nodes))
        on_paths = count_pieces(stayers, "on") - before
        print(f"host {number} was down for {down_s} s, while {on_paths:.0f} pieces followed paths")
        expect(on_paths > 0, "no piece has followed a path")

    # The hosts 3, 5 and 8 have three links, so most trees pass through them.
    replace(5, context.program, Node.kill, 10)
    replace(3, context.program, Node.kill, 0)
    replace(8, context.args.released, Node.kill, 0)
    replace(2, context.program, Node.kill, 3)
    replace(4, context.program, Node.stop, 1)


def upgrade(context: Context) -> None:
    """A chain of the released program rolls to this one with the setting on, and back, and loses no broadcast."""
    expect(context.args.released, "this scenario needs --from")
    _, nodes = make_network(context, chain(6), context.args.released)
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
    main(traffic, backbone_traffic, backbone_faults, upgrade, add_arguments=add_arguments)
