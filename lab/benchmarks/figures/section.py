"""The description of a section, and the tools that sections need."""

import os
import shutil
import subprocess
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from .bench import Bench


@dataclass(frozen=True)
class Tool:
    """Something that the machine must provide, and the way to get it."""

    name: str
    fix: str
    is_present: Callable[[], bool]


@dataclass(frozen=True)
class Section:
    """A part of the page that can be measured on its own."""

    # The name on the command line and in the page's markers.
    name: str
    # Returns the section's tables, in the order of the page.
    measure: Callable[[Bench], list[str]]
    # The expected duration on two slow cores, without builds.
    minutes: int
    # Whether the figures are independent of the machine and its load.
    is_virtual: bool = False
    builds: str = "kv-demo and sim"
    needs: Sequence[Tool] = ()
    # The file of the manual that shows the section's plot.
    plot: str | None = None


def require_program(name: str, package: str) -> Tool:
    return Tool(name, f"apt-get install {package}", lambda: shutil.which(name) is not None)


def has_rust_source() -> bool:
    if not shutil.which("rustup"):
        return False
    listed = subprocess.run(["rustup", "component", "list", "--installed"], capture_output=True, text=True, check=False)
    return "rust-src" in listed.stdout


ROOT_USER = Tool("root", "run this section with sudo", lambda: os.geteuid() == 0)
GO = Tool("go", "install Go from https://go.dev/dl/", lambda: shutil.which("go") is not None)
RUST_SOURCE = Tool("rust-src", "rustup component add rust-src", has_rust_source)
ETCD = require_program("etcd", "etcd-server")
IP = require_program("ip", "iproute2")
REDIS_SERVER = require_program("redis-server", "redis-server")
REDIS_BENCHMARK = require_program("redis-benchmark", "redis-tools")
