#!/usr/bin/env python3
"""Members without --name get names that differ, and that last. Needs root, ip, nsenter, nft and curl."""

from harness import (
    Context,
    Host,
    connect,
    connect_by_switch,
    expect,
    expect_cluster,
    main,
    make_hosts,
    make_lan,
    set_host_names,
    virtual_machines,
)

LIMA_SUBNET = "192.168.5"


def expect_name(host: Host, name: str) -> None:
    expect(host.view()["node"] == name, f"the member is not called {name}:", host.identity())


def seed_lists_its_bridge(context: Context) -> None:
    """Nodes are not named after Docker's bridge, although the seed's name also lists the address of that bridge."""
    hosts = make_lan(context, 3)
    set_host_names(context, "seed.example", "172.17.0.1", "10.77.0.1")
    for host in hosts:
        host.add_dead_end("docker0", "172.17.0.1/16")
        host.start("--data-dir", host.data_dir, *(["--join", "seed.example"] if host.number > 1 else []))
        expect_name(host, f"10.77.0.{host.number}:7946")
    expect_cluster(*hosts)


def borrowed_address(context: Context) -> None:
    """A laptop that has moved waits for its VPN, and then gives up the name of an address that is now lent to another."""
    seed, laptop, colleague, router = make_hosts(context, 4)
    connect(seed, router, "eth0", "10.77.0.{}/24")
    seed.shell("ip route add default via 10.77.0.4")
    router.set_sysctl("ipv4/ip_forward", 1)

    def start_at_home(host: Host) -> None:
        host.add_dead_end("wlan0", f"192.168.{host.number}.20/24")
        host.add_dead_end("docker0", "172.17.0.1/16")
        connect(router, host, "tun0", "10.9.0.{}/24")
        host.shell("ip addr flush dev tun0; ip addr add 10.9.0.6/24 dev tun0; ip route add 10.0.0.0/8 via 10.9.0.4")
        host.shell(f"ip route add default via 192.168.{host.number}.1")
        host.start("--data-dir", host.data_dir, "--join", "10.77.0.1")

    seed.start("--name", "seed")
    start_at_home(laptop)
    expect_cluster(seed, laptop)
    laptop.member.stop()
    laptop.shell("ip link delete tun0; ip link delete wlan0")
    connect(router, laptop, "wlan0", "10.78.0.{}/24")
    laptop.shell("ip route add default via 10.78.0.4")
    laptop.start("--data-dir", laptop.data_dir, "--join", "10.77.0.1")
    laptop.wait_for_log("waiting up to")
    laptop.expect_identity("10.78.0.2:7946", "10.78.0.2:7946")
    expect_cluster(seed, laptop)
    start_at_home(colleague)
    expect_cluster(seed, laptop, colleague)


def shipped_boxes(context: Context) -> None:
    """Boxes keep the names of their tunnels at sites that lend them the same address, although the tunnels are late."""
    hub, *boxes = make_hosts(context, 3)
    connect_by_switch([hub, *boxes], "tun0", "10.77.0.{}/24")
    hub.start("--name", "hub", "--advertise", "10.77.0.1")
    for box in boxes:
        box.add_dead_end("eth0", f"10.1.0.{box.number}/24")
        box.shell("ip route add default via 10.1.0.254")
        box.start("--data-dir", box.data_dir, "--join", "10.77.0.1")
    expect_cluster(hub, *boxes)
    for box in boxes:
        box.member.stop()
        box.shell("ip addr flush dev tun0; ip addr flush dev eth0")
        box.shell("ip addr add 192.168.8.100/24 dev eth0; ip route add default via 192.168.8.1")
        box.start("--data-dir", box.data_dir, "--join", "10.77.0.1")
        box.wait_for_first_attempt()
        box.shell(f"ip addr add 10.77.0.{box.number}/24 dev tun0")
        expect_name(box, f"10.77.0.{box.number}:7946")
    expect_cluster(hub, *boxes)


def moved_server(context: Context) -> None:
    """A server keeps the name of its former address on a VPN after its host has moved, because it votes by that name."""
    (host,) = make_lan(context, 1)
    flags = ["--expect", 1, "--data-dir", host.data_dir, "--join", "10.9.0.1"]
    host.add_dead_end("tun0", "10.9.0.6/24")
    host.start(*flags, role="cell")
    expect_name(host, "10.9.0.6:7946")
    host.member.stop()
    host.shell("ip link delete tun0; ip addr flush dev eth0")
    host.shell("ip addr add 10.78.0.1/24 dev eth0; ip route add default via 10.78.0.254")
    host.start(*flags, role="cell")
    host.expect_identity("10.9.0.6:7946", "10.78.0.1:7946")


def bridge_before_lease(context: Context) -> None:
    """Hosts that start with nothing but Docker's bridge wait for their leases, and for the name of their seed."""
    seed, *joiners = make_lan(context, 3)
    set_host_names(context, "seed.example")
    seed.start()
    for host in joiners:
        host.shell("ip addr flush dev eth0")
        host.add_dead_end("docker0", "172.17.0.1/16")
        host.start("--join", "seed.example")
    for host in joiners:
        host.wait_for_first_attempt()
    for host in joiners:
        host.shell(f"ip addr add 10.77.0.{host.number}/24 dev eth0; ip route add default via 10.77.0.254")
    set_host_names(context, "seed.example", "10.77.0.1")
    expect_cluster(seed, *joiners)


def resolve_seed_late(context: Context, nat_subnet: str) -> None:
    """Checks that two machines with the same default address meet, although the seed's name resolves after their start."""
    one, two = virtual_machines(context, nat_subnet=nat_subnet)
    set_host_names(context, "seed.example")
    one.start()
    one.view()
    two.start("--join", "seed.example")
    two.wait_for_first_attempt()
    set_host_names(context, "seed.example", "10.77.0.1")
    expect_cluster(one, two)


def late_seed_in_virtualbox(context: Context) -> None:
    """A machine of VirtualBox waits for the name of its seed, instead of taking the name of its twin."""
    resolve_seed_late(context, "10.0.2")


def late_seed_in_lima(context: Context) -> None:
    """A machine of Lima waits for the name of its seed, instead of taking the name of its twin."""
    resolve_seed_late(context, LIMA_SUBNET)


def late_seed_behind_unknown_nat(context: Context) -> None:
    """A machine waits for the name of its seed even if its default address looks unique, because a twin may have it too."""
    resolve_seed_late(context, "192.168.99")


def late_network_in_lima(context: Context) -> None:
    """A machine of Lima keeps its saved name if it restarts before its private network is up."""
    one, two = virtual_machines(context, nat_subnet=LIMA_SUBNET)
    flags = ["--data-dir", two.data_dir, "--join", "10.77.0.1"]
    one.start("--data-dir", one.data_dir)
    two.start(*flags)
    expect_cluster(one, two)
    two.member.stop()
    two.shell("ip addr flush dev eth1")
    two.start(*flags)
    two.wait_for_first_attempt()
    two.shell("ip addr add 10.77.0.2/24 dev eth1")
    expect_cluster(one, two)
    two.expect_identity("10.77.0.2:7946", "10.77.0.2:7946")


def seed_behind_overlay(context: Context) -> None:
    """Virtual machines that reach their seed only through a bridge for containers are named after that bridge."""
    for host in virtual_machines(context):
        host.add_dead_end("cni0", f"10.244.{host.number}.1/16")
        host.start("--join", "10.244.9.9")
        expect_name(host, f"10.244.{host.number}.1:7946")


def list_only_the_host(context: Context, nat_subnet: str) -> None:
    """Checks that two hosts with the same default address meet, although each finds only itself under the seed's name."""
    one, two = virtual_machines(context, nat_subnet=nat_subnet)
    for host in one, two:
        set_host_names(context, "seed.example", f"10.77.0.{host.number}")
        host.start("--join", "seed.example")
        host.view()
    set_host_names(context, "seed.example", "10.77.0.1", "10.77.0.2")
    expect_cluster(one, two)


def seed_lists_only_the_host(context: Context) -> None:
    """Virtual machines get different names if each of them finds only itself under the seed's name at its start."""
    list_only_the_host(context, "10.0.2")


def seed_lists_only_the_container(context: Context) -> None:
    """Containers that find only themselves are named after their overlay, although their default address looks unique."""
    list_only_the_host(context, "172.18.0")


if __name__ == "__main__":
    main(
        seed_lists_its_bridge,
        borrowed_address,
        shipped_boxes,
        moved_server,
        bridge_before_lease,
        late_seed_in_virtualbox,
        late_seed_in_lima,
        late_seed_behind_unknown_nat,
        late_network_in_lima,
        seed_behind_overlay,
        seed_lists_only_the_host,
        seed_lists_only_the_container,
    )
