#!/usr/bin/env python3
"""Tokens are replaced and revoked while clients keep a node and a cell busy."""

import threading
import time

from harness import AccessFile, Context, HttpConnection, RedisError, expect, main, use_secure_defaults, wait_until


class Client(threading.Thread):
    """Writes its team's key without a pause, over one connection, until the first failure."""

    def __init__(self, server, protocol, name, token):
        super().__init__(daemon=True)
        self.label = f"{name} by {protocol} at the {server.subcommand}"
        self.server, self.protocol, self.team, self.token = server, protocol, name, token
        self.writes, self.last_write, self.failure = 0, 0.0, None
        self.start()

    def run(self):
        try:
            for _ in self.write_by_redis() if self.protocol == "Redis" else self.write_by_http():
                self.writes, self.last_write = self.writes + 1, time.monotonic()
        except (OSError, RedisError) as error:
            self.failure = error

    def write_by_redis(self):
        with self.server.redis() as redis:
            redis.call("AUTH", self.team, self.token)
            while True:
                yield redis.call("SET", f"{self.team}/key", self.writes)

    def write_by_http(self):
        connection = HttpConnection(self.server.host, self.server.http_port, timeout=60)
        path = f"/v1/kv/{self.team}/key" if self.server.subcommand == "cell" else f"/add?key={self.team}/key&val=1"
        method = "PUT" if self.server.subcommand == "cell" else "POST"
        while (response := connection.request(method, path, "", {"Authorization": f"Bearer {self.token}"})).ok:
            yield response
        self.failure = response


def start_clients(servers, name, token):
    for server in servers:
        headers = {"Authorization": f"Bearer {token}"}
        wait_until(lambda it=server, headers=headers: it.request("GET", "/v1/agent/self", None, headers).ok, name)
    clients = [Client(server, protocol, name, token) for server in servers for protocol in ("HTTP", "Redis")]
    wait_for_writes(clients)
    return clients


def wait_for_writes(clients):
    for client in clients:
        goal = client.writes + 20
        wait_until(lambda it=client, goal=goal: it.writes >= goal or it.failure, f"{client.label} writes")
        expect(client.failure is None, f"{client.label} has failed:", client.failure)


def wait_until_out(clients, changed_at, what):
    for client in clients:
        wait_until(lambda it=client: it.failure is not None, f"{client.label} is refused")
    took = max(client.last_write for client in clients) - changed_at
    print(f"{what}: the old token's last write was {took:.2f} s after the change")


def tokens_change_under_load(context: Context) -> None:
    """A replaced or revoked token stops working, and no request of another token fails."""
    access = AccessFile(context.program, context.folder)
    tokens = {name: access.create(name, "--write-keys", f"{name}/") for name in ("steady", "replaced", "revoked")}
    flags = [*access.flags, *context.key_flags()]
    server = context.cell(["a"], flags=flags)["a"]
    server.start()
    servers = [server, context.node("node", "--dev", *flags)]
    for each in servers:
        each.wait_ready()
    clients = {name: start_clients(servers, name, token) for name, token in tokens.items()}

    new_token = access.create("replaced", "--write-keys", "replaced/")
    wait_until_out(clients["replaced"], time.monotonic(), "replaced")
    renewed = start_clients(servers, "replaced", new_token)
    access.revoke("revoked")
    wait_until_out(clients["revoked"], time.monotonic(), "revoked")

    wait_for_writes(clients["steady"] + renewed)
    print(f"other tokens: {sum(client.writes for client in clients['steady'] + renewed)} writes, and none failed")


if __name__ == "__main__":
    use_secure_defaults()
    main(tokens_change_under_load)
