#!/usr/bin/env python3
"""Datagrams for hosts that do not answer ARP must not keep a UDP port from answering healthy hosts.

Each scenario has a network namespace of its own, whose subnet is a veth pair with nobody at the far end. Requests come from
addresses on that subnet, so the kernel queues the replies while it waits for ARP. Needs root, `unshare` and `ip`.
"""

import socket
from contextlib import suppress
from pathlib import Path

from harness import Context, Process, enter_namespaces, expect, main, run, wait_until

PORT = 7946
# A ping of memberlist: the type 0, and the msgpack map {"SeqNo": 1, "Node": "a"}.
PING = b"\x00\x82\xa5SeqNo\x01\xa4Node\xa1a"
DNS_QUERY = b"\x00\x01\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x01a\x04node\x06consul\x00\x00\x01\x00\x01"
IPV4, IPV6 = "192.0.2.", "2001:db8::"
IPV6_TRANSPARENT = 75


def create_subnet() -> None:
    enter_namespaces(network=True)
    run("ip", "link", "add", "lan", "type", "veth", "peer", "name", "far")
    for link in ("lan", "far"):
        run("ip", "link", "set", link, "up")
    run("ip", "addr", "add", f"{IPV4}1/24", "dev", "lan")
    run("ip", "addr", "add", f"{IPV6}1/64", "dev", "lan", "nodad")
    # The kernel adds this route a little later. A request before that would make the own address an unresolved neighbour.
    wait_until(
        lambda: f"local {IPV6}1 " in run("ip", "-6", "route", "show", "table", "local").text, "the address is local"
    )
    # The kernel now queues for three minutes instead of three seconds, so no busy machine can be mistaken for a stall.
    for family in ("ipv4", "ipv6"):
        Path(f"/proc/sys/net/{family}/neigh/lan/retrans_time_ms").write_text("60000")


def open_client(prefix: str, number: int) -> socket.socket:
    """Opens a socket at an address of the subnet, which need not belong to any interface."""
    client = socket.socket(socket.AF_INET if prefix == IPV4 else socket.AF_INET6, socket.SOCK_DGRAM)
    option = (socket.IPPROTO_IP, socket.IP_TRANSPARENT) if prefix == IPV4 else (socket.IPPROTO_IPV6, IPV6_TRANSPARENT)
    client.setsockopt(*option, 1)
    client.bind((f"{prefix}{number}", 0))
    return client


def send(client: socket.socket, request: bytes) -> None:
    client.sendto(request, (f"{IPV4 if client.family == socket.AF_INET else IPV6}1", PORT))


def is_answered(client: socket.socket, request: bytes, timeout: float) -> bool:
    client.settimeout(timeout)
    with suppress(TimeoutError):
        send(client, request)
        return bool(client.recv(2048))
    return False


def check_port(server: Process, prefix: str, request: bytes) -> None:
    early, healthy = open_client(prefix, 1), open_client(prefix, 1)
    wait_until(lambda: is_answered(early, request, 0.2), "the port answers")
    vanished = [open_client(prefix, number) for number in range(10, 20)]
    # The replies to the vanished hosts would fill a default send buffer ten times.
    for round_number in range(300):
        for client in vanished:
            send(client, request)
        expect(is_answered(healthy, request, 20), f"the healthy host got no reply in round {round_number}")
    expect("do not answer ARP" in server.log(), "the log does not name the cause")

    run("ip", "addr", "add", f"{prefix}10", "dev", "lo")
    run("ip", "neigh", "flush", "dev", "lan")
    returned = open_client(prefix, 10)
    wait_until(lambda: is_answered(returned, request, 0.2), "a host that has returned gets replies")


def start(context: Context, *words: str) -> Process:
    return context.spawn("a", context.program, *words, "--name", "a", "--http", "127.0.0.1:8500")


def node(context: Context) -> None:
    """A node, which runs on mio, acknowledges every ping of a healthy host."""
    create_subnet()
    check_port(start(context, "node", "--dev", "--bind", f"{IPV4}1:{PORT}"), IPV4, PING)


def node_on_ipv6(context: Context) -> None:
    """The same holds while neighbour discovery fails."""
    create_subnet()
    check_port(start(context, "node", "--dev", "--bind", f"[{IPV6}1]:{PORT}"), IPV6, PING)


def cell(context: Context) -> None:
    """A cell's server, which runs on tokio, does so too. Its socket serves both IPv4 and IPv6."""
    create_subnet()
    flags = ["--bind", f"[::]:{PORT}", "--expect", "1", "--data-dir", str(context.folder / "a")]
    check_port(start(context, "cell", *flags), IPV4, PING)


def dns(context: Context) -> None:
    """A node's DNS server answers every query of a healthy host."""
    create_subnet()
    check_port(start(context, "node", "--dev", "--bind", "127.0.0.1:7000", "--dns", f"{IPV4}1:{PORT}"), IPV4, DNS_QUERY)


if __name__ == "__main__":
    main(node, node_on_ipv6, cell, dns)
