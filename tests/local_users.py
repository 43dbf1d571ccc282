#!/usr/bin/env python3
"""A port without a secret admits only the member's own user and root (SECURITY.md, "Closed by default")."""

import os
import shutil
import socket
import struct
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from harness import (
    Context,
    Node,
    Server,
    enter_namespaces,
    expect,
    free_port,
    main,
    require,
    run,
    use_secure_defaults,
    wait_until,
)
from harness.commands import Word

OWN, OTHER, ROOT, OVERFLOW = 61001, 61002, 0, 65534
WORD = "--insecure loopback"


@contextmanager
def acting_as(user: int) -> Iterator[None]:
    """Gives the sockets that this process creates meanwhile to a user."""
    os.seteuid(user)
    try:
        yield
    finally:
        os.seteuid(ROOT)


def prepare(context: Context) -> Path:
    """Returns a copy of the program, because other users may be unable to enter the folder in which it was built."""
    enter_namespaces(network=True)
    use_secure_defaults()
    context.folder.chmod(0o777)
    return Path(shutil.copy(context.program, context.folder))


def start[T: Node](member: T) -> T:
    if "--dev" not in member.flags:
        member.data_dir = member.log_path.with_suffix("")
    member.start()
    member.wait_listening()
    return member


def ask_redis(member: Node, port: int, source: str | None = None) -> str:
    with socket.create_connection((member.host, port), 10, (source, 0) if source else None) as connection:
        connection.sendall(b"ECHO hello\r\n")
        return connection.recv(1024).decode()


def list_admitting_ports(member: Node, user: int) -> set[str]:
    """Returns the ports that serve a user. The other ports must name the word that opens them."""
    with acting_as(user):
        http, redis = member.get("/members"), ask_redis(member, member.redis_port)
        for path in "/healthz", "/metrics":
            expect(member.get(path).ok, f"{member.name} refuses {path} to user {user}")
        expect(member.get("/readyz").status in (200, 503), f"{member.name} refuses /readyz to user {user}")
    expect(http.ok or (http.status == 403 and WORD in http.text), f"{member.name} answers", http)
    expect("hello" in redis or (redis.startswith("-DENIED") and WORD in redis), f"{member.name} answers", redis)
    return {port for port, is_served in (("http", http.ok), ("redis", "hello" in redis)) if is_served}


def each_port(context: Context) -> None:
    """Another user gets only the ports that the operator has opened, at nodes and servers, with IPv4 and IPv6."""
    program, both = prepare(context), {"http", "redis"}
    cases: Sequence[tuple[type[Node], str, list[Word], set[str]]] = [
        (Node, "127.0.0.1", [], set()),
        (Node, "::1", [], set()),
        (Node, "127.0.0.1", ["--insecure", "loopback"], both),
        (Node, "127.0.0.1", ["--insecure", "http"], {"http"}),
        (Node, "127.0.0.1", ["--dev"], both),
        (Server, "127.0.0.1", [], set()),
        (Server, "::1", ["--insecure", "http"], set()),
        (Server, "127.0.0.1", ["--insecure", "loopback"], both),
    ]
    members = [
        start(kind(program, context.folder, f"m{number}", *flags, host=host, user=OWN))
        for number, (kind, host, flags, _) in enumerate(cases)
    ]
    for member, (*_, opened) in zip(members, cases, strict=True):
        if isinstance(member, Server):
            member.wait_ready()
        for user, expected in (OWN, both), (ROOT, both), (OTHER, opened):
            found = list_admitting_ports(member, user)
            expect(found == expected, f"{member.command_line()} admits user {user} to", found)
    # A client on loopback can choose any address of the machine as its source.
    run("ip", "address", "add", "192.0.2.1/32", "dev", "lo")
    for user, start_of_reply in (OWN, "$5"), (OTHER, "-DENIED"):
        with acting_as(user):
            reply = ask_redis(members[0], members[0].redis_port, "192.0.2.1")
        expect(reply.startswith(start_of_reply), f"user {user} gets", reply)


def closed_at_once(context: Context) -> None:
    """No request takes effect whose client closes or resets its connection at once. Such a socket shows the user root."""
    program, sentinel = prepare(context), free_port()
    node = start(Node(program, context.folder, "n", user=OWN))
    server = start(Server(program, context.folder, "s", "--resp-sentinel", f"127.0.0.1:{sentinel}", user=OWN))
    node.wait_ready()
    server.wait_ready()
    put = "PUT {} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nv"
    requests = {
        node.http_port: put.format("/kv/taken"),
        server.http_port: put.format("/v1/kv/taken"),
        **dict.fromkeys([node.redis_port, server.redis_port, sentinel], "SET taken v\r\n"),
    }
    count = 10_000 if os.environ.get("RUMORMILL_WHOLE", "0") != "0" else 500
    with acting_as(OTHER):
        for port, request in requests.items():
            for number in range(count):
                with socket.create_connection(("127.0.0.1", port), 30) as connection, suppress(ConnectionError):
                    if number % 2:
                        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                    connection.sendall(request.encode())
    # A port accepts its connections in order, so it has judged all of those when it answers a later one.
    expect("hello" in ask_redis(server, sentinel), "the Sentinel's port no longer answers")
    for member, path in (node, "/kv/taken"), (server, "/v1/kv/taken"):
        wait_until(lambda member=member: member.get("/members").ok, f"{member.name} answers again")
        with member.redis() as redis:
            expect(redis.call("GET", "taken") is None, f"a Redis command has taken effect at {member.name}")
        expect(member.get(path).status == 404, f"a request has taken effect at {member.name}")
        expect(WORD in member.log(), f"{member.name} logs no refusal")
    print(f"none of {count} requests at each of {len(requests)} ports has taken effect")


def user_namespaces(context: Context) -> None:
    """In a user namespace, all unmapped users have the id of the overflow user, which may be the member's id too."""
    program = prepare(context)
    probe = run("unshare", "--user", "true", check=False)
    require(probe.ok, "HOSTS", f"this machine allows no user namespaces: {probe.text.strip()}")
    outside = start(Node(program, context.folder, "outside", user=OVERFLOW))
    expect(list_admitting_ports(outside, OVERFLOW), "a member that runs as nobody refuses its own user")
    for name, mapping, admitted in ("unmapped", [], set()), ("mapped", ["--map-current-user"], {OWN}):
        wrapper = ["unshare", "--user", *mapping]
        member = start(Node(program, context.folder, name, user=OWN, wrapper=wrapper))
        found = {user for user in (OWN, OTHER, OVERFLOW) if list_admitting_ports(member, user)}
        expect(found == admitted, f"the {name} member admits", found)


def forwarded_by_a_node(context: Context) -> None:
    """A node reaches a server of another user under the gossip key, but only for its own clients."""
    program, key = prepare(context), {"KV_DEMO_ENCRYPT_KEY": context.cli("keygen").stdout}
    server = start(Server(program, context.folder, "s", user=OTHER, env=key))
    node = start(Node(program, context.folder, "n", user=OWN, env=key, join=[server]))
    with acting_as(OWN):
        wait_until(lambda: node.put("/v1/kv/k", "v").ok, "the node forwards a write")
        expect(server.get("/v1/kv/k").status == 403, "the server admits the node's user without the key")
    with acting_as(OTHER):
        expect(node.get("/v1/kv/k").status == 403, "the node forwards for another user")


if __name__ == "__main__":
    main(each_port, closed_at_once, user_namespaces, forwarded_by_a_node)
