"""Builds a network of namespaces. Nothing is added to the machine's own namespace, and no route leads out."""

import fcntl
import json
import os
import socket
import struct
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from itertools import product
from pathlib import Path

from .processes import Process, run
from .scenarios import BYTES_PER_MBIT, Topology

# These constants are from linux/if_tun.h.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000
# A TUN device is created in the namespace of the process that opened its file, so a process in there must open it.
SEND_TUN_FILE = """import os, socket, sys
socket.send_fds(socket.socket(fileno=int(sys.argv[1])), [b"."], [os.open("/dev/net/tun", os.O_RDWR)])"""


def format_address(host: int) -> str:
    return f"10.77.0.{host + 1}"


class Namespace:
    """A network namespace, which lasts until `stack` closes."""

    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        holder = Process(stack, ["unshare", "--net", "sh", "-c", "echo ready; exec cat"])
        holder.expect_line("ready")
        self.pid = holder.pid
        self._enter = ["nsenter", "--target", str(self.pid), "--net"]

    def run(self, command: str) -> str:
        return run(*self._enter, *command.split())

    def start(self, *command: str | Path, files: Sequence[int] = ()) -> Process:
        return Process(self._stack, [*self._enter, *command], files)

    def create_tun(self) -> int:
        """Creates the interface `up0`, and returns the file descriptor from which its packets can be read."""
        ours, theirs = socket.socketpair()
        with ours:
            with theirs:
                self.start(sys.executable, "-Sc", SEND_TUN_FILE, str(theirs.fileno()), files=[theirs.fileno()])
            files = socket.recv_fds(ours, 1, 1)[1]
        if not files:
            raise OSError("failed to open /dev/net/tun")
        self._stack.callback(os.close, files[0])
        fcntl.ioctl(files[0], TUNSETIFF, struct.pack("16sH22x", b"up0", IFF_TUN | IFF_NO_PI))
        return files[0]


class Network:
    """Hosts with one interface each, which the switch or a kernel bridge connects."""

    def __init__(self, stack: ExitStack, topology: Topology, switch: Path) -> None:
        self.topology = topology
        self.hosts = [Namespace(stack) for _ in range(topology.hosts)]
        self._switch: Process | None = None
        if topology.delays_ms:
            self._connect_switch(Namespace(stack), switch)
        else:
            self._connect_bridge(Namespace(stack))
        queue = "pfifo"
        if topology.mbit and not topology.has_router:
            # The bucket holds 2 ms of traffic, and at least two packets.
            burst = max(4000, int(topology.mbit * BYTES_PER_MBIT / 500))
            queue = f"tbf rate {topology.mbit}mbit burst {burst} latency {topology.queue_ms}ms"
        for index, host in enumerate(self.hosts):
            host.run("ip link set lo up")
            host.run("ip link set up0 addrgenmode none")
            host.run(f"ip address add {format_address(index)}/24 dev up0")
            host.run(f"ip link set up0 mtu {topology.mtu} txqueuelen 10000 up")
            host.run(f"tc qdisc add dev up0 root {queue}")

    def _connect_bridge(self, hub: Namespace) -> None:
        hub.run("ip link add name lan up type bridge")
        for index, host in enumerate(self.hosts):
            hub.run(f"ip link add name port{index} type veth peer name up0 netns {host.pid}")
            hub.run(f"ip link set port{index} master lan up")

    def _connect_switch(self, hub: Namespace, program: Path) -> None:
        tuns = [host.create_tun() for host in self.hosts]
        self._switch = hub.start(program, *map(str, tuns), files=tuns)
        topology, sites = self.topology, self.topology.list_sites()
        for source, target in product(range(topology.hosts), repeat=2):
            self.configure(f"delay {source} {target} {int(topology.delays_ms[sites[source]][sites[target]] * 1000)}")
        if topology.line_mbit:
            line = f"{int(topology.line_mbit * BYTES_PER_MBIT)} {topology.queue_ms * 1000}"
            for host, site in enumerate(sites):
                self.configure(f"site {host} {site}", f"line {site} {line}")
        if topology.has_router:
            for host in range(topology.hosts):
                self.configure(f"up {host} {int(topology.mbit * BYTES_PER_MBIT)} {topology.queue_ms * 1000}")
        self.configure(*topology.switch)

    def configure(self, *commands: str) -> None:
        """Passes commands to the switch."""
        for command in commands:
            assert self._switch, "only a topology with delays has a switch"
            self._switch.request_numbers(command)

    def count_sent_bytes(self) -> int:
        """Returns the bytes that all hosts have sent, including the packets' headers."""
        return sum(int(json.loads(host.run("tc -s -j qdisc show dev up0"))[0]["bytes"]) for host in self.hosts)

    def count_switched_packets(self) -> tuple[int, int]:
        """Returns how many packets the switch has delivered, and how many of those it has delivered late."""
        delivered, late, *_ = self._switch.request_numbers("stats") if self._switch else [0, 0]
        return delivered, late
