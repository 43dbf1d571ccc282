#!/usr/bin/env python3
"""Interfaces, subnets and names in flags select the right address. Needs root, ip, nsenter, nft and curl."""

import sys

from harness import Context, Host, connect, expect_cluster, main, make_hosts, make_lan, set_host_names, wait_until

# A name server on the loopback interface, which answers every query for an IPv4 address below example.org.
WILDCARD_DNS = r"""
import socket, struct
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 53))
while True:
    query, client = server.recvfrom(512)
    question = query[12 : query.index(0, 12) + 5]
    matches = question.endswith(b"\7example\3org\0" + struct.pack("!HH", 1, 1))
    header = query[:2] + struct.pack("!5H", 0x8180, 1, matches, 0, 0)
    record = struct.pack("!HHHIH", 0xC00C, 1, 1, 60, 4) + socket.inet_aton("192.168.9.80")
    server.sendto(header + question + record * matches, client)
"""


def ipv6_hosts(context: Context) -> list[Host]:
    """Returns two hosts on an IPv6 network, of which the first runs the node `one`."""
    one, two = make_hosts(context)
    connect(one, two, "eth0", "fd00:77::{}/64")
    one.start("--name", "one", "--bind", "[fd00:77::1]")
    return [one, two]


def address_with_prefix(context: Context) -> None:
    """A secondary address that is copied together with its prefix length selects that very address."""
    (host,) = make_lan(context, 1)
    host.shell("ip addr add 10.77.0.100/24 dev eth0")
    host.start("--name", "one", "--advertise", "10.77.0.100/24")
    host.expect_identity("one", "10.77.0.100:7946")


def floating_address(context: Context) -> None:
    """An interface does not select keepalived's floating address, so the node stays reachable after a failover."""
    one, two = ipv6_hosts(context)
    floating = "fd00:77::100/128 dev eth0"
    two.shell(f"ip addr add {floating} nodad preferred_lft 0")
    two.start("--name", "two", "--bind", "[::]", "--advertise", "eth0", "--join", "fd00:77::1")
    two.expect_identity("two", "[fd00:77::2]:7946")
    two.shell(f"ip addr delete {floating}")
    expect_cluster(one, two)


def temporary_address(context: Context) -> None:
    """A subnet does not select a temporary IPv6 address, so the node stays reachable when that address has gone."""
    one, two = ipv6_hosts(context)
    two.set_sysctl("ipv6/conf/eth0/accept_dad", 0)
    two.set_sysctl("ipv6/conf/eth0/use_tempaddr", 2)
    two.shell("ip addr change fd00:77::2/64 dev eth0 nodad mngtmpaddr")
    wait_until(lambda: two.shell("ip -6 addr show eth0 temporary -tentative"), "the host has a temporary address")
    two.start("--name", "two", "--bind", "fd00:77::/64", "--join", "fd00:77::1")
    two.expect_identity("two", "[fd00:77::2]:7946")
    two.shell("ip -6 addr flush dev eth0 temporary")
    expect_cluster(one, two)


def self_assigned_address(context: Context) -> None:
    """An interface does not select a self-assigned IPv4 address, although Linux lists that address first."""
    one, two = make_lan(context)
    two.shell("ip addr add 169.254.7.9/16 dev eth0 scope link")
    one.start("--name", "one")
    two.start("--name", "two", "--advertise", "eth0", "--join", "10.77.0.1")
    two.expect_identity("two", "10.77.0.2:7946")
    expect_cluster(one, two)


def late_interface(context: Context) -> None:
    """A node waits for a late interface, although the search domain has a wildcard record that matches its name."""
    one, two = make_hosts(context)
    one.add_nat()
    two.add_nat("192.168.9")
    set_host_names(context, "wg0", search="example.org")
    context.spawn("dns", sys.executable, "-c", WILDCARD_DNS, wrapper=two.wrapper)
    wait_until(lambda: "192.168.9.80" in two.shell("getent ahostsv4 wg0 || true"), "the wildcard matches wg0")
    one.start("--name", "one")
    two.start("--name", "two", "--advertise", "wg0", "--join", "10.77.0.1")
    two.wait_for_first_attempt()
    connect(one, two, "wg0", "10.77.0.{}/24")
    two.expect_identity("two", "10.77.0.2:7946")
    expect_cluster(one, two)


def late_alias(context: Context) -> None:
    """A node waits for a late alias, and does not take the alias's number for a port."""
    (host,) = make_lan(context, 1)
    host.start("--name", "one", "--advertise", "eth0:1")
    host.wait_for_first_attempt()
    host.shell("ip addr add 10.77.0.101/24 dev eth0 label eth0:1")
    host.expect_identity("one", "10.77.0.101:7946")


def short_name_of_gateway(context: Context) -> None:
    """The short name of a NAT gateway selects the gateway's address, and is not taken for a late interface."""
    (host,) = make_lan(context, 1)
    set_host_names(context, "gateway1", "10.77.0.254")
    host.start("--name", "one", "--advertise", "gateway1")
    host.expect_identity("one", "10.77.0.254:7946")


if __name__ == "__main__":
    main(
        address_with_prefix,
        floating_address,
        temporary_address,
        self_assigned_address,
        late_interface,
        late_alias,
        short_name_of_gateway,
    )
