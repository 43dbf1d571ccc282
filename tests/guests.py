#!/usr/bin/env python3
"""Nodes, servers of cells and chats do not harm the cluster of another program that they have joined.

Needs root, Debian's prometheus-alertmanager, and micromamba, which installs Consul from conda-forge into
~/.cache/rumormill-servers or the folder that RUMORMILL_SERVERS names. Each scenario has a network namespace of its own,
so the foreign programs can reach nothing outside it. The scenarios with memberlist and Serf need Go and Debian's serf.

Members gossip on an address beyond loopback, so they need the host cluster's key, or `--insecure gossip`. Alertmanager
cannot use a gossip key.
"""

import base64
import datetime
import json
import os
import socket
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from harness import (
    Context,
    Metrics,
    Node,
    Process,
    Response,
    Server,
    enter_namespaces,
    expect,
    free_port,
    free_ports,
    main,
    request,
    require_programs,
    run,
    use_secure_defaults,
    wait_until,
)

HOST = "127.0.0.1"
GOSSIP_HOST = "192.0.2.1"
WITHOUT_KEY = ("--insecure", "gossip")
MEMBERLIST_PEER = Path(__file__).resolve().parents[1] / "runtime-mio/tests/interop/peer"
CONSUL_PACKAGE = "consul=1.7.3"
SERVERS = Path(os.environ.get("RUMORMILL_SERVERS") or Path.home() / ".cache/rumormill-servers")
CONSUL = SERVERS / CONSUL_PACKAGE / "bin/consul"

# The number of broadcasts that a host cluster sends in a scenario.
BROADCASTS = 20
# A host gets each broadcast up to 3 times from the other host, and 4 times from two guests. The limit leaves room for
# guests that do not yet agree on who serves the host; a loop would exceed any limit.
COPIES_MAX = 16


def enter_network() -> None:
    enter_namespaces(network=True)
    run("ip", "address", "add", f"{GOSSIP_HOST}/24", "dev", "lo")


class Alertmanager:
    """An Alertmanager that exchanges its whole state only when it joins, so that later silences depend on gossip."""

    def __init__(self, context: Context, name: str, peer: Alertmanager | None = None) -> None:
        gossip_port, self.http_port = free_ports(2)
        self.gossip_address = f"{GOSSIP_HOST}:{gossip_port}"
        config = context.folder / f"{name}.yml"
        config.write_text("route: {receiver: none}\nreceivers: [{name: none}]\n")
        self.process = context.spawn(
            name,
            "prometheus-alertmanager",
            f"--config.file={config}",
            f"--storage.path={context.folder / name}",
            f"--web.listen-address={HOST}:{self.http_port}",
            f"--web.external-url=http://{HOST}:{self.http_port}",
            f"--cluster.listen-address={self.gossip_address}",
            f"--cluster.advertise-address={self.gossip_address}",
            "--cluster.pushpull-interval=24h",
            "--cluster.gossip-interval=50ms",
            *([f"--cluster.peer={peer.gossip_address}"] if peer else []),
        )
        wait_until(lambda: self.get("/-/ready").ok, f"{name} is ready")

    def get(self, path: str) -> Response:
        return request(HOST, self.http_port, "GET", path)

    def wait_for_members(self, count: int) -> None:
        def count_members() -> int:
            return len(self.get("/api/v2/status").json()["cluster"]["peers"])

        # Gossip misses a member now and then. That member then has to wait until a guest picks it for a push/pull.
        wait_until(lambda: count_members() == count, f"{count} have joined", timeout=240)

    def count_messages(self) -> float:
        """Returns the number of gossip messages received, duplicates included."""
        return Metrics(self.get("/metrics").text).value(
            "alertmanager_cluster_messages_received_total", msg_type="update"
        )

    def create_silence(self) -> str:
        now = datetime.datetime.now(datetime.UTC)
        silence = {
            "matchers": [{"name": "job", "value": "test", "isRegex": False}],
            "startsAt": now.isoformat(),
            "endsAt": (now + datetime.timedelta(hours=1)).isoformat(),
            "createdBy": "test",
            "comment": "test",
        }
        headers = {"Content-Type": "application/json"}
        created = request(HOST, self.http_port, "POST", "/api/v2/silences", json.dumps(silence), headers)
        return created.json()["silenceID"]

    def wait_for_silence(self, silence: str) -> None:
        wait_until(lambda: self.get(f"/api/v2/silence/{silence}").ok, "the silence arrives by gossip")


class ConsulAgent:
    """A Consul server, or with `server` a client agent that joins that server."""

    def __init__(self, context: Context, name: str, key: str, server: ConsulAgent | None = None) -> None:
        gossip_port, self.http_port, rpc_port = free_ports(3)
        self.gossip_address = f"{GOSSIP_HOST}:{gossip_port}"
        settings = {
            "node_name": name,
            "data_dir": str(context.folder / name),
            "bind_addr": GOSSIP_HOST,
            "client_addr": HOST,
            "ports": {"serf_lan": gossip_port, "http": self.http_port, "server": rpc_port, "serf_wan": -1, "dns": -1},
            "encrypt": key,
            "disable_update_check": True,
            "performance": {"raft_multiplier": 1},
            **({"retry_join": [server.gossip_address]} if server else {"server": True, "bootstrap": True}),
        }
        config = context.folder / f"{name}.json"
        config.write_text(json.dumps(settings))
        self.process = context.spawn(name, CONSUL, "agent", "-config-file", config)
        wait_until(lambda: len(self.request("GET", "/v1/status/leader").body) > len('""\n'), f"{name} answers")
        wait_until(lambda: self.request("GET", "/v1/catalog/nodes").ok, f"{name} has a leader")

    def request(self, method: str, path: str) -> Response:
        return request(HOST, self.http_port, method, path)

    def wait_for_members(self, status: int, names: Sequence[str]) -> None:
        def has_all() -> bool:
            members = self.request("GET", "/v1/agent/members").json()
            return set(names) <= {member["Name"] for member in members if member["Status"] == status}

        wait_until(has_all, f"Consul lists {names} with the status {status}")

    def wait_for_event(self, name: str) -> None:
        wait_until(lambda: self.request("GET", f"/v1/event/list?name={name}").json(), f"the event {name} arrives")


# Serf's numbers for the status of a member.
ALIVE, LEFT = 1, 3

# A guest's process, and its gossip port.
Guest = tuple[Process, int]


def start_member(member: Node) -> Node:
    member.gossip_host = GOSSIP_HOST
    member.start()
    member.wait_listening()
    return member


def start_node(context: Context, name: str, seed: str, *flags: str, env: dict[str, str] | None = None) -> Guest:
    node = start_member(Node(context.program, context.folder, name, *WITHOUT_KEY, *flags, join=[seed], env=env))
    return node, node.gossip_port


def start_server(context: Context, name: str, seed: str, *flags: str) -> Guest:
    # The cell never gets enough servers to elect a leader, which does not matter for gossip.
    server = Server(context.program, context.folder, name, *flags, join=[seed], data_dir=context.folder / name)
    server.expect = 7
    server.flags += WITHOUT_KEY
    start_member(server)
    return server, server.gossip_port


def start_chat(context: Context, name: str, seed: str, *flags: str) -> Guest:
    # The chat stays because it waits for more members.
    port = free_port()
    words = ["chat", "--group", "guests", "--name", name, "--bind", f"{GOSSIP_HOST}:{port}", "--join", seed]
    return context.spawn(name, context.program, *words, "--expect", 99, "--stay", *WITHOUT_KEY, *flags), port


def send_user_message(port: int, payload: bytes) -> None:
    """Sends a datagram as memberlist does for both broadcasts and direct messages: the type 8, then the payload."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.sendto(b"\x08" + payload, (GOSSIP_HOST, port))


def expect_no_warning_about_messages(*processes: Process) -> None:
    for process in processes:
        lines = [line for line in process.log().splitlines() if "WARN" in line and "message" in line]
        expect(not lines, f"{process.log_path.name} warns about foreign messages:", lines)


def silences_arrive(context: Context, start_guest: Callable[[Context, str, str], Guest]) -> None:
    require_programs("prometheus-alertmanager", need="PEERS")
    enter_network()
    first = Alertmanager(context, "first")
    second = Alertmanager(context, "second", first)
    guests = []
    for number in range(5):
        guests.append(start_guest(context, f"guest-{number}", first.gossip_address)[0])
        first.wait_for_members(2 + len(guests))
    second.wait_for_members(2 + len(guests))
    # An Alertmanager sends a silence to three of the six other members. So half of the silences depend on the guests.
    for _ in range(BROADCASTS):
        second.wait_for_silence(first.create_silence())

    def is_quiet() -> bool:
        before = second.count_messages()
        time.sleep(1)
        return second.count_messages() == before

    wait_until(is_quiet, "the silences stop circulating")
    for host in (first, second):
        copies = host.count_messages() / BROADCASTS
        expect(copies <= COPIES_MAX, "an Alertmanager got each silence this many times:", copies)
    expect_no_warning_about_messages(*guests)


def alertmanager_with_nodes(context: Context) -> None:
    """Every silence reaches the other Alertmanager, and only a few times, although most members are nodes."""
    silences_arrive(context, start_node)


def alertmanager_with_servers(context: Context) -> None:
    """The same holds among the servers of a cell."""
    silences_arrive(context, start_server)


def alertmanager_with_chats(context: Context) -> None:
    """The same holds among the members of a chat."""
    silences_arrive(context, start_chat)


def only_the_flag_forwards_unknown_datagrams(context: Context) -> None:
    """By default, a guest keeps a datagram of an unknown format from the other members, and names the flag once.

    The flag, the variable and the key of the file each make the guest forward such datagrams.
    """
    require_programs("prometheus-alertmanager", need="PEERS")
    enter_network()
    # Each guest has a host of its own, so that no other guest could be the one that serves the host.
    hosts = [Alertmanager(context, f"host-{number}") for number in range(8)]
    seeds, on, advice = [host.gossip_address for host in hosts], "--forward-foreign=on", "--forward-foreign on"
    config = context.folder / "cell.toml"
    config.write_text("[defaults]\nforward_foreign = true\n")
    forwarding = [
        start_node(context, "by-flag", seeds[0], on),
        start_node(context, "by-variable", seeds[1], env={"KV_DEMO_FORWARD_FOREIGN": "on"}),
        start_server(context, "by-file", seeds[2], f"--config={config}"),
        start_chat(context, "chat-by-flag", seeds[3], on),
    ]
    by_default = [
        start_node(context, "node", seeds[4]),
        start_server(context, "server", seeds[5]),
        start_chat(context, "chat", seeds[6]),
    ]
    turned_off = start_node(context, "turned-off", seeds[7], "--forward-foreign=off")
    guests = [*forwarding, *by_default, turned_off]
    for host in hosts:
        host.wait_for_members(2)

    def have_forwarded() -> bool:
        for _, port in guests:
            send_user_message(port, b"private " + os.urandom(8))
        return all(host.count_messages() >= BROADCASTS for host in hosts[:4])

    wait_until(have_forwarded, "the guests with the setting forward datagrams")
    for host, (guest, _) in zip(hosts[4:], guests[4:], strict=True):
        expect(host.count_messages() == 0, f"the guest of {guest.log_path.name} forwarded a datagram")
    wait_until(lambda: all(advice in guest.log() for guest, _ in by_default), "the other guests name the flag")
    counts = [guest.log().count(advice) for guest, _ in guests]
    expect(counts == [0, 0, 0, 0, 1, 1, 1, 0], "the guests have named the flag this many times:", counts)


def serfs_direct_messages_stay_private(context: Context) -> None:
    """With the profile `serf`, a node spreads an event, but not the response to a query."""
    enter_network()
    node = start_member(Node(context.program, context.folder, "guest", "--profile", "serf", *WITHOUT_KEY))
    send_user_message(node.gossip_port, b"\x05a response")
    # The copies of an event count as duplicates, which shows that the node has read all three datagrams.
    for _ in range(2):
        send_user_message(node.gossip_port, b"\x03an event")
    wait_until(lambda: node.metrics().value("rumormill_rumor_duplicates_total") == 1, "the node has read the datagrams")
    expect(node.metrics().value("rumormill_rumors_received_total") == 1, "the node took a response for a broadcast")
    expect_no_warning_about_messages(node)


# Starts a foreign member called `host` at a gossip address, with a gossip key in base64 or without a key. Returns a
# function that tells whether that member has seen another one join (`True`) or leave (`False`).
StartHost = Callable[[Context, str, str | None], Callable[[str, bool], bool]]


def start_serf(context: Context, address: str, key: str | None) -> Callable[[str, bool], bool]:
    rpc = f"-rpc-addr={HOST}:{free_port()}"
    flags = ["-node=host", f"-bind={address}", rpc, *([f"-encrypt={key}"] if key else [])]
    context.spawn(f"serf-{address}", "serf", "agent", *flags)
    wait_until(lambda: run("serf", "members", rpc, check=False).ok, "Serf answers")

    def has_seen(name: str, is_alive: bool) -> bool:
        return name in run("serf", "members", rpc, f"-status={'alive' if is_alive else 'left'}").stdout

    return has_seen


def start_memberlist(context: Context, address: str, key: str | None) -> Callable[[str, bool], bool]:
    words = [context.folder / "peer", "--name", "host", "--bind", address]
    words += ["--keys", base64.b64decode(key).hex()] if key else []
    # The program ends with its input, so the input is a pipe that the program itself holds open.
    name = f"memberlist-{address}"
    os.mkfifo(context.folder / name)
    peer = context.spawn(name, *words, wrapper=["sh", "-c", 'exec "$@" 0<>"$0"', context.folder / name])
    wait_until(lambda: '"event":"ready"' in peer.log(), "memberlist listens")

    def has_seen(name: str, is_alive: bool) -> bool:
        event = f'"event":"{"join" if is_alive else "gone"}"'
        return any(event in line and f'"name":"{name}"' in line for line in peer.log().splitlines())

    return has_seen


def join_with_and_without_key(context: Context, start_host: StartHost, *flags: str) -> None:
    """A node joins a host cluster with that cluster's key, and a cluster without a key only with consent."""
    key_flags = context.key_flags()
    key = Path(key_flags[-1]).read_text().strip()
    for name, host_key, access in ("keyed", key, key_flags), ("keyless", None, WITHOUT_KEY):
        address = f"{GOSSIP_HOST}:{free_port()}"
        has_seen = start_host(context, address, host_key)
        node = Node(context.program, context.folder, name, *flags, join=[address])
        node.gossip_host = GOSSIP_HOST
        node.start()
        expect(node.wait() == 2 and "--insecure gossip" in node.log(), "a node starts without a key and consent")
        node.flags += access
        start_member(node)
        wait_until(partial(has_seen, name, True), f"the host lists the {name} node")
        wait_until(lambda node=node: node.get("/members").json()["live"] == 2, f"the {name} node lists the host")
        expect(node.stop() == 0, f"the {name} node does not stop cleanly")
        wait_until(partial(has_seen, name, False), f"the host sees the {name} node leave")


def serf_with_and_without_key(context: Context) -> None:
    """A node joins and leaves a Serf agent, once with a gossip key and once with `--insecure gossip`."""
    require_programs("serf", need="PEERS")
    enter_network()
    join_with_and_without_key(context, start_serf, "--profile", "serf")


def memberlist_with_and_without_key(context: Context) -> None:
    """The same holds for a program that uses memberlist."""
    require_programs("go", need="PEERS")
    # Go may have to download modules, which it cannot do inside the namespace.
    build = ["go", "build", "-C", MEMBERLIST_PEER, "-buildvcs=false", "-o", context.folder / "peer", "."]
    run(*build, timeout=900)
    enter_network()
    join_with_and_without_key(context, start_memberlist)


def consul_with_nodes(context: Context) -> None:
    """Consul's agents list our nodes, exchange events among them, get their keys, and see them leave."""
    if not CONSUL.exists():
        require_programs("micromamba", need="PEERS")
        run(
            "micromamba",
            "create",
            "-y",
            "-q",
            "-p",
            CONSUL.parents[1],
            "-c",
            "conda-forge",
            CONSUL_PACKAGE,
            timeout=900,
        )
    enter_network()
    key = context.cli("keygen").stdout.strip()
    server = ConsulAgent(context, "server", key)
    client = ConsulAgent(context, "client", key, server)
    guests: list[Node] = []
    for number in range(3):
        key_file = context.folder / f"guest-{number}.keys"
        key_file.touch(0o600)
        key_file.write_text(f"{key}\n")
        flags = ["--profile", "serf", "--encrypt-key-file", key_file]
        node = Node(context.program, context.folder, f"guest-{number}", *flags, join=[server.gossip_address])
        guests.append(start_member(node))
    names = [guest.name for guest in guests]
    for agent in (server, client):
        agent.wait_for_members(ALIVE, names)

    for number in range(BROADCASTS):
        expect(server.request("PUT", f"/v1/event/fire/event-{number}").ok, "Consul fires no event")
        client.wait_for_event(f"event-{number}")

    def count_key_holders() -> int:
        # The query fails unless every member responds in time.
        response = server.request("GET", "/v1/operator/keyring")
        return response.json()[0]["Keys"][key] if response.ok else 0

    wait_until(lambda: count_key_holders() == 2 + len(guests), "all members list the key")
    expect_no_warning_about_messages(*guests)
    guests[0].stop()
    server.wait_for_members(LEFT, names[:1])


if __name__ == "__main__":
    use_secure_defaults()
    main(
        alertmanager_with_nodes,
        alertmanager_with_servers,
        alertmanager_with_chats,
        only_the_flag_forwards_unknown_datagrams,
        serfs_direct_messages_stay_private,
        serf_with_and_without_key,
        memberlist_with_and_without_key,
        consul_with_nodes,
    )
