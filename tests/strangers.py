#!/usr/bin/env python3
"""Connections without a secret keep nobody out of any TCP port, and take bounded memory and log space."""

import contextlib
import os
import re
import resource
import selectors
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from harness import (
    AccessFile,
    Cell,
    Certificate,
    Context,
    Node,
    enter_namespaces,
    expect,
    free_port,
    main,
    require,
    run,
    use_secure_defaults,
    wait_until,
)

FILES = 1024
# Twice the connections that the largest port holds with that many files.
CROWD = 1000
# More valid clients than a port reserves places for strangers.
BURST = 1100
STRANGER_HOST = "127.0.0.9"
# Pause before each new connection of the crowd, so that the test leaves processor time to the servers.
RECONNECT_PAUSE_S = 0.01
MEMORY_GROWTH_MAX = 96 << 20
LOG_GROWTH_MAX = 1 << 20
SECRETS = {"KV_DEMO_HTTP_TOKEN": "s3cret", "KV_DEMO_RESP_PASSWORD": "s3cret"}

WRONG_TOKEN = b"GET /members HTTP/1.1\r\nhost: localhost\r\nx-consul-token: wrong\r\n\r\n" * 20
WRONG_PASSWORD = b"GET " + b"k" * 1000 + b"\r\nRESET\r\nAUTH wrong\r\n"
WRONG_KEY = b"rumormill noise1\x00\x00\x00\x40" + bytes(64)
UNFINISHED_TLS = b"\x16\x03\x01\x40\x00" + bytes(8000)
UNFINISHED_REQUEST = b"GET / HTTP/1.1\r\nx: " + b"x" * 60000
# The length, a header, and a question for the SOA record of the node's domain.
DNS_QUERY = b"\x00\x18" + b"id\x00\x00\x00\x01" + bytes(6) + b"\x06consul\x00\x00\x06\x00\x01"
UNFINISHED_DNS_QUERY = b"\xff\xff" + bytes(9000)


@contextlib.contextmanager
def crowd(port: int, openings: list[bytes], tls: ssl.SSLContext | None = None) -> Iterator[None]:
    """Keeps connections open that each send one of `openings`. With `tls`, some send the last one inside TLS."""
    connections, is_over, is_complete = selectors.DefaultSelector(), threading.Event(), threading.Event()

    def connect(number: int) -> None:
        with contextlib.suppress(OSError):
            connection = socket.create_connection(("127.0.0.1", port), 2, (STRANGER_HOST, 0))
            if tls and number % 10 == 0:
                connection = tls.wrap_socket(connection, server_hostname="127.0.0.1")
                number = -1
            connections.register(connection, selectors.EVENT_READ)
            connection.setblocking(False)
            connection.send(openings[number % len(openings)])

    def is_closed(connection: socket.socket) -> bool:
        try:
            return not connection.recv(1 << 16)
        except OSError as error:
            return not isinstance(error, BlockingIOError | ssl.SSLWantReadError)

    def keep_open() -> None:
        for number in range(CROWD):
            connect(number)
        is_complete.set()
        while not is_over.is_set():
            for key, _ in connections.select(0.1)[:50]:
                connection = key.fileobj
                if isinstance(connection, socket.socket) and is_closed(connection):
                    connections.unregister(connection)
                    connection.close()
                    time.sleep(RECONNECT_PAUSE_S)
                    number += 1
                    connect(number)

    thread = threading.Thread(target=keep_open, daemon=True)
    thread.start()
    try:
        wait_until(is_complete.is_set, "the crowd has connected")
        yield
    finally:
        is_over.set()
        thread.join()
        for key in list(connections.get_map().values()):
            if isinstance(key.fileobj, socket.socket):
                key.fileobj.close()


def memory(process: Node) -> int:
    return int(re.findall(r"VmRSS:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[0]) << 10


def timed(action: Callable[[], object]) -> float:
    start = time.monotonic()
    action()
    return time.monotonic() - start


def start_limited(process: Node, *flags: str | Path) -> None:
    process.flags += flags
    process.wrapper = ["sh", "-c", f'ulimit -n {FILES} && exec "$@"', "-"]
    process.start()


def use_client_ports(process: Node, token: str, dns_port: int | None) -> None:
    """Makes a probe, a request, a Redis login and a DNS query, each on a new connection. None may fail even once."""
    probe = process.get("/healthz")
    expect(probe.ok, f"{process.name} fails its probe:", probe)
    expect(process.get("/members").ok, f"{process.name} refuses a valid token")
    connection = socket.create_connection((process.host, process.redis_port), 10)
    with process.tls.wrap_socket(connection, server_hostname=process.host) if process.tls else connection as redis:
        redis.sendall(f"AUTH {token}\r\n".encode())
        expect(redis.recv(16) == b"+OK\r\n", f"{process.name} refuses a Redis client")
    if dns_port:
        with socket.create_connection((process.host, dns_port), 10) as dns:
            dns.sendall(DNS_QUERY)
            expect(dns.recv(512)[2:4] == b"id", f"{process.name} does not answer DNS over TCP")


def crowd_client_ports(context: Context, certificate: Certificate | None) -> None:
    access = AccessFile(context.program, context.folder)
    token = access.create("team", "--metrics")
    keys = context.key_flags()
    node = Node(context.program, context.folder, "node", "--dev")
    for process in (node, Cell(context.program, context.folder, ["a"])["a"]):
        audit = context.folder / f"{process.name}.audit"
        process.headers["X-Consul-Token"] = token
        dns_port = free_port() if process.subcommand == "node" else None
        if dns_port:
            process.flags += ["--dns", f"127.0.0.1:{dns_port}"]
        if certificate:
            process.flags += certificate.flags("http") + certificate.flags("resp")
            process.tls = certificate.client_context()
        start_limited(process, *access.flags, *keys, "--audit-log", audit)
        process.wait_ready()
        memory_before = memory(process)
        unfinished = UNFINISHED_TLS if certificate else UNFINISHED_REQUEST
        with (
            crowd(process.http_port, [b"", unfinished, WRONG_TOKEN], process.tls),
            crowd(process.redis_port, [b"", unfinished[:9000], WRONG_PASSWORD], process.tls),
            crowd(process.gossip_port, [b"", b"\x0a\x00\x00", WRONG_KEY]),
            crowd(dns_port, [b"", UNFINISHED_DNS_QUERY, DNS_QUERY]) if dns_port else contextlib.nullcontext(),
        ):
            # The crowds have connected all at once, and the process may still be accepting those connections.
            burst = timed(lambda process=process: process.get("/members", timeout=60))
            slowest = max(timed(partial(use_client_ports, process, token, dns_port)) for _ in range(20))
            files = len(os.listdir(f"/proc/{process.pid}/fd"))
            growth = memory(process) - memory_before
            newcomer = context.node(f"{process.name}-newcomer", *keys, join=[process])
            wait_until(lambda newcomer=newcomer: newcomer.get("/members").json()["live"] == 2, "a member joins")
            displaced = process.metrics().value("rumormill_connections_displaced_total")
        expect(displaced >= CROWD, f"{process.name} has counted too few displaced connections:", displaced)
        logs = audit.stat().st_size + len(process.log())
        print(f"{process.name}: {burst:.2f} s behind the first burst, then at most {slowest:.2f} s for all ports")
        print(f"{process.name}: {files} files, {growth >> 20} MiB more memory, {logs >> 10} KiB of logs")
        expect(files < FILES and growth < MEMORY_GROWTH_MAX and logs < LOG_GROWTH_MAX, "a bound is exceeded")
        for it in (newcomer, process):
            it.kill()


def client_ports(context: Context) -> None:
    """The HTTP, Redis, DNS and gossip ports of a node and of a server serve their clients beside a crowd."""
    crowd_client_ports(context, None)


def client_ports_with_tls(context: Context) -> None:
    """The same holds with TLS."""
    crowd_client_ports(context, Certificate(context.folder))


def burst_of_valid_clients(context: Context) -> None:
    """Clients that all connect before any of them sends its token are all served."""
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    require(files >= 6 * BURST, "HOSTS", f"raise the hard limit of open files to {6 * BURST}")
    node = context.node("node", *context.key_flags(), env=SECRETS)
    server = context.cell(["a"], flags=context.key_flags())["a"]
    server.env = {**server.env, **SECRETS}
    server.start()
    server.wait_ready()
    request = b"GET /v1/agent/self HTTP/1.1\r\nhost: localhost\r\nx-consul-token: s3cret\r\n\r\n"
    for process, port, opening, reply in (
        (node, node.http_port, request, b"HTTP/1.1 200"),
        (server, server.http_port, request, b"HTTP/1.1 200"),
        (server, server.redis_port, b"AUTH s3cret\r\n", b"+OK"),
    ):
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(socket.create_connection((process.host, port), 10)) for _ in range(BURST)]
            # The port accepts in order, so it has accepted all connections once it answers the last one.
            for group in clients[-1:], clients[:-1]:
                for client in group:
                    client.sendall(opening)
                served = sum(client.recv(4096).startswith(reply) for client in group)
                expect(served == len(group), f"{process.name} has served only {served} valid clients at port {port}")


def server_ports(context: Context) -> None:
    """A cell replaces its leader, and serves another datacentre, while crowds besiege the ports between servers."""
    keys = context.key_flags()
    cell = Cell(context.program, context.folder, flags=keys)
    peer_ports = {server.name: free_port() for server in cell}
    for server in cell:
        start_limited(server, "--peers", f"127.0.0.1:{peer_ports[server.name]}")
    cell.wait_for_voters(3)

    def replace_leader() -> float:
        leader = cell.leader()
        leader.kill()
        seconds = timed(lambda: cell.put("key", "value"))
        leader.start()
        leader.wait_ready()
        return seconds

    alone = replace_leader()
    with contextlib.ExitStack() as crowds:
        for server in cell.followers():
            crowds.enter_context(crowd(peer_ports[server.name], [b"", WRONG_KEY[:20], WRONG_KEY]))
        # Let the servers accept the first burst of the crowds, so that the figure shows the lasting effect.
        time.sleep(3)
        print(f"a leader is replaced in {alone:.2f} s without strangers, and in {replace_leader():.2f} s with them")
    for server in cell:
        server.kill()

    east, west = (Cell(context.program, context.folder, [name], flags=keys)[name] for name in ("east", "west"))
    pool, port = f"127.0.0.1:{free_port()}", free_port()
    start_limited(east, "--datacenter", "east", "--wan-bind", pool, "--wan-peers", f"127.0.0.1:{port}")
    east.wait_ready()
    with crowd(port, [b"", WRONG_KEY[:20], WRONG_KEY]):
        start_limited(west, "--datacenter", "west", "--wan-bind", f"127.0.0.1:{free_port()}", "--wan-join", pool)
        wait_until(lambda: "east" in west.get("/v1/catalog/datacenters").text, "the datacentres meet")
        expect(west.put("/v1/kv/key?dc=east", "value").ok, "the other datacentre is not served")


def gossip_port(context: Context) -> None:
    """A member joins a node and a server at its first attempt, although strangers fill the port's buffers or places."""
    keys = context.key_flags()
    node = context.node("node", *keys)
    server = Cell(context.program, context.folder, ["a"], flags=keys)["a"]
    server.start()
    server.wait_ready()
    # Each message announces 20 MiB, and ends after 14 MiB. Four of them fill the buffers to the last byte.
    unfinished = b"\x0a\x01\x40\x00\x00".ljust(14 << 20, b"\0")
    full_buffers = [(STRANGER_HOST, unfinished)] * 4
    full_places = [(f"127.0.0.{10 + number % 4}", b"") for number in range(112)]
    for process in node, server:
        for limit, strangers in ("buffers", full_buffers), ("places", full_places):
            with contextlib.ExitStack() as stack:
                for host, opening in strangers:
                    connection = socket.create_connection((process.host, process.gossip_port), 10, (host, 0))
                    stack.enter_context(connection).sendall(opening)
                wait_until(partial(has_read_everything, process), "the messages have arrived")
                failed_before = count_failed_streams(process)
                newcomer = context.node(f"{process.name}-{limit}", *keys, join=[process])
                wait_until(partial(has_company, newcomer), "a member joins")
                expect(count_failed_streams(newcomer) == 0, "the member was turned away")
                expect(count_failed_streams(process) > failed_before, f"the {limit} were not full")
            newcomer.stop()


def has_read_everything(process: Node) -> bool:
    """Returns whether the kernel holds no bytes and no waiting connections for the gossip port."""
    port = f":{process.gossip_port:04X}"
    sockets = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:])
    return all(it[4] == "00000000:00000000" for it in sockets if port in it[1] + it[2])


def count_failed_streams(process: Node) -> float:
    return process.metrics().value("rumormill_streams_failed_total")


def has_company(node: Node) -> bool:
    return bool(node.get("/members").json()["live"] > 1)


def reset_gains_no_time(context: Context) -> None:
    """A Redis client that only sends `RESET` is disconnected."""
    node = context.node("node", *context.key_flags(), env=SECRETS)
    with socket.create_connection((node.host, node.redis_port), 10) as redis:

        def is_closed() -> bool:
            with contextlib.suppress(ConnectionError):
                redis.sendall(b"RESET\r\n")
                return not redis.recv(16)
            return True

        wait_until(is_closed, "the node closes the connection")


def failed_handshake_leaks_nothing(context: Context) -> None:
    """A node forwards in clear to an address of `--cell` that refuses its key only with `--insecure cell`."""
    enter_namespaces(network=True)
    run("ip", "address", "add", "192.0.2.1/24", "dev", "lo")
    listener = socket.create_server(("192.0.2.1", 8500))
    context.defer(listener.close)
    received = bytearray()

    def record() -> None:
        while True:
            with contextlib.suppress(ConnectionError), listener.accept()[0] as connection:
                received.extend(connection.recv(1 << 16))

    threading.Thread(target=record, daemon=True).start()
    for name, words in ("closed", []), ("open", ["--insecure", "cell"]):
        node = context.node(name, *context.key_flags(), "--cell", "192.0.2.1:8500", *words)
        # This route does not retry for seconds.
        node.request("GET", "/v1/status/leader", headers={"X-Consul-Token": "hunter2"})
        expect(bool(received), "the node has not tried the address")
        expect((b"hunter2" in received) == bool(words), f"the {name} node has sent {received!r}")
        expect(("--insecure cell" in node.log()) != bool(words), f"the {name} node has logged {node.log()}")


if __name__ == "__main__":
    use_secure_defaults()
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    main(
        client_ports,
        client_ports_with_tls,
        burst_of_valid_clients,
        server_ports,
        gossip_port,
        reset_gains_no_time,
        failed_handshake_leaks_nothing,
    )
