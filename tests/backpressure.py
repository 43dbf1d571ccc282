#!/usr/bin/env python3
"""Clients that write faster than the network carries are slowed down, and nothing that was acknowledged is lost.

The scenarios with narrow links give each node a network namespace, and need root, `unshare`, `nsenter`, `ip` and `tc`.
"""

import contextlib
import json
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Sequence

from harness import Context, Node, Redis, enter_namespaces, expect, main, require_programs, run, wait_until

PASSWORD = "a-password-for-this-test"
UPLINK_BYTES_PER_S = 250_000


class Subscriber:
    """Reads the channel `c` all the time, and counts the messages by their first byte, which occurs nowhere else."""

    def __init__(self, node: Node) -> None:
        self.counts = {b"!": 0, b"?": 0, b"#": 0}
        self._socket = socket.create_connection((node.host, node.redis_port))
        # A node without a password would answer AUTH with an error that contains one of the marks.
        login = f"AUTH {PASSWORD}\r\n" if isinstance(node, NarrowNode) else ""
        self._socket.sendall(f"{login}SUBSCRIBE c\r\n".encode())
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        while data := self._socket.recv(1 << 20):
            for mark in self.counts:
                self.counts[mark] += data.count(mark)


class NarrowNode(Node):
    """A node in a namespace of its own. Its gossip passes a narrow uplink, and its clients come over another link."""

    def __init__(self, context: Context, number: int, join: Sequence[Node]) -> None:
        self.number = number
        holder = context.spawn(f"namespace-{number}", "unshare", "--net", "sleep", "600")
        own = os.readlink("/proc/self/ns/net")
        wait_until(lambda: os.readlink(f"/proc/{holder.pid}/ns/net") != own, "the namespace exists")
        self.inside = ["nsenter", "--target", str(holder.pid), "--net"]
        for outer, inner in ((f"g{number}", "gossip"), (f"c{number}", "clients")):
            run("ip", "link", "add", "name", outer, "type", "veth", "peer", "name", inner, "netns", holder.pid)
            run("ip", "link", "set", outer, "up")
            run(*self.inside, "ip", "link", "set", inner, "up")
        run("ip", "link", "set", f"g{number}", "master", "switch")
        run("ip", "addr", "add", f"10.1.{number}.1/24", "dev", f"c{number}")
        run(*self.inside, "ip", "link", "set", "lo", "up")
        run(*self.inside, "ip", "addr", "add", f"10.1.{number}.2/24", "dev", "clients")
        run(*self.inside, "ip", "addr", "add", f"10.0.0.{number}/24", "dev", "gossip")
        limit = ["rate", f"{UPLINK_BYTES_PER_S * 8}bit", "burst", "8k", "latency", "100ms"]
        run(*self.inside, "tc", "qdisc", "add", "dev", "gossip", "root", "tbf", *limit)
        options = {"host": f"10.1.{number}.2", "env": {"KV_DEMO_RESP_PASSWORD": PASSWORD}, "wrapper": self.inside}
        super().__init__(context.program, context.folder, f"n{number}", join=join, **options)

    @property
    def gossip_address(self) -> str:
        return f"10.0.0.{self.number}:7946"

    def bytes_sent(self) -> int:
        return json.loads(run(*self.inside, "tc", "-s", "-j", "qdisc", "show", "dev", "gossip").text)[0]["bytes"]


def wait_for_cluster(nodes: Sequence[Node]) -> None:
    for node in nodes:
        node.wait_ready()
    wait_until(
        lambda: all(node.metrics().value("rumormill_members", state="alive") == len(nodes) for node in nodes),
        "all nodes know each other",
    )


def start_narrow_cluster(context: Context, size: int, *flags: str) -> list[NarrowNode]:
    require_programs("nsenter", "tc")
    enter_namespaces(network=True)
    run("ip", "link", "add", "name", "switch", "type", "bridge")
    run("ip", "link", "set", "switch", "up")
    nodes: list[NarrowNode] = []
    for number in range(1, size + 1):
        nodes.append(NarrowNode(context, number, nodes[:1]))
        nodes[-1].start(*flags)
    wait_for_cluster(nodes)
    return nodes


def connect(node: Node) -> Redis:
    client = node.redis(timeout=120)
    if isinstance(node, NarrowNode):
        client.call("AUTH", PASSWORD)
    return client


def subscribe(publisher: Redis, nodes: Sequence[Node]) -> list[Subscriber]:
    subscribers = [Subscriber(node) for node in nodes]
    wait_until(lambda: publisher.call("PUBLISH", "c", "hello") == len(nodes), "the subscribers are counted")
    return subscribers


def publish(publisher: Redis, subscribers: Sequence[Subscriber], message: bytes, count: int, batch: int) -> None:
    """Publishes in pipelines of `batch` commands, and waits until every subscriber has every message."""
    for _ in range(count // batch):
        replies = publisher.pipeline([("PUBLISH", "c", message)] * batch)
        expect(replies == [len(subscribers)] * batch, "a message was not accepted:", set(map(str, replies)))

    def received() -> list[int]:
        return [subscriber.counts[message[:1]] for subscriber in subscribers]

    wait_until(lambda: set(received()) == {count}, lambda: f"all have {count} messages: {received()}", 120)


def wait_for_keys(clients: Sequence[Redis], count: int) -> None:
    wait_until(lambda: all(client.call("DBSIZE") == count for client in clients), f"all have {count} keys", 120)


def publish_burst(context: Context) -> None:
    """Subscribers at other nodes get a burst of small messages, large ones, and ones too long for a broadcast."""
    first = context.node("a")
    nodes = [first, context.node("b", join=[first]), context.node("c", join=[first])]
    wait_for_cluster(nodes)
    publisher = connect(first)
    subscribers = subscribe(publisher, nodes[1:])
    publish(publisher, subscribers, b"!".ljust(64, b"x"), 30_000, 100)
    publish(publisher, subscribers, b"?".ljust(200_000, b"x"), 30, 1)
    publish(publisher, subscribers, b"#".ljust(12_000_000, b"x"), 2, 2)


def publish_without_relays(context: Context, first_flags: Sequence[str], last_flags: Sequence[str]) -> list[Node]:
    """Publishes bursts at the first of four nodes, beside a client that keeps writing keys. Returns the nodes."""
    first = context.node("a", *first_flags)
    nodes = [first, *(context.node(name, *first_flags, join=[first]) for name in "bc")]
    nodes.append(context.node("d", *(flag.format(first.gossip_address) for flag in last_flags), join=[first]))
    wait_for_cluster(nodes)
    publisher, is_done = connect(first), threading.Event()
    subscribers = subscribe(publisher, nodes[1:])

    def write_keys() -> None:
        writer = connect(first)
        while not is_done.wait(0.01):
            writer.call("SET", "key", os.urandom(500))

    thread = threading.Thread(target=write_keys, daemon=True)
    thread.start()
    publish(publisher, subscribers, b"?".ljust(200_000, b"x"), 40, 1)
    publish(publisher, subscribers, b"!".ljust(64, b"x"), 5_000, 100)
    publish(publisher, subscribers, b"#".ljust(64, b"x"), 300, 1)
    is_done.set()
    thread.join()
    return nodes


def expect_verdict(node: Node, words: str, code: int) -> None:
    """Waits until the node's log has the words, and checks that `doctor` has them too."""
    wait_until(lambda: words in node.log(), f"the log of {node.name} says: {words}")
    doctor = node.cli("doctor")
    expect(words in " ".join(doctor.text.split()) and doctor.code == code, f"doctor does not say: {words}", doctor.text)


def forced_trees(context: Context) -> None:
    """One node with --neighbor loses the others no message, and they name that node until it has left."""
    first, *_, last = publish_without_relays(context, [], ["--neighbor", "{}"])
    expect_verdict(first, "by trees instead of relays, because d cannot relay", code=0)
    expect_verdict(last, "by trees instead of relays, because of the settings of this node", code=0)
    last.stop()
    wait_until(lambda: "by relays again" in first.log(), "the log says that relays are back")
    expect("trees" not in first.cli("doctor").text, "doctor still names the trees")


def classic_node(context: Context) -> None:
    """A node in mode classic gets the bursts of nodes that relay, and they name that node."""
    first, *_ = publish_without_relays(context, [], ["--mode", "classic"])
    expect_verdict(first, "broadcasts reach d only by gossip", code=0)


def classic_cluster(context: Context) -> None:
    """In mode classic, the store keeps the queue of gossip full. That neither blocks a publisher nor costs a message."""
    first, *_ = publish_without_relays(context, ["--mode", "classic"], ["--mode", "classic"])
    doctor = first.cli("doctor").text
    expect("route of broadcasts: gossip" in doctor and "relays" not in doctor, "doctor misjudges the route:", doctor)


def unknown_neighbor(context: Context) -> None:
    """The log and doctor name a neighbour that does not exist, and doctor stops when a node joins at that address."""
    late = Node(context.program, context.folder, "late")
    node = context.node("a", "--neighbor", late.gossip_address)
    expect_verdict(node, f"no member has the address of a configured neighbour: {late.gossip_address}", code=1)
    late.start("--join", node.gossip_address)
    wait_until(lambda: node.cli("doctor").code == 0, "doctor finds no problem")


def stuck_recipient(context: Context) -> None:
    """On trees, a node that hangs does not block a publisher for ever, and the publisher's node reports the loss."""
    first = context.node("a", "--preset", "local")
    reader = context.node("b", "--preset", "local", join=[first])
    stuck = context.node("c", "--preset", "local", "--neighbor", first.gossip_address, join=[first])
    wait_for_cluster([first, reader, stuck])
    publisher = connect(first)
    subscribers = subscribe(publisher, [reader])
    stuck.send_signal(signal.SIGSTOP)
    publish(publisher, subscribers, b"!".ljust(200_000, b"x"), 20, 1)
    wait_until(lambda: first.metrics().value("rumormill_pubsub_messages_lost_total") > 0, "the loss is counted")
    wait_until(lambda: "another node may lack Pub/Sub messages" in first.log(), "the loss is logged")


def half_load(context: Context) -> None:
    """Writes that fill half of the uplinks cost at most 1.5 bytes on the wire for each byte that must arrive."""
    nodes = start_narrow_cluster(context, 6)
    clients = [connect(node) for node in nodes]
    before, began = sum(node.bytes_sent() for node in nodes), time.monotonic()
    count, size = 1_000, 1_000
    for number in range(count):
        time.sleep(max(0, began + number * size / (UPLINK_BYTES_PER_S / 2) - time.monotonic()))
        clients[number % len(nodes)].call("SET", f"k{number}", os.urandom(size))
    wait_for_keys(clients, count)
    cost = (sum(node.bytes_sent() for node in nodes) - before) / (count * size * (len(nodes) - 1))
    print(f"{cost:.2f} bytes were sent for each byte that had to arrive")
    expect(cost <= 1.5, "replication sends too much:", cost)


def overload(context: Context) -> None:
    """A publisher and a writer that would send at any speed are slowed down to that of the uplink."""
    nodes = start_narrow_cluster(context, 3)
    clients = [connect(node) for node in nodes]
    subscribers = subscribe(clients[0], nodes[1:])
    message, count = b"!".ljust(10_000, b"x"), 150
    # The node accepts a window and a backlog at once, which together are less than half of the bytes.
    least_s = count * len(message) / 2 / UPLINK_BYTES_PER_S

    began = time.monotonic()
    for _ in range(count):
        expect(clients[0].call("PUBLISH", "c", message) == 2, "a message was not accepted")
    expect(time.monotonic() - began > least_s, "the publisher was not slowed down")
    wait_until(lambda: all(it.counts[b"!"] == count for it in subscribers), "all have all messages", 120)

    began = time.monotonic()
    for number in range(count):
        if number % 2:
            clients[1].call("SET", f"k{number}", message)
        else:
            # A write that has waited for half a minute is refused, and may be repeated.
            wait_until(lambda number=number: nodes[1].put(f"/kv/k{number}", message).ok, "the write is accepted")
    expect(time.monotonic() - began > least_s, "the writer was not slowed down")
    wait_for_keys(clients, count)
    for node in nodes:
        expect(node.metrics().value("rumormill_rumors_dropped_total") == 0, f"{node.name} dropped broadcasts")


def cut_off(context: Context) -> None:
    """A node that reaches nobody keeps accepting messages, and delivers them when its link returns."""
    nodes = start_narrow_cluster(context, 3, "--suspicion-mult", "64")
    publisher = connect(nodes[0])
    subscribers = subscribe(publisher, nodes[1:])
    # Nobody is declared dead, so a publisher that waited for the other nodes would time out.
    run("ip", "link", "set", "g1", "nomaster")
    count = 50
    for _ in range(count):
        expect(publisher.call("PUBLISH", "c", "!") == 2, "a message was not accepted")
        time.sleep(0.1)
    expect(all(it.counts[b"!"] == 0 for it in subscribers), "the node was not cut off")
    run("ip", "link", "set", "g1", "master", "switch")
    wait_until(lambda: all(it.counts[b"!"] == count for it in subscribers), "all have all messages")


def shared_link(context: Context) -> None:
    """A TCP download keeps at least a third of an uplink, although the node behind it is asked to send more than fits."""
    nodes = start_narrow_cluster(context, 3)
    publisher = connect(nodes[0])
    subscribers = subscribe(publisher, nodes[1:])

    def publish_for_ever() -> None:
        with contextlib.suppress(OSError):
            while True:
                publisher.call("PUBLISH", "c", b"!".ljust(10_000, b"x"))

    threading.Thread(target=publish_for_ever, daemon=True).start()
    wait_until(lambda: subscribers[0].counts[b"!"] >= 50, "the broadcasts fill the uplink")

    run("ip", "addr", "add", "10.0.0.254/24", "dev", "switch")
    with socket.create_server(("10.0.0.254", 8000)) as listener:
        listener.settimeout(30)
        send = "import socket; socket.create_connection(('10.0.0.254', 8000)).sendall(bytes(100_000_000))"
        context.spawn("download", *nodes[0].inside, sys.executable, "-c", send)
        download, _ = listener.accept()
    download.settimeout(30)
    began, messages, downloaded = time.monotonic(), subscribers[0].counts[b"!"], 0
    while (took := time.monotonic() - began) < 10:
        downloaded += len(download.recv(1 << 16))
    share, messages = downloaded / took / UPLINK_BYTES_PER_S, subscribers[0].counts[b"!"] - messages
    print(f"the download had {share:.0%} of the uplink, and {messages} messages of 10 kB arrived beside it")
    expect(share >= 1 / 3, "the broadcasts leave too little for TCP:", share)
    expect(messages > 0, "the broadcasts have stopped")


if __name__ == "__main__":
    main(
        publish_burst,
        forced_trees,
        classic_node,
        classic_cluster,
        unknown_neighbor,
        stuck_recipient,
        half_load,
        overload,
        cut_off,
        shared_link,
    )
