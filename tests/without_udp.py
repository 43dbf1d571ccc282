#!/usr/bin/env python3
"""Eight nodes with a gossip key work where a firewall drops UDP, also behind sidecar proxies, and return to UDP afterwards.

In each scenario, every subscriber must get every message once, and every node must get every key. The nodes must elect a
leader, find it dead after it has been killed, and elect another one. Each node has a network namespace of its own, so the
script needs root, `ip`, `nsenter`, `nft` and `curl`. The sidecars need `haproxy`, and `--latency` needs `/dev/net/tun`.

With `--latency`, a scenario kills no node, and its firewalls stay closed. It delays each packet by 10 ms, runs a second
cluster with open UDP on the same hosts, and prints how long messages of 1 kB take in each cluster. No time is a check. Use
an optimised program for that.
"""

import fcntl
import os
import select
import statistics
import struct
import threading
import time
from collections import Counter, deque
from contextlib import suppress

from harness import Node, connect_by_switch, expect, main, make_hosts, require, require_programs, run, wait_until

NODES = 8
PASSWORD = "a-password-for-this-test"
CHANNEL = "news"
MESSAGE_BYTES = 1000
# The ports for gossip, HTTP and Redis. The firewall and the sidecars affect only the first set.
PORTS, CONTROL_PORTS = (7946, 30500, 6379), (7947, 30501, 6380)
# A round has one message and one key from each node.
ROUNDS, ROUND_INTERVAL_S = 10, 0.1
TIMEOUT_S = 60
DELAY_S, TIMED_MESSAGES = 0.01, 200
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000

# As with Istio, a dial first reaches the caller's own proxy, and the callee sees every caller as 127.0.0.6. The server
# address 0.0.0.0 stands for the address that was dialled.
SIDECAR = """\
global
    nbthread 1
    maxconn 200
defaults
    timeout connect 5s
    timeout client 1h
    timeout server 1h
    retries 0
listen outgoing
    bind 127.0.0.1:15001
    server peer 0.0.0.0:15006
listen incoming
    bind {address}:15006
    server node {address}:{port} source 127.0.0.6
"""


def gossip_ip(host):
    return f"10.77.0.{host.number}"


def drop_udp(host, *hooks):
    """Drops the host's gossip datagrams. With the hook `output`, the node's calls to send them fail too."""
    rules = "".join(
        f"add chain ip wall {it} {{ type filter hook {it} priority 0; }}; add rule ip wall {it} udp dport {PORTS[0]} drop;"
        for it in hooks
    )
    host.shell(f"nft 'add table ip wall; {rules}'")


def allow_udp(host):
    host.shell("nft 'add table ip wall; delete table ip wall'")


def start_sidecar(context, host):
    """Sends the host's gossip streams through a proxy, which accepts each dial before it tries the callee."""
    require_programs("haproxy")
    config = context.folder / f"sidecar{host.number}.cfg"
    config.write_text(SIDECAR.format(address=gossip_ip(host), port=PORTS[0]))
    context.spawn(f"sidecar{host.number}", "haproxy", "-db", "-f", config, wrapper=host.wrapper)
    wait_until(lambda: ":15006" in host.shell("ss -Htln"), "the sidecar listens")
    host.shell(
        "nft 'add table ip mesh; add chain ip mesh out { type nat hook output priority -100; };"
        f"add rule ip mesh out ip daddr != {gossip_ip(host)} tcp dport {PORTS[0]} redirect to 15001'"
    )


def connect_with_delay(context, hosts):
    """Links the hosts through TUN devices, because the kernels of many virtual machines lack `tc netem`."""
    require(os.path.exists("/dev/net/tun"), "HOSTS", "this machine has no /dev/net/tun")
    devices = {}
    for host in hosts:
        devices[host.number] = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(devices[host.number], TUNSETIFF, struct.pack("16sH22x", b"gossip", IFF_TUN | IFF_NO_PI))
        run("ip", "link", "set", "gossip", "netns", host.pid)
        host.shell(f"ip addr add {gossip_ip(host)}/24 dev gossip; ip link set gossip up")
    ended = threading.Event()

    def carry():
        in_flight = deque()
        while not ended.is_set():
            wait = max(0, in_flight[0][0] - time.monotonic()) if in_flight else 0.1
            for device in select.select(list(devices.values()), [], [], wait)[0]:
                packet = os.read(device, 65536)
                # The byte at 19 is the last one of an IPv4 destination, and so the number of the host.
                if packet[0] >> 4 == 4 and packet[19] in devices:
                    in_flight.append((time.monotonic() + DELAY_S, devices[packet[19]], packet))
            while in_flight and in_flight[0][0] <= time.monotonic():
                os.write(*in_flight.popleft()[1:])

    carrier = threading.Thread(target=carry, daemon=True)
    carrier.start()
    context.defer(carrier.join)
    context.defer(ended.set)


def make_network(context, has_sidecars):
    """Returns hosts that gossip on 10.77.0.0/24, while the test reaches their other ports on 10.78.0.0/24."""
    hosts = make_hosts(context, NODES)
    connect_by_switch(hosts, "clients", "10.78.0.{}/24")
    run("ip", "addr", "add", "10.78.0.254/24", "dev", "clients")
    if context.args.latency:
        connect_with_delay(context, hosts)
    else:
        connect_by_switch(hosts, "gossip", "10.77.0.{}/24")
    if has_sidecars:
        for host in hosts:
            start_sidecar(context, host)
    return hosts


def open_client(node):
    client = node.redis(TIMEOUT_S)
    client.call("AUTH", PASSWORD)
    return client


class Subscriber:
    """Records the messages that a node delivers, as pairs of their name and their time of arrival."""

    def __init__(self, node):
        self.arrivals = []
        client = open_client(node)
        client.call("SUBSCRIBE", CHANNEL)
        self.thread = threading.Thread(target=self._read, args=[client], daemon=True)
        self.thread.start()

    def _read(self, client):
        with client, suppress(OSError):
            while True:
                name = client.read_reply()[2].decode().rstrip()
                self.arrivals.append((name, time.monotonic()))

    def counts(self):
        return Counter(name for name, _ in self.arrivals)


class Cluster:
    """A node on each host, each with a subscriber and a client that writes."""

    def __init__(self, context, hosts, ports=PORTS, prefix="n"):
        password_file = context.folder / "password"
        password_file.touch(0o600)
        password_file.write_text(PASSWORD)
        flags = [*context.key_flags(), "--resp-password-file", password_file, "--fsync", "no"]
        flags += ["--election", "votes", "--expect", NODES]
        seeds = [f"{gossip_ip(it)}:{ports[0]}" for it in hosts[:2]]
        self.nodes, self.writers, self.subscribers, self.written = [], {}, {}, 0
        for host in hosts:
            name = f"{prefix}{host.number}"
            options = {"host": f"10.78.0.{host.number}", "ports": ports, "wrapper": host.wrapper}
            node = Node(context.program, context.folder, name, *flags, join=seeds, **options)
            node.gossip_host, node.data_dir = gossip_ip(host), context.folder / name
            self.nodes.append(node)

    @property
    def running(self):
        return [it for it in self.nodes if it.is_running]

    def start(self, nodes):
        for node in nodes:
            node.start()
        for node in nodes:
            node.wait_ready(TIMEOUT_S)
            self.writers[node], self.subscribers[node] = open_client(node), Subscriber(node)
        self.wait_for_all(lambda it: it.get("/members").json()["live"] == NODES, "it lists all nodes")

    def wait_for_all(self, holds, what):
        def others():
            return [it.name for it in self.running if not holds(it)]

        wait_until(lambda: not others(), lambda: f"each of {others()} finds that {what}", TIMEOUT_S, interval=0.25)

    def publish(self, node):
        """Publishes a message, and returns its name."""
        self.written += 1
        name = f"{node.name}-{self.written}"
        self.writers[node].call("PUBLISH", CHANNEL, name.ljust(MESSAGE_BYTES))
        return name

    def write(self, rounds=ROUNDS):
        """Publishes messages at each node, writes a key for each message, and returns their names."""
        names = []
        for _ in range(rounds):
            for node in self.running:
                names.append(self.publish(node))
                self.writers[node].call("SET", names[-1], "green")
            time.sleep(ROUND_INTERVAL_S)
        return names

    def expect_arrival(self, names):
        def has_messages(node):
            expect(self.subscribers[node].thread.is_alive(), f"{node.name} has dropped its subscriber")
            return self.subscribers[node].counts().keys() >= set(names)

        self.wait_for_all(has_messages, "all messages have arrived")
        self.wait_for_all(lambda it: self.writers[it].call("EXISTS", *names) == len(names), "all keys have arrived")
        for node in self.running:
            counts = self.subscribers[node].counts()
            expect(all(counts[it] == 1 for it in names), f"{node.name} has delivered a message twice")
        expect(self.total("rumors_missed_total") == 0, "a node reports missed broadcasts")

    def total(self, metric):
        return sum(it.metrics().value(f"rumormill_{metric}") for it in self.running)

    def wait_for_leader(self):
        def agreed_leader():
            names = {it.get("/leader").json()["leader"] for it in self.running}
            return next((it for it in self.running if names == {it.name}), None)

        return wait_until(agreed_leader, "all nodes name the same running leader", TIMEOUT_S, interval=0.25)


def member(observer, node):
    return next(it for it in observer.get("/members").json()["members"] if it["name"] == node.name)


def expect_tunnel_is_shown(observer, blocked):
    """The observer's datagrams for the blocked node take a tunnel, and the observer says so."""
    wait_until(lambda: member(observer, blocked)["reach"] == "streams only (tunnel)", "a tunnel is listed", TIMEOUT_S)
    expect(observer.metrics().value("rumormill_members_tunneled") > 0, "the metrics count no tunnel")
    members, doctor = observer.cli("members"), observer.cli("doctor")
    expect("streams only (tunnel)" in members.text, "members does not show the tunnel:", members)
    expect("tunnel" in doctor.text, "doctor does not name the tunnel:", doctor)


def expect_failover(cluster):
    """A killed leader is found dead and replaced, and it can return."""
    leader = cluster.wait_for_leader()
    leader.kill()
    cluster.wait_for_all(lambda it: member(it, leader)["state"] == "dead", f"{leader.name} is dead")
    cluster.wait_for_leader()
    cluster.start([leader])
    cluster.expect_arrival(cluster.write())


def expect_return_to_udp(cluster, hosts):
    for host in hosts:
        allow_udp(host)

    def writes_take_udp():
        before = cluster.total("tunnel_packets_sent_total")
        cluster.expect_arrival(cluster.write())
        return cluster.total("tunnel_packets_sent_total") == before and cluster.total("members_tunneled") == 0

    wait_until(writes_take_udp, "no datagram takes a tunnel", TIMEOUT_S)


def print_latency(blocked, control):
    """Publishes in both clusters by turns, so that a busy machine slows both alike."""
    clusters = {"with UDP": control, "without UDP": blocked}
    for cluster in clusters.values():
        cluster.expect_arrival(cluster.write(5 * ROUNDS))
    sent = {label: {} for label in clusters}
    for number in range(TIMED_MESSAGES):
        for label, cluster in clusters.items():
            origin, now = cluster.nodes[number % NODES], time.monotonic()
            sent[label][cluster.publish(origin)] = origin, now
            time.sleep(5 * DELAY_S)
    medians = []
    for label, cluster in clusters.items():
        cluster.expect_arrival(cluster.write(1))
        delays_ms = [
            1000 * (arrival - sent[label][name][1])
            for node, subscriber in cluster.subscribers.items()
            for name, arrival in subscriber.arrivals
            if name in sent[label] and sent[label][name][0] is not node
        ]
        medians.append(statistics.median(delays_ms))
        p99 = statistics.quantiles(delays_ms, n=100)[-1]
        print(f"{label}: {len(delays_ms)} copies, median {medians[-1]:.1f} ms, p99 {p99:.1f} ms", end="; ")
        print(f"{cluster.total('tunnel_packets_sent_total'):.0f} datagrams have taken a tunnel")
    print(f"ratio of the medians: {medians[1] / medians[0]:.2f}")


def check(context, hooks, blocked=NODES, *, during_writes=False, has_sidecars=False):
    """Drops UDP at these `hooks` of the last `blocked` hosts."""
    hosts = make_network(context, has_sidecars)
    cluster = Cluster(context, hosts)

    def close_firewalls():
        for host in hosts[-blocked:]:
            drop_udp(host, *hooks)

    if not during_writes:
        close_firewalls()
    cluster.start(cluster.nodes)
    names = cluster.write()
    if during_writes:
        closer = threading.Thread(target=close_firewalls)
        closer.start()
        while closer.is_alive():
            names += cluster.write(1)
        names += cluster.write(3 * ROUNDS)
    cluster.expect_arrival(names)
    if context.args.latency:
        control = Cluster(context, hosts, CONTROL_PORTS, "control")
        control.start(control.nodes)
        print_latency(cluster, control)
        return
    first, last = cluster.nodes[0], cluster.nodes[-1]
    expect_tunnel_is_shown(*((first, last) if "input" in hooks else (last, first)))
    expect_failover(cluster)
    expect_return_to_udp(cluster, hosts)


def one_node(context):
    """One node can neither send nor receive datagrams."""
    check(context, ["input", "output"], 1)


def incoming(context):
    """One node can send datagrams, but receives none."""
    check(context, ["input"], 1)


def outgoing(context):
    """One node receives datagrams, but can send none."""
    check(context, ["output"], 1)


def all_nodes(context):
    """No node receives a datagram, from the start."""
    check(context, ["input"])


def during_writes(context):
    """All firewalls close while the nodes write."""
    check(context, ["input"], during_writes=True)


def one_node_with_sidecars(context):
    """As `one-node`, but all streams pass proxies that accept every dial at once and hide the caller's address."""
    check(context, ["input", "output"], 1, has_sidecars=True)


def incoming_with_sidecars(context):
    """As `incoming`, behind such proxies."""
    check(context, ["input"], 1, has_sidecars=True)


def outgoing_with_sidecars(context):
    """As `outgoing`, behind such proxies."""
    check(context, ["output"], 1, has_sidecars=True)


def all_nodes_with_sidecars(context):
    """As `all-nodes`, behind such proxies."""
    check(context, ["input"], has_sidecars=True)


def during_writes_with_sidecars(context):
    """As `during-writes`, behind such proxies."""
    check(context, ["input"], during_writes=True, has_sidecars=True)


def add_arguments(parser):
    parser.add_argument("--latency", action="store_true", help="print the latency with and without UDP")


if __name__ == "__main__":
    main(
        one_node,
        incoming,
        outgoing,
        all_nodes,
        during_writes,
        one_node_with_sidecars,
        incoming_with_sidecars,
        outgoing_with_sidecars,
        all_nodes_with_sidecars,
        during_writes_with_sidecars,
        add_arguments=add_arguments,
    )
