"""The program's two kinds of processes: a gossip node, and a server of a cell."""

import ssl
from collections.abc import Mapping, Sequence
from pathlib import Path

from .checks import TIMEOUT_S, expect, wait_until
from .commands import Output, Word, run
from .http_client import Body, Response, request
from .metrics import Metrics
from .ports import free_ports
from .process import Process
from .redis_client import Redis

# Tells a node to keep its store in memory.
IN_MEMORY = {"KV_DEMO_IN_MEMORY": "true"}


class Node(Process):
    """`kv-demo node`, which keeps its ports across restarts. A change of an attribute takes effect at the next start.

    `ports` are those for gossip, HTTP and Redis clients; by default they are free ones. Without `data_dir`, the node keeps
    nothing on disk. The log is `NAME.log` in `folder`.

    A new node refuses clients until it has loaded the store from another node, or has been alone for 10 s, so call
    `wait_ready` before the first read or write. A node that stays alone can skip that wait with the flag `--dev`.
    """

    subcommand = "node"

    def __init__(
        self,
        program: str | Path,
        folder: Path,
        name: str,
        *flags: Word,
        join: Sequence[Node | str] = (),
        data_dir: Path | None = None,
        host: str = "127.0.0.1",
        ports: Sequence[int] | None = None,
        serves_redis: bool = True,
        env: Mapping[str, str] | None = None,
        wrapper: Sequence[Word] = (),
        user: int | None = None,
    ) -> None:
        super().__init__([], folder / f"{name}.log", env=env, wrapper=wrapper, user=user)
        self.program, self.name, self.flags, self.join = program, name, list(flags), list(join)
        self.data_dir, self.host, self.serves_redis = data_dir, host, serves_redis
        self.gossip_port, self.http_port, self.redis_port = ports or free_ports(3)
        # Set if gossip listens on another address than the ports for clients.
        self.gossip_host: str | None = None
        # Sent with every request, for example a token.
        self.headers: dict[str, str] = {}
        # Set if the HTTP port takes only TLS.
        self.tls: ssl.SSLContext | None = None

    @property
    def gossip_address(self) -> str:
        return self._address(self.gossip_port, self.gossip_host)

    @property
    def http_address(self) -> str:
        return self._address(self.http_port)

    @property
    def redis_address(self) -> str:
        return self._address(self.redis_port)

    def _address(self, port: int, host: str | None = None) -> str:
        host = host or self.host
        return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"

    def command_line(self) -> list[Word]:
        words: list[Word] = [self.program, self.subcommand, "--name", self.name]
        words += ["--bind", self.gossip_address, "--http", self.http_address]
        if self.serves_redis:
            words += ["--resp", self.redis_address]
        if self.data_dir:
            words += ["--data-dir", self.data_dir]
        for seed in self.join:
            words += ["--join", seed if isinstance(seed, str) else seed.gossip_address]
        return words + self.flags

    def environment(self) -> dict[str, str]:
        return self.env if self.data_dir else IN_MEMORY | self.env

    def request(
        self, method: str, path: str, body: Body = None, headers: Mapping[str, str] | None = None, timeout: float = 10
    ) -> Response:
        """Sends an HTTP request. The `path` is whole, such as `/v1/kv/a?raw`."""
        headers = {**self.headers, **(headers or {})}
        return request(self.host, self.http_port, method, path, body, headers, timeout, self.tls)

    def get(self, path: str, timeout: float = 10) -> Response:
        return self.request("GET", path, timeout=timeout)

    def put(self, path: str, body: Body = None, timeout: float = 10) -> Response:
        return self.request("PUT", path, body, timeout=timeout)

    def is_ready(self) -> bool:
        return self.get("/readyz").ok

    def wait_listening(self, timeout: float = TIMEOUT_S) -> None:
        """Waits until the HTTP port gives any answer. Fails at once if the process exits."""
        wait_until(lambda: self._probe().status != 0, f"{self.name} listens", timeout)

    def wait_ready(self, timeout: float = TIMEOUT_S) -> None:
        """Waits until `/readyz` answers with 200. Fails at once if the process exits."""
        wait_until(lambda: self._probe().ok, lambda: f"{self.name} is ready: {self._probe()}", timeout)

    def _probe(self) -> Response:
        expect(self.is_running, f"{self.name} exited with", self.popen.returncode)
        return self.get("/readyz")

    def metrics(self) -> Metrics:
        response = self.get("/metrics")
        expect(response.ok, f"{self.name} serves no metrics:", response)
        return Metrics(response.text)

    def redis(self, timeout: float = TIMEOUT_S) -> Redis:
        """Opens a new connection to the Redis port."""
        return Redis(self.host, self.redis_port, timeout)

    def cli(self, *words: Word, stdin: str = "", timeout: float = 60) -> Output:
        """Runs a client command against this process, such as `cli("cell", "status")`. The caller checks the exit code."""
        end = words.index("--") if "--" in words else len(words)
        command = [self.program, *words[:end], "--http", self.http_address, *words[end:]]
        return run(*command, check=False, stdin=stdin, timeout=timeout)


class Server(Node):
    """`kv-demo cell`. `Cell` creates these, and sets `expect`, the number of servers that bootstrap the cell."""

    subcommand = "cell"
    expect = 1

    def command_line(self) -> list[Word]:
        return [*super().command_line(), "--expect", self.expect]
