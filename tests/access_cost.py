#!/usr/bin/env python3
"""Measures requests per second with 1 000 rules, beside the single token. It needs an idle machine, and judges nothing.

Three servers run side by side: two with the single token and password, of which the second is the control, and one with
an access file whose client has a token of 1 000 prefixes. Short runs alternate between the servers, and each round gives
one ratio to the first server. Requests are pipelined, so that the server is the bottleneck and the rules weigh most.
"""

import socket
import statistics
import time

from harness import AccessFile, Context, Node, Server, expect, main

RULES = 1000
KEY = f"team-{RULES // 2}/key"
PIPELINE = 64
RUN_S = 0.2


def rate(server, port, greeting, request, reply_mark):
    """Sends batches of one request for a moment. Returns the requests per second."""
    with socket.create_connection((server.host, port), timeout=30) as connection:
        if greeting:
            connection.sendall(greeting)
            expect(connection.recv(64) == b"+OK\r\n", "the token is refused")
        batch, batches, started = request * PIPELINE, 0, time.monotonic()
        while (took := time.monotonic() - started) < RUN_S:
            connection.sendall(batch)
            replies = b""
            while replies.count(reply_mark) < PIPELINE:
                replies += connection.recv(1 << 20)
            batches += 1
        return batches * PIPELINE / took


def loads(server, name, token):
    """Returns the arguments of `rate` for each kind of request."""
    path = f"/v1/kv/{KEY}?raw&stale" if server.subcommand == "cell" else f"/get?key={KEY}"
    http = f"GET {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n\r\n".encode()
    auth = f"AUTH {name} {token}\r\n".encode()
    return {
        "HTTP read": (server, server.http_port, b"", http, b"the-value"),
        "Redis SET": (server, server.redis_port, auth, f"SET {KEY} the-value\r\n".encode(), b"+OK"),
        "Redis GET": (server, server.redis_port, auth, f"GET {KEY}\r\n".encode(), b"the-value"),
    }


def start(context, kind, label, flags, token):
    server = kind(context.program, context.folder, label, *flags)
    server.headers = {"Authorization": f"Bearer {token}"}
    if kind is Server:
        server.data_dir = context.folder / label
        server.flags += ["--fsync", "no"]
    server.start()
    server.wait_ready()
    expect(server.cli("kv", "put", KEY, "the-value", "--token-file", context.folder / "team.token").ok, "no write")
    return server


def measure(context, kind):
    access = AccessFile(context.program, context.folder)
    token = access.create("team", *(f"--write-keys=team-{number}/" for number in range(RULES)))
    single = ["--http-token-file", access.token_file("team"), "--resp-password-file", access.token_file("team")]
    setups = [("none", "default", single), ("control", "default", single), ("rules", "team", access.flags)]
    servers = {label: loads(start(context, kind, label, flags, token), name, token) for label, name, flags in setups}
    for load in servers["none"]:
        rounds, labels = [], list(servers)
        for number in range(context.args.rounds):
            order = labels[number % 3 :] + labels[: number % 3]
            rounds.append({label: rate(*servers[label][load]) for label in order})
        line = f"{kind.subcommand}, {load}: {statistics.median(it['none'] for it in rounds):.0f} a second without rules"
        for label in ("rules", "control"):
            low, median, high = statistics.quantiles(it[label] / it["none"] for it in rounds)
            line += f"; {label} {median:.2f} (quartiles {low:.2f} to {high:.2f})"
        print(line, flush=True)


def node(context: Context) -> None:
    """A node in memory."""
    measure(context, Node)


def cell(context: Context) -> None:
    """A cell of one server, without syncs."""
    measure(context, Server)


if __name__ == "__main__":
    main(node, cell, add_arguments=lambda parser: parser.add_argument("--rounds", type=int, default=30))
