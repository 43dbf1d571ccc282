#!/usr/bin/env python3
"""A member tells a seed that is the member itself from any other seed. Needs root, ip, nsenter, nft and curl."""

from harness import (
    Context,
    Host,
    expect,
    expect_cluster,
    expect_throughout,
    main,
    make_hosts,
    make_lan,
    set_host_names,
    wait_until,
)


def count_moves(host: Host) -> int:
    """Returns how often the member has logged a change of its advertised address."""
    return host.member.log().count("instead_of=")


def own_name_on_two_networks(context: Context) -> None:
    """A node that joins its own name, which has an address on each of two networks, keeps one address while it is alone."""
    one, two = make_lan(context)
    one.add_dead_end("eth1", "172.20.0.2/16")
    one.shell("ip route replace default via 172.20.0.1")
    set_host_names(context, "first", "172.20.0.2", "10.77.0.1")
    one.start("--name", "one", "--join", "first")
    wait_until(one.is_ready, "the first node is ready on its own", interval=0.2)
    expect(count_moves(one) == 0, "the lone node has changed its address")
    two.start("--name", "two", "--join", "10.77.0.1")
    expect_cluster(one, two)


def own_name_with_ipv6(context: Context) -> None:
    """A node that listens on IPv4 and joins its own name becomes ready, although that name also has an IPv6 address."""
    (host,) = make_lan(context, 1)
    host.shell("ip addr add fd00:77::1/64 dev eth0 nodad")
    set_host_names(context, "first", "10.77.0.1", "fd00:77::1")
    host.start("--name", "one", "--join", "first")
    wait_until(host.is_ready, "the node is ready on its own", interval=0.2)


def own_name_of_server(context: Context) -> None:
    """A server that joins its own name, which also lists Docker's bridge, keeps its address until the cell forms."""
    one, two = make_lan(context)
    one.add_dead_end("docker0", "172.17.0.1/16")
    set_host_names(context, "first", "172.17.0.1", "10.77.0.1")
    one.start("--name", "one", "--expect", 2, "--data-dir", one.data_dir, "--join", "first", role="cell")
    one.expect_identity("one", "10.77.0.1:7946")
    expect_throughout(lambda: count_moves(one) == 0, "the lone server keeps its address", 12)
    two.start("--name", "two", "--expect", 2, "--data-dir", two.data_dir, "--join", "10.77.0.1", role="cell")
    wait_until(lambda: one.is_ready() and two.is_ready(), "the servers are ready", interval=0.2)


def fleet_name_is_incomplete(context: Context) -> None:
    """A new node is not ready without the cluster's keys, although the fleet's name lists only that node at first."""
    one, two = make_lan(context)
    two.add_dead_end("eth1", "10.88.0.2/24")
    set_host_names(context, "fleet.example", "10.77.0.2", "10.88.0.2")
    one.start("--name", "one")
    wait_until(lambda: one.cli("kv", "put", "color", "green").ok, "the first node takes a write", interval=0.2)
    two.start("--name", "two", "--join", "fleet.example")
    two.view()
    # A node that finds only itself is ready after 10 s, so the name must be complete well before then.
    expect_throughout(lambda: not two.is_ready(), "the new node is not ready", 3)
    set_host_names(context, "fleet.example", "10.77.0.1", "10.77.0.2", "10.88.0.2")
    wait_until(lambda: two.is_ready() and two.get("/kv/color").ok, "the new node has the key", interval=0.2)


def one_port_at_two_addresses(context: Context) -> None:
    """Two nodes with the same port at two addresses of one host meet through a name that lists both."""
    (host,) = make_hosts(context, 1)
    set_host_names(context, "seed.example", "127.0.0.1", "127.0.0.2")
    host.start("--name", "one", "--bind", "127.0.0.1", "--join", "seed.example")
    flags = ["--name", "two", "--bind", "127.0.0.2", "--http", "127.0.0.1:30501", "--join", "seed.example"]
    context.spawn("two", context.program, "node", "--in-memory", *flags, wrapper=host.wrapper)
    wait_until(lambda: host.view()["live"] == 2, "the nodes meet", interval=0.2)


def seed_with_nonlocal_bind(context: Context) -> None:
    """A node tries its own port at a seed without a port, although `ip_nonlocal_bind` lets it bind the seed's address."""
    one, two = make_lan(context)
    for host, seeds in (one, []), (two, ["--join", "10.77.0.1"]):
        host.set_sysctl("ipv4/ip_nonlocal_bind", 1)
        host.start("--bind", "0.0.0.0:7950", *seeds)
    expect_cluster(one, two)


if __name__ == "__main__":
    main(
        own_name_on_two_networks,
        own_name_with_ipv6,
        own_name_of_server,
        fleet_name_is_incomplete,
        one_port_at_two_addresses,
        seed_with_nonlocal_bind,
    )
