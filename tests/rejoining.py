#!/usr/bin/env python3
"""Nodes restart while a part of their cluster is missing. Needs root, ip, nsenter, nft and curl."""

import time

from harness import Context, Host, expect, expect_cluster, expect_throughout, main, make_lan, run, wait_until


def start_member(host: Host, seeds: list[int], *flags, role: str = "node") -> None:
    """Starts a member with a name, a fixed address and a data directory. `seeds` are the numbers of hosts."""
    own = ["--name", f"member{host.number}", "--bind", f"10.77.0.{host.number}", "--data-dir", host.data_dir]
    host.start(*own, *[f"--join=10.77.0.{number}" for number in seeds], *flags, role=role)


def count_live(*hosts: Host) -> set[int]:
    """Returns the different numbers of live members that the hosts report."""
    return {host.view()["live"] for host in hosts}


def only_seed_is_down(context: Context) -> None:
    """The only node beside a cell finds the other servers if it restarts while its only seed is down."""
    *servers, node = make_lan(context, 4)
    for host in servers:
        start_member(host, [1, 2, 3], "--expect", 3, role="cell")
    start_member(node, [1])
    wait_until(lambda: all(host.is_ready() for host in [*servers, node]), "all members are ready", interval=0.2)
    node.wait_until_saved("10.77.0.2:7946", "10.77.0.3:7946")
    servers[0].member.stop()
    wait_until(lambda: count_live(*servers[1:], node) == {3}, "the seed has gone", interval=0.2)
    node.member.stop()
    # The servers still gossip to a node that has just left, which would spare the node its search.
    time.sleep(3)
    start_member(node, [1])
    wait_until(lambda: count_live(node) == {3} and node.is_ready(), "the node is back", interval=0.2)


def uplink_comes_last(context: Context) -> None:
    """Two racks reunite after a power cut, although each node's seeds are only a retired node and its neighbour."""
    hosts = make_lan(context, 5)
    seeds = {1: [], 2: [1, 3], 3: [1, 2], 4: [1, 5], 5: [1, 4]}
    survivors = hosts[1:]

    def plug(switch: str, *numbers: int) -> None:
        for number in numbers:
            run("ip", "link", "set", f"eth0-{number}", "master", switch)

    for host in hosts:
        start_member(host, seeds[host.number])
    expect_cluster(*hosts)
    for host in survivors:
        host.wait_until_saved(*[f"10.77.0.{other.number}:7946" for other in survivors if other is not host])
    for host in hosts:
        host.member.kill()
    for host in survivors:
        run("ip", "link", "set", f"eth0-{host.number}", "nomaster")
        start_member(host, seeds[host.number])
    # Each stage lasts long enough for the nodes' first attempts to fail for good.
    expect_throughout(lambda: count_live(*survivors) == {1}, "each node is alone", 25, interval=1)
    run("ip", "link", "add", "rack2", "up", "type", "bridge")
    plug("eth0", 2, 3)
    plug("rack2", 4, 5)
    wait_until(lambda: count_live(*survivors) == {2}, "the nodes of each rack have met", interval=0.2)
    expect_throughout(lambda: max(count_live(*survivors)) == 2, "the racks are apart", 10, interval=1)
    plug("eth0", 4, 5)
    expect_cluster(*survivors, timeout=60)


def wiped_voter(context: Context) -> None:
    """A voter that has lost its store stays unready while another voter is missing, which stops a rolling restart."""
    hosts = make_lan(context, 4)
    voter = ["--election", "votes", "--expect", 5]
    for host in hosts:
        start_member(host, [1, 2, 3], *voter)
    expect_cluster(*hosts)
    wiped = hosts[0]
    wait_until(lambda: '"leader":"member' in wiped.get("/leader").stdout, "a node leads", interval=0.2)
    wiped.member.stop()
    (wiped.data_dir / "store.redb").unlink()
    start_member(wiped, [1, 2, 3], *voter)
    wait_until(lambda: count_live(wiped) == {4}, "the wiped voter has joined", interval=0.2)
    # This outlasts the 10 s after which a starting node stops waiting for other things.
    expect_throughout(lambda: not wiped.is_ready(), "the wiped voter is not ready", 14)
    advice = wiped.cli("doctor").text
    expect("before it votes" in advice, "doctor does not say why the voter is not ready:", advice)


if __name__ == "__main__":
    main(only_seed_is_down, uplink_comes_last, wiped_voter)
