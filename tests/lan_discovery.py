#!/usr/bin/env python3
"""Nodes with saved members and several networks find each other on the LAN. Needs root, ip, nsenter, nft and curl."""

import base64
import os
import sys

from harness import (
    Context,
    Host,
    connect_by_switch,
    expect,
    expect_cluster,
    main,
    make_hosts,
    make_lan,
    run,
    wait_until,
)

# Prints the seconds between the second and the fourth query for members that reaches host 2. The program starts the node
# itself, so that it misses no query.
MEASURE_QUERIES = r"""
import socket, subprocess, sys, time
listener = socket.socket(type=socket.SOCK_DGRAM)
listener.bind(("", 5353))
group = socket.inet_aton("224.0.0.251") + socket.inet_aton("10.77.0.2")
listener.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, group)
listener.settimeout(30)
node, times = subprocess.Popen(sys.argv[1:], stdout=subprocess.DEVNULL), []
try:
    while len(times) < 4:
        message = listener.recv(9000)
        if message[2] < 0x80 and message[12:].startswith(b"\x0a_rumormill"):
            times.append(time.monotonic())
finally:
    node.kill()
print(times[3] - times[1])
"""


def start_node(host: Host, *flags) -> None:
    host.start("--name", f"node{host.number}", "--data-dir", host.data_dir, *flags)


def crash_after_meeting(one: Host, two: Host) -> None:
    """Kills both nodes once each has saved the other's address in 10.77.0.0/24."""
    expect_cluster(one, two)
    one.wait_until_saved("10.77.0.2:7946")
    two.wait_until_saved("10.77.0.1:7946")
    one.member.kill()
    two.member.kill()


def reunite_with_discovery(one: Host, two: Host) -> None:
    """Lets two nodes meet through a seed in 10.77.0.0/24, and then restarts them with discovery in its place."""
    start_node(one)
    start_node(two, "--join", "10.77.0.1")
    crash_after_meeting(one, two)
    for host in one, two:
        start_node(host, "--join", "lan-open")
    expect_cluster(one, two)


def saved_members_behind_vpn(context: Context) -> None:
    """Laptops meet again on another network, although their VPN routes the addresses that they have saved."""
    one, two = make_lan(context)
    keys = context.folder / "keys"
    keys.touch(0o600)
    keys.write_bytes(base64.b64encode(os.urandom(32)))
    flags = ["--encrypt-key-file", keys, "--join", "lan"]
    for host in one, two:
        start_node(host, *flags)
    crash_after_meeting(one, two)
    for host in one, two:
        host.shell(f"ip addr flush dev eth0; ip addr add 192.168.1.{host.number}/24 dev eth0")
        host.add_dead_end("tun0", f"10.9.{host.number}.6/24")
        host.shell(f"ip route add default via 192.168.1.254; ip route add 10.0.0.0/8 via 10.9.{host.number}.1")
        start_node(host, *flags)
    expect_cluster(one, two)


def virtual_machines_with_saved_members(context: Context) -> None:
    """A new virtual machine discovers two others, which have moved to the private network of their saved members."""
    one, two, three = hosts = make_hosts(context, 3)
    connect_by_switch(hosts, "eth1", "10.77.0.{}/24")
    for host in hosts:
        host.add_nat()
    reunite_with_discovery(one, two)
    start_node(three, "--join", "lan-open")
    expect_cluster(*hosts)


def two_shared_networks(context: Context) -> None:
    """A cluster on a private network stays whole when newcomers discover it with and without its default network."""
    one, two, three, four = hosts = make_hosts(context, 4)
    connect_by_switch(hosts, "eth1", "10.77.0.{}/24")
    connect_by_switch([one, two, three], "eth0", "10.1.0.{}/24")
    for host in one, two, three:
        host.shell("ip route add default via 10.1.0.254")
    reunite_with_discovery(one, two)
    start_node(three, "--join", "lan-open")
    wait_until(lambda: three.view()["live"] == 3, "the third node has joined", interval=0.2)
    start_node(four, "--join", "lan-open")
    expect_cluster(*hosts)


def intervals_double(context: Context) -> None:
    """A lone node waits one, two and then four seconds between its queries (RFC 6762, section 5.2)."""
    one, two = make_lan(context)
    node = [*one.wrapper, context.program, "node", "--in-memory", "--bind", "10.77.0.1:7946", "--join", "lan-open"]
    seconds = float(run(*two.wrapper, sys.executable, "-c", MEASURE_QUERIES, *node).stdout)
    expect(seconds > 5, f"the second and the fourth query are only {seconds:.1f} s apart")


if __name__ == "__main__":
    main(saved_members_behind_vpn, virtual_machines_with_saved_members, two_shared_networks, intervals_double)
