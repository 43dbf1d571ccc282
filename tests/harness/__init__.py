"""The harness of the tests that start real processes. `tests/README.md` shows how to write such a test."""

from .access import AccessFile, Certificate
from .cell import Cell
from .checks import TIMEOUT_S, Failure, expect, expect_throughout, wait_until
from .cleanup import scratch_folder
from .commands import Output, run
from .hosts import (
    Host,
    connect,
    connect_by_switch,
    expect_cluster,
    make_hosts,
    make_lan,
    set_host_names,
    virtual_machines,
)
from .http_client import HttpConnection, Response, request
from .metrics import Metrics
from .namespaces import enter_namespaces
from .node import Node, Server
from .ports import free_port, free_ports
from .process import Process, print_log_tails
from .redis_client import Redis, RedisError
from .scenarios import Context, main
from .security import use_secure_defaults
from .skipping import SKIPPED, require, require_programs, require_root, skip

__all__ = [
    "SKIPPED",
    "TIMEOUT_S",
    "AccessFile",
    "Cell",
    "Certificate",
    "Context",
    "Failure",
    "Host",
    "HttpConnection",
    "Metrics",
    "Node",
    "Output",
    "Process",
    "Redis",
    "RedisError",
    "Response",
    "Server",
    "connect",
    "connect_by_switch",
    "enter_namespaces",
    "expect",
    "expect_cluster",
    "expect_throughout",
    "free_port",
    "free_ports",
    "main",
    "make_hosts",
    "make_lan",
    "print_log_tails",
    "request",
    "require",
    "require_programs",
    "require_root",
    "run",
    "scratch_folder",
    "set_host_names",
    "skip",
    "use_secure_defaults",
    "virtual_machines",
    "wait_until",
]
