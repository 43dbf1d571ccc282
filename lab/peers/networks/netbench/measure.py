"""Runs one scenario with one library."""

import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from .load import SECOND, Load
from .network import Network, format_address
from .processes import Process
from .programs import locate_driver
from .results import Result
from .scenarios import BYTES_PER_MBIT, SCENARIOS, Phase


def run_scenario(name: str, library: str, directory: Path, *, prints_counters: bool) -> Iterator[Result]:
    scenario = SCENARIOS[name]
    with ExitStack() as stack:
        network = Network(stack, scenario.topology, directory / "switch")
        cluster = Cluster(network, name, library, directory)
        # The first messages let a library prune its overlay, so their result is discarded.
        cluster.run_phase(Phase("warm-up", 64, 3, 10, writers=scenario.phases[0].writers, drain_s=2))
        if scenario.has_upload:
            cluster.start_upload()
        for phase in scenario.phases:
            yield cluster.run_phase(phase)
            if prints_counters:
                cluster.print_counters(phase)


def join_members(network: Network, drivers: list[Path]) -> list[Process]:
    """Starts one of these drivers on each host, and returns the members when they have settled."""
    members = [host.start(drivers[index], str(index), str(len(drivers))) for index, host in enumerate(network.hosts)]
    for member in members:
        member.expect_line("ready")
    for member in members:
        member.write_line("join")
        time.sleep(0.1)
    for member in members:
        member.expect_line("joined")
    time.sleep(network.topology.settle_s)
    return members


class Cluster:
    """Members of one library that have joined each other, with one member on each host."""

    def __init__(self, network: Network, scenario: str, library: str, directory: Path) -> None:
        self._network, self._scenario, self._library = network, scenario, library
        self._upload_receiver: Process | None = None
        self._phases = 0
        self._members = join_members(network, [locate_driver(directory, library)] * len(network.hosts))

    def start_upload(self) -> None:
        hosts = self._network.hosts
        script, address = Path(__file__).with_name("upload.py"), format_address(len(hosts) - 1)
        self._upload_receiver = hosts[-1].start(sys.executable, script, "receive", address)
        self._upload_receiver.expect_line("ready")
        hosts[0].start(sys.executable, script, "send", address).expect_line("ready")
        # TCP gets a second to finish its slow start.
        time.sleep(1)

    def _write_beside_upload(self, load: Load) -> float | None:
        """Writes the messages, and returns the share of the link that the upload's payload has taken meanwhile."""
        if not self._upload_receiver:
            load.write()
            return None
        before, start = self._upload_receiver.request_numbers("count")[0], time.monotonic()
        load.write()
        rate = (self._upload_receiver.request_numbers("count")[0] - before) / (time.monotonic() - start)
        topology = self._network.topology
        return rate / ((topology.line_mbit or topology.mbit) * BYTES_PER_MBIT)

    def run_phase(self, phase: Phase) -> Result:
        network = self._network
        network.configure(*phase.switch)
        for member in self._members:
            member.request_numbers("dump")
        bytes_before = network.count_sent_bytes()
        switched_before, late_before = network.count_switched_packets()
        cpu_before = {member: member.read_cpu_seconds() for member in self._members}

        load = Load(phase, self._phases, self._members)
        self._phases += 1
        tcp_share = self._write_beside_upload(load)
        messages = load.drain()
        cpu_seconds = sum(member.read_cpu_seconds() - cpu_before[member] for member in load.members)
        arrivals = load.collect_arrivals(messages)

        sent_bytes = network.count_sent_bytes() - bytes_before
        switched, late = network.count_switched_packets()
        receivers, deliveries = len(load.members) - 1, arrivals.receivers.total()
        owed = max(1, messages * receivers)
        seconds = max(phase.seconds, (max(arrivals.latest.values(), default=0) - load.begin) / SECOND)
        return Result(
            scenario=self._scenario,
            phase=phase.name,
            library=self._library,
            messages=messages,
            median_ms=load.compute_delay_ms(arrivals, 0.5),
            p99_ms=load.compute_delay_ms(arrivals, 0.99),
            delivered_share=deliveries / owed,
            duplicates=arrivals.duplicates,
            mb_per_s=deliveries / receivers * phase.size / seconds / 1e6,
            # The interfaces cannot tell the library's bytes from those of the upload.
            wire_ratio=None if self._upload_receiver else sent_bytes / (owed * phase.size),
            cpu_us=cpu_seconds / max(1, deliveries) * 1e6,
            memory_mb=max(member.read_peak_memory() for member in load.members) / 1e6,
            tcp_share=tcp_share,
            late_share=(late - late_before) / max(1, switched - switched_before),
        )

    def print_counters(self, phase: Phase) -> None:
        for index, member in enumerate(self._members):
            if not (phase.signal and index == phase.victim):
                member.write_line("stats")
                print(f"{phase.name}, member {index}: {member.read_line()}", file=sys.stderr)
