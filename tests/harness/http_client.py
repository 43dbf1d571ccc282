"""An HTTP client for servers that may be down: a request without an answer has the status 0."""

import http.client
import json
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from .checks import expect

Body = bytes | str | None


@dataclass(frozen=True)
class Response:
    """An answer, with header names in lower case. Without an answer, `status` is 0 and `error` says why."""

    status: int
    body: bytes = b""
    headers: Mapping[str, str] = field(default_factory=dict)
    error: str = ""

    @property
    def ok(self) -> bool:
        return self.status == 200

    @property
    def text(self) -> str:
        return self.body.decode()

    def json(self) -> Any:
        """Parses the body. Fails unless the status is 200."""
        expect(self.ok, "the request failed:", self)
        return json.loads(self.body)


class HttpConnection:
    """A connection that is kept between requests and reopened after an error. It serves one thread."""

    def __init__(self, host: str, port: int, timeout: float = 10, tls: ssl.SSLContext | None = None) -> None:
        self._connection = (
            http.client.HTTPSConnection(host, port, timeout=timeout, context=tls)
            if tls
            else http.client.HTTPConnection(host, port, timeout=timeout)
        )

    def request(self, method: str, path: str, body: Body = None, headers: Mapping[str, str] | None = None) -> Response:
        try:
            self._connection.request(method, path, body.encode() if isinstance(body, str) else body, headers or {})
            answer = self._connection.getresponse()
            return Response(answer.status, answer.read(), {name.lower(): value for name, value in answer.getheaders()})
        except (OSError, http.client.HTTPException) as error:
            self.close()
            return Response(0, error=repr(error))

    def close(self) -> None:
        self._connection.close()


def request(
    host: str,
    port: int,
    method: str,
    path: str,
    body: Body = None,
    headers: Mapping[str, str] | None = None,
    timeout: float = 10,
    tls: ssl.SSLContext | None = None,
) -> Response:
    """Sends one request on a connection of its own."""
    connection = HttpConnection(host, port, timeout, tls)
    try:
        return connection.request(method, path, body, headers)
    finally:
        connection.close()
