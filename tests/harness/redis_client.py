"""A small client of the Redis protocol, version 2."""

import socket
from collections.abc import Sequence
from typing import Any

from .checks import TIMEOUT_S

Argument = bytes | str | int | float


class RedisError(Exception):
    """An error reply, such as `ERR unknown command`."""


class Redis:
    """One connection. Simple strings come back as `str`, and bulk strings as `bytes`.

    A broken connection or a timeout raises `OSError`. Open a new connection then, because a late reply may still arrive.
    """

    def __init__(self, host: str, port: int, timeout: float = TIMEOUT_S) -> None:
        self._socket = socket.create_connection((host, port), timeout)
        self._replies = self._socket.makefile("rb")

    def __enter__(self) -> Redis:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def call(self, *command: Argument) -> Any:
        """Sends one command and returns its reply. Raises an error reply as `RedisError`."""
        (reply,) = self.pipeline([command])
        if isinstance(reply, RedisError):
            raise reply
        return reply

    def pipeline(self, commands: Sequence[Sequence[Argument]]) -> list[Any]:
        """Sends all commands at once and returns their replies, in which an error is a `RedisError` value."""
        self._socket.sendall(b"".join(map(_encode, commands)))
        return [self.read_reply() for _ in commands]

    def close(self) -> None:
        self._replies.close()
        self._socket.close()

    def read_reply(self) -> Any:
        """Waits for the next reply, or for the next message of a subscription."""
        line = self._replies.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionResetError("the server closed the connection")
        kind, rest = line[:1], line[1:-2]
        match kind:
            case b"+":
                return rest.decode()
            case b"-":
                return RedisError(rest.decode(errors="replace"))
            case b":":
                return int(rest)
            case b"$" | b"*" if int(rest) < 0:
                return None
            case b"$":
                data = self._replies.read(int(rest) + 2)
                if len(data) < int(rest) + 2:
                    raise ConnectionResetError("the server closed the connection within a reply")
                return data[:-2]
            case b"*":
                return [self.read_reply() for _ in range(int(rest))]
        raise ValueError(f"not a reply of version 2 of the protocol: {line!r}")


def _encode(command: Sequence[Argument]) -> bytes:
    words = [word if isinstance(word, bytes) else str(word).encode() for word in command]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
