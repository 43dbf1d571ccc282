"""A cell that serves clients of Redis, a redis-server, and a client without a library."""

import contextlib
import random
import socket
import subprocess
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from cell import NAMES, KvCell  # noqa: E402
from harness import TIMEOUT_S, free_ports, wait_until  # noqa: E402


class Refused(Exception):
    """An error that the server has answered."""


class Redis:
    """One connection, without a library."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=TIMEOUT_S)
        self.lines = self.socket.makefile("rb")

    def close(self):
        self.socket.close()

    def ask(self, *words):
        words = [str(word).encode() for word in words]
        parts = [b"*%d\r\n" % len(words)] + [b"$%d\r\n%s\r\n" % (len(word), word) for word in words]
        self.socket.sendall(b"".join(parts))
        return self.read()

    def read(self):
        line = self.lines.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the server is gone")
        kind, rest = line[:1], line[1:-2]
        if kind == b"-":
            raise Refused(rest.decode())
        if kind == b":":
            return int(rest)
        if kind == b"$":
            return None if rest == b"-1" else self.lines.read(int(rest) + 2)[:-2].decode()
        if kind == b"*":
            return None if rest == b"-1" else [self.read() for _ in range(int(rest))]
        return rest.decode()


class RedisCell(KvCell):
    """One that is asked by clients of Redis."""

    def command(self, *words):
        """Asks until a server answers."""
        until = time.monotonic() + TIMEOUT_S
        while time.monotonic() < until:
            for name in random.sample(self.names, len(self.names)):
                try:
                    connection = Redis(self[name].redis_port)
                    answer = connection.ask(*words)
                    connection.close()
                    return answer
                except (OSError, Refused) as error:
                    last = error
            time.sleep(0.05)
        sys.exit(f"{words[0]} is not answered: {last}")

    def leader(self):
        """As clients of Sentinel find it."""

        def find():
            found = self.command("SENTINEL", "get-master-addr-by-name", "any")
            return next((server for server in self.running() if found and int(found[1]) == server.redis_port), None)

        return wait_until(find, "the cell has a leader")

    def restart_leader(self):
        """Kills it, and starts it again within a second."""
        leader = self.leader()
        leader.kill()
        time.sleep(random.uniform(0, 1))
        leader.start()


@contextlib.contextmanager
def serving(program, folder, names=NAMES, flags=()):
    """A cell that serves, until the block ends."""
    cell = RedisCell(program, folder, names, serves_redis=True, flags=flags)
    try:
        for name in names:
            cell[name].start()
        cell.command("SET", "first", 1)
        yield cell
    finally:
        for server in cell:
            server.kill()


@contextlib.contextmanager
def redis_server(folder, *flags, port=None):
    """A real one, until the block ends: its port, and its process."""
    port = port or free_ports(1)[0]
    command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--dir", folder, "--save", "", *flags]
    server = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    try:
        wait_until(lambda: is_open(port) or server.poll() is not None, "redis-server listens")
        if server.poll() is not None:
            sys.exit("redis-server does not start")
        yield port, server.pid
    finally:
        server.kill()
        server.wait(TIMEOUT_S)


def is_open(port):
    with socket.socket() as found:
        return found.connect_ex(("127.0.0.1", port)) == 0
