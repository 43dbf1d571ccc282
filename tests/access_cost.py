#!/usr/bin/env python3
"""Measures requests per second with 1 000 rules, beside the single token. It needs an idle machine, and judges nothing.

Three servers run side by side: two with the single token and password, of which the second is the control, and one with
an access file whose client has a token of 1 000 prefixes. Short runs alternate between the servers, and each round gives
one ratio to the first server. Requests are pipelined, so that the server is the bottleneck and the rules weigh most.
"""

import os
import socket
import statistics
import time

from harness import AccessFile, Context, Node, Server, expect, main

RULES = 1000
KEY = f"team-{RULES // 2}/key"
PIPELINE = 256
RUN_S = 0.1
# The servers get the first core and the client the last one, because a process that changes its core adds noise.
CORES = sorted(os.sched_getaffinity(0))


def rate(server, port, greeting, request, reply_mark):
    """Sends batches of one request for a moment. Returns the requests per second."""
    with socket.create_connection((server.host, port), timeout=30) as connection:
        if greeting:
            connection.sendall(greeting)
            expect(connection.recv(64) == b"+OK\r\n", "the token is refused")
        batch, replies = request * PIPELINE, bytearray(1 << 20)
        batches, started = 0, time.monotonic()
        while (took := time.monotonic() - started) < RUN_S:
            connection.sendall(batch)
            received = complete = 0
            while complete < PIPELINE:
                # A mark may be split between two reads.
                search_from = max(received - len(reply_mark) + 1, 0)
                received += connection.recv_into(memoryview(replies)[received:])
                complete += replies.count(reply_mark, search_from, received)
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
    server = kind(context.program, context.folder, label, *flags, wrapper=["taskset", "--cpu-list", CORES[0]])
    server.headers = {"Authorization": f"Bearer {token}"}
    if kind is Server:
        server.data_dir = context.folder / label
        server.flags += ["--fsync", "everysec"]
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
    os.sched_setaffinity(0, CORES[-1:])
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
    """A cell of one server, which syncs once a second."""
    measure(context, Server)


if __name__ == "__main__":
    main(node, cell, add_arguments=lambda parser: parser.add_argument("--rounds", type=int, default=60))
