"""The harness of the tests that start real processes. `tests/README.md` shows how to write such a test."""

from .access import AccessFile, Certificate
from .cell import Cell
from .checks import TIMEOUT_S, Failure, expect, wait_until
from .cleanup import scratch_folder
from .commands import Output, run
from .http_client import HttpConnection, Response, request
from .metrics import Metrics
from .namespaces import enter_namespaces
from .node import Node, Server
from .ports import free_port, free_ports
from .process import Process, print_log_tails
from .redis_client import Redis, RedisError
from .scenarios import Context, main
from .skipping import SKIPPED, require, require_programs, require_root, skip

__all__ = [
    "SKIPPED",
    "TIMEOUT_S",
    "AccessFile",
    "Cell",
    "Certificate",
    "Context",
    "Failure",
    "HttpConnection",
    "Metrics",
    "Node",
    "Output",
    "Process",
    "Redis",
    "RedisError",
    "Response",
    "Server",
    "enter_namespaces",
    "expect",
    "free_port",
    "free_ports",
    "main",
    "print_log_tails",
    "request",
    "require",
    "require_programs",
    "require_root",
    "run",
    "scratch_folder",
    "skip",
    "wait_until",
]
