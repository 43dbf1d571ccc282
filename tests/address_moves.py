#!/usr/bin/env python3
"""A member leaves its guessed address only for a good reason. Needs root, ip, nsenter, nft and curl."""

from harness import (
    Context,
    connect,
    expect_cluster,
    main,
    make_hosts,
    make_lan,
    virtual_machines,
    wait_until,
)


def dead_guest(context: Context) -> None:
    """A guest from a VPN that has died does not keep the first node from its default network."""
    one, two, laptop = make_lan(context, 3)
    laptop.shell("ip link delete eth0")
    connect(one, laptop, "wg0", "10.9.0.{}/24")
    one.start("--name", "one")
    laptop.start("--name", "laptop", "--join", "10.9.0.1")
    expect_cluster(one, laptop)
    laptop.member.kill()
    wait_until(lambda: one.view()["live"] == 1, "the guest counts as dead", interval=0.2)
    two.start("--name", "two", "--join", "10.77.0.1")
    expect_cluster(one, two)


def retired_seed(context: Context) -> None:
    """A retired seed on a backup network does not keep the first node from the joiners of its default network."""
    one, two, three = make_lan(context, 3)
    one.add_dead_end("eth1", "10.88.0.1/24")
    one.start("--name", "one", "--join", "10.88.0.200")
    one.expect_identity("one", "10.88.0.1:7946")
    for host in two, three:
        host.start("--join", "10.77.0.1")
    one.forget_seed("10.88.0.200", live=3)
    expect_cluster(one, two, three)


def gateway_with_tunnels(context: Context) -> None:
    """A node on a gateway does not move to the end of a tunnel, whose address the joining sites do not route."""
    gateway, two, three, *routers = make_hosts(context, 5)
    gateway.add_dead_end("eth0", "10.77.0.1/24")
    gateway.add_dead_end("wan0", "198.51.100.1/24")
    gateway.shell("ip route add default via 198.51.100.254")
    gateway.set_sysctl("ipv4/ip_forward", 1)
    for host, router in zip((two, three), routers, strict=True):
        tunnel, site = f"169.254.{host.number}", f"10.{host.number}.0"
        connect(gateway, router, f"tun{host.number}", tunnel + ".{}/29")
        connect(router, host, "eth0", site + ".{}/24")
        gateway.shell(f"ip route add {site}.0/24 via {tunnel}.{router.number}")
        router.shell(f"ip route add default via {tunnel}.1")
        router.set_sysctl("ipv4/ip_forward", 1)
        host.shell(f"ip route add default via {site}.{router.number}; ip route add unreachable 169.254.0.0/16")
    gateway.start("--name", "gateway")
    gateway.view()
    for host in two, three:
        host.start("--join", "10.77.0.1")
    expect_cluster(gateway, two, three)


def ping_after_leave(context: Context) -> None:
    """The last probes of a guest that has left do not move the node to the guest's network."""
    one, guest = make_lan(context)
    guest.shell("ip link delete eth0")
    connect(one, guest, "vmnet8", "172.16.40.{}/24")
    guest.shell("ip route add default via 172.16.40.1")
    # Only the first probe that a node receives could move it. Its time is random, so each visit gets a new node.
    for _ in range(8):
        one.start("--name", "one")
        one.view()
        guest.start("--name", "guest", "--join", "10.77.0.1")
        wait_until(lambda: guest.view()["live"] == 2, "the guest has joined")
        guest.member.stop()
        wait_until(lambda: one.view()["live"] == 1, "the guest has left")
        one.expect_identity("one", "10.77.0.1:7946")
        one.member.kill()


def first_joiner_dials_vpn(context: Context) -> None:
    """A first joiner that dials through a VPN, but advertises its address on the LAN, leaves the seed on the LAN."""
    one, two, three = make_lan(context, 3)
    connect(one, two, "wg0", "10.9.0.{}/24")
    one.start("--name", "one")
    two.start("--join", "10.9.0.1", "--advertise", "10.77.0.2")
    expect_cluster(one, two)
    three.start("--join", "10.77.0.1")
    expect_cluster(one, two, three)


def dialled_at_floating_address(context: Context) -> None:
    """A virtual machine moves to its private network for a joiner that dials a floating address there."""
    one, two = virtual_machines(context)
    one.shell("ip addr add 10.77.0.100/32 dev eth1")
    one.start("--name", "one")
    one.view()
    two.start("--name", "two", "--join", "10.77.0.100")
    expect_cluster(one, two)


def dialled_through_router(context: Context) -> None:
    """A virtual machine moves to its private network for a joiner that dials a floating address from behind a router."""
    one, two, router = make_hosts(context, 3)
    connect(one, router, "eth1", "10.77.0.{}/24")
    connect(two, router, "eth2", "10.78.0.{}/24")
    router.set_sysctl("ipv4/ip_forward", 1)
    one.add_nat()
    two.add_nat()
    one.shell("ip addr add 10.77.0.100/32 dev eth1; ip route add 10.78.0.0/24 via 10.77.0.3")
    two.shell("ip route add 10.77.0.0/24 via 10.78.0.3")
    one.start("--name", "one")
    one.view()
    two.start("--name", "two", "--join", "10.77.0.100")
    expect_cluster(one, two)


def renumbered_with_nonlocal_bind(context: Context) -> None:
    """A running node follows its host to a new address, although `ip_nonlocal_bind` still lets it bind the old one."""
    one, two = make_lan(context)
    two.set_sysctl("ipv4/ip_nonlocal_bind", 1)
    one.start("--name", "one")
    two.start("--name", "two", "--join", "10.77.0.1")
    expect_cluster(one, two)
    two.shell("ip addr flush dev eth0; ip addr add 10.77.0.22/24 dev eth0")
    wait_until(lambda: "10.77.0.22:7946" in one.get("/members").stdout, "the new address is known", 60, interval=0.2)
    expect_cluster(one, two)


if __name__ == "__main__":
    main(
        dead_guest,
        retired_seed,
        gateway_with_tunnels,
        ping_after_leave,
        first_joiner_dials_vpn,
        dialled_at_floating_address,
        dialled_through_router,
        renumbered_with_nonlocal_bind,
    )
