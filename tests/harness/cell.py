"""A cell of servers on loopback."""

import json
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from .checks import TIMEOUT_S, wait_until
from .commands import Word
from .http_client import Body
from .node import Server


class Cell:
    """Servers by name: `cell["a"]`. Each has all others as seeds, and its data in `folder / NAME`.

    Nothing runs before `start`, so a test can first change a server's `flags`, `data_dir`, `env` or `program`.
    """

    def __init__(
        self,
        program: str | Path,
        folder: Path,
        names: Sequence[str] = ("a", "b", "c"),
        *,
        flags: Sequence[Word] = (),
        expect: int | None = None,
        serves_redis: bool = True,
    ) -> None:
        self.program, self.folder, self.flags = program, folder, list(flags)
        self.expect, self.serves_redis = expect or len(names), serves_redis
        self._servers: dict[str, Server] = {}
        for name in names:
            self.add(name)

    def __getitem__(self, name: str) -> Server:
        return self._servers[name]

    def __iter__(self) -> Iterator[Server]:
        return iter(list(self._servers.values()))

    def add(self, name: str, *flags: Word, data_dir: Path | None = None) -> Server:
        """Adds a server, which the caller starts. The other servers have it as a seed from their next start on."""
        server = Server(self.program, self.folder, name, *self.flags, *flags, join=list(self))
        server.data_dir = data_dir or self.folder / name
        server.expect, server.serves_redis = self.expect, self.serves_redis
        for other in self:
            other.join.append(server)
        self._servers[name] = server
        return server

    def start(self) -> Cell:
        """Starts the servers that are not running, and waits until all servers vote and are ready."""
        for server in self:
            if not server.is_running:
                server.start()
        for server in self:
            server.wait_ready()
        self.wait_for_voters(len(self._servers))
        return self

    def running(self) -> list[Server]:
        return [server for server in self if server.is_running]

    def configuration(self) -> list[dict[str, Any]]:
        """Returns the Raft configuration from the first server that answers, or an empty list if none does."""
        for server in self.running():
            response = server.get("/v1/operator/raft/configuration", timeout=2)
            if response.ok:
                return list(response.json()["Servers"])
        return []

    def wait_for_voters(self, count: int, timeout: float = TIMEOUT_S) -> None:
        def has_voters() -> bool:
            return sum(bool(entry["Voter"]) for entry in self.configuration()) == count

        wait_until(has_voters, lambda: f"{count} servers vote: {self.configuration()}", timeout)

    def leader(self, timeout: float = TIMEOUT_S) -> Server:
        """Waits until a running server leads, and returns that server."""

        def find_leader() -> Server | None:
            names = [entry["Node"] for entry in self.configuration() if entry["Leader"]]
            return next((server for server in self.running() if server.name in names), None)

        return wait_until(find_leader, "the cell has a leader", timeout)

    def followers(self) -> list[Server]:
        """Returns the running servers other than the leader."""
        leader = self.leader()
        return [server for server in self.running() if server is not leader]

    def transfer_leadership(self, name: str, *flags: Word, timeout: float = TIMEOUT_S) -> Server:
        """Makes the server `name` the leader, and returns that server. `flags` go to the command, and can give it a token."""

        def leads() -> bool:
            if self.leader(timeout).name != name:
                self[name].cli("cell", "transfer", name, *flags)
            return self.leader(timeout).name == name

        wait_until(leads, f"{name} leads", timeout)
        return self[name]

    def put(self, key: str, value: Body, timeout: float = TIMEOUT_S) -> None:
        """Tries the running servers in turn until one acknowledges the write. The write may happen more than once."""

        def is_written() -> bool:
            return any(server.put(f"/v1/kv/{key}", value, timeout=5).body == b"true" for server in self.running())

        wait_until(is_written, f"the write of {key} is acknowledged", timeout)

    def create_session(self, name: str, **fields: object) -> str:
        """Creates a session at the server `name`, and returns its id. By default it has a TTL of 60 s and no lock delay."""
        body = json.dumps({"TTL": "60s", "LockDelay": "0s", **fields})
        return str(self[name].put("/v1/session/create", body, TIMEOUT_S).json()["ID"])
