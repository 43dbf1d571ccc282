"""Hosts, each in a network namespace of its own, and the networks between them. Needs root, ip, nsenter, nft and curl."""

import json
import os
import time
from collections.abc import Callable
from typing import Any

from .checks import TIMEOUT_S, expect, wait_until
from .commands import Output, Word, run
from .namespaces import enter_namespaces
from .node import IN_MEMORY
from .process import Process
from .scenarios import Context
from .skipping import require_programs

HTTP_ADDRESS = "127.0.0.1:30500"


class Host:
    """A network namespace that runs one member, with the default ports. A node without `--data-dir` is in memory."""

    def __init__(self, context: Context, number: int) -> None:
        self.context, self.number = context, number
        self.pid = context.spawn(f"namespace{number}", "unshare", "--net", "sleep", 300).pid
        own = os.readlink("/proc/self/ns/net")
        wait_until(lambda: os.readlink(f"/proc/{self.pid}/ns/net") != own, "the namespace exists")
        self.wrapper: list[Word] = ["nsenter", "--target", self.pid, "--net"]
        log_path = context.folder / f"host{number}.log"
        self.member = Process([context.program], log_path, env=IN_MEMORY, wrapper=self.wrapper)
        self.data_dir = context.folder / f"data{number}"
        self.shell("ip link set lo up")

    def shell(self, line: str) -> str:
        return run(*self.wrapper, "sh", "-ec", line).stdout

    def set_sysctl(self, path: str, value: int) -> None:
        """Changes a setting below `/proc/sys/net`, such as `ipv4/ip_forward`, on this host only."""
        self.shell(f"echo {value} >/proc/sys/net/{path}")

    def add_dead_end(self, interface: str, address: str) -> None:
        """Adds an interface that leads to no other host."""
        self.shell(f"ip link add {interface} up type bridge; ip addr add {address} dev {interface}")

    def add_nat(self, subnet: str = "10.0.2") -> None:
        """Adds the default route that a hypervisor gives to every machine. The default `subnet` is VirtualBox's."""
        self.add_dead_end("nat0", f"{subnet}.15/24")
        self.shell(f"ip route add default via {subnet}.2")

    def cli(self, *words: Word) -> Output:
        return run(*self.wrapper, self.context.program, *words, check=False)

    def start(self, *flags: Word, role: str = "node") -> None:
        """Starts or restarts the member, and does not wait for it."""
        self.member.restart(role, "--http", HTTP_ADDRESS, *flags)

    def get(self, path: str) -> Output:
        """Sends a request to the member. The output is `ok` if the member answers with a status of success."""
        return run(*self.wrapper, "curl", "-sf", "--noproxy", "*", HTTP_ADDRESS + path, check=False)

    def is_ready(self) -> bool:
        return self.get("/readyz").ok

    def view(self) -> dict[str, Any]:
        """Waits until the member serves, and returns its answer to `GET /members`."""
        return dict(
            json.loads(wait_until(lambda: self.get("/members").stdout, f"host {self.number} lists its members"))
        )

    def identity(self) -> tuple[str, str]:
        """Returns the member's name and its advertised address."""
        view = self.view()
        return next((it["name"], it["addr"]) for it in view["members"] if it["name"] == view["node"])

    def expect_identity(self, name: str, address: str) -> None:
        expect(self.identity() == (name, address), f"the member is not {name} at {address}:", self.identity())

    def forget_seed(self, seed: str, live: int) -> None:
        """Ends a new store's wait for a silent seed, once the node counts this many members as live."""
        wait_until(lambda: self.view()["live"] == live, "the other nodes have joined")
        forgotten = self.cli("forget", seed)
        expect(forgotten.ok, "the seed is not awaited:", forgotten)

    def wait_for_log(self, text: str) -> None:
        wait_until(lambda: text in self.member.log(latest_run=True), f"host {self.number} logs {text!r}")

    def wait_for_first_attempt(self) -> None:
        """Waits until the member has looked for its network once, and so either waits for it or serves without it."""
        wait_until(
            lambda: "waiting up to" in self.member.log(latest_run=True) or self.get("/members").ok,
            f"host {self.number} serves, or waits for its network",
        )

    def wait_until_saved(self, *addresses: str) -> None:
        """Waits until the node's store holds these addresses of other members, so that the node knows them after a crash."""
        store = self.data_dir / "store.redb"
        wait_until(lambda: all(it.encode() in store.read_bytes() for it in addresses), f"{store} holds {addresses}")


def make_hosts(context: Context, count: int = 2) -> list[Host]:
    """Returns hosts without a network, numbered from 1. Call it first in a scenario, because it enters namespaces."""
    enter_namespaces(network=True, mount=True)
    require_programs("nsenter", "nft", "curl")
    return [Host(context, number) for number in range(1, count + 1)]


def connect(a: Host, b: Host, interface: str, pattern: str) -> None:
    """Links two hosts. Each gets the address that `pattern` gives for its number."""
    run("ip", "link", "add", interface, "netns", a.pid, "type", "veth", "peer", "name", interface, "netns", b.pid)
    for host in a, b:
        _bring_up(host, interface, pattern)


def connect_by_switch(hosts: list[Host], interface: str, pattern: str) -> None:
    """Like `connect`, but for any number of hosts. The switch is the bridge `INTERFACE`, with ports `INTERFACE-NUMBER`."""
    run("ip", "link", "add", interface, "up", "type", "bridge")
    for host in hosts:
        port = f"{interface}-{host.number}"
        run("ip", "link", "add", port, "type", "veth", "peer", "name", interface, "netns", host.pid)
        run("ip", "link", "set", port, "master", interface, "up")
        _bring_up(host, interface, pattern)


def _bring_up(host: Host, interface: str, pattern: str) -> None:
    address = pattern.format(host.number) + (" nodad" if ":" in pattern else "")
    host.shell(f"ip addr add {address} dev {interface}; ip link set {interface} up")


def make_lan(context: Context, count: int = 2) -> list[Host]:
    """Returns hosts whose `eth0` has the address 10.77.0.NUMBER and the default route."""
    hosts = make_hosts(context, count)
    connect_by_switch(hosts, "eth0", "10.77.0.{}/24")
    for host in hosts:
        host.shell("ip route add default via 10.77.0.254")
    return hosts


def virtual_machines(context: Context, count: int = 2, nat_subnet: str = "10.0.2") -> list[Host]:
    """Returns hosts behind NAT, of which the first two share a private network."""
    hosts = make_hosts(context, count)
    for host in hosts:
        host.add_nat(nat_subnet)
    connect(hosts[0], hosts[1], "eth1", "10.77.0.{}/24")
    return hosts


def set_host_names(context: Context, name: str, *addresses: str, search: str = "") -> None:
    """Makes `name` resolve to exactly these addresses on all hosts. Other names go to a name server on the host's loopback.

    `search` is the hosts' search domain. A later call replaces all of this.
    """
    # The machine's own files must stay as they are.
    enter_namespaces(network=True, mount=True)
    files = {
        "hosts": "127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for address in addresses),
        "resolv.conf": f"nameserver 127.0.0.1\nsearch {search or '.'}\n",
        # Without this setting, glibc returns only the first address of a name.
        "host.conf": "multi on\n",
    }
    for file, text in files.items():
        path = context.folder / file
        is_mounted = path.exists()
        path.write_text(text)
        if not is_mounted and os.path.exists(f"/etc/{file}"):
            run("mount", "--bind", path, f"/etc/{file}")


def expect_cluster(*hosts: Host, timeout: float = TIMEOUT_S) -> None:
    """Waits until the nodes are ready, count exactly each other as live, and have received a new write from each."""

    def wait_for_all(holds: Callable[[Host], bool], what: str) -> None:
        wait_until(
            lambda: all(map(holds, hosts)), lambda: f"{what}: {[it.identity() for it in hosts]}", timeout, interval=0.2
        )

    wait_for_all(lambda host: host.view()["live"] == len(hosts), "the nodes list each other")
    wait_for_all(Host.is_ready, "the nodes are ready")
    keys = [f"key-{time.monotonic_ns()}-{host.number}" for host in hosts]
    for host, key in zip(hosts, keys, strict=True):
        written = host.cli("kv", "put", key, "green")
        expect(written.ok, "a write is refused:", written)
    wait_for_all(lambda host: all(host.get(f"/kv/{key}").ok for key in keys), "every node has every write")
