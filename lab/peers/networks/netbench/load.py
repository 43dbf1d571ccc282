"""Makes the members broadcast, and collects when the messages arrive. All times are nanoseconds of the wall clock."""

import math
import os
import time
from collections import Counter
from dataclasses import dataclass, field

from .processes import Process
from .scenarios import Phase

SECOND = 10**9
IDS_PER_WRITER = 1 << 24
IDS_PER_PHASE = 1 << 32
# Up to this rate we trigger each message ourselves, because tokio's timers would add up to 2 ms to the delay.
TRIGGERED_RATE_MAX = 25
NEVER = 1 << 62


@dataclass
class Arrivals:
    """The number of members that have each message, and the time at which the last of them got the message."""

    receivers: Counter[int] = field(default_factory=Counter)
    latest: dict[int, int] = field(default_factory=dict)
    duplicates: int = 0


def sleep_until(deadline: int) -> None:
    time.sleep(max(0, deadline - time.time_ns()) / SECOND)


class Load:
    """The messages of one phase. Each phase has its own ids, so that stragglers of earlier phases do not count."""

    def __init__(self, phase: Phase, number: int, members: list[Process]) -> None:
        self._phase = phase
        self._victim = None if phase.victim is None else members[phase.victim]
        self._ids = range(number * IDS_PER_PHASE + 1, (number + 1) * IDS_PER_PHASE)
        self._due: dict[int, int] = {}
        self.members = [member for member in members if member is not self._victim]
        self.begin = time.time_ns() + SECOND // 10
        self._end = self.begin + int(phase.seconds * SECOND)
        self._deadline = self._end + int(phase.drain_s * SECOND)

    def _send(self, writer: int, first: int, count: int, start: int, interval: int, until: int) -> None:
        self.members[writer].write_line(f"send {first} {count} {self._phase.size} {start} {interval} {until}")

    def write(self) -> None:
        """Starts the messages and injects the phase's fault. Returns at the end of the phase."""
        phase = self._phase
        first_ids = self._ids[::IDS_PER_WRITER][: phase.writers]
        if not phase.rate:
            assert not phase.signal, "only a phase with a rate can have a fault"
            for writer, first in enumerate(first_ids):
                self._send(writer, first, IDS_PER_WRITER, self.begin, 0, self._end)
        else:
            self._write_at_rate(first_ids)
        sleep_until(self._end)

    def _write_at_rate(self, first_ids: range) -> None:
        phase = self._phase
        total, gap = max(1, round(phase.rate * phase.seconds)), int(SECOND / phase.rate)
        is_triggered = phase.rate <= TRIGGERED_RATE_MAX
        if not is_triggered:
            for writer, first in enumerate(first_ids):
                count = len(range(writer, total, phase.writers))
                self._send(writer, first, count, self.begin + writer * gap, gap * phase.writers, self._deadline)
        for number in range(total):
            turn, writer = divmod(number, phase.writers)
            message, due = first_ids[writer] + turn, self.begin + number * gap
            if phase.signal and self._victim and number == total // 3:
                sleep_until(due)
                os.kill(self._victim.pid, phase.signal)
            if is_triggered:
                sleep_until(due)
                due = time.time_ns()
                self._send(writer, message, 1, 0, 0, NEVER)
            self._due[message] = due

    def collect_arrivals(self, messages: int) -> Arrivals:
        """Fetches the members' logs until they hold this many messages, or the time is up."""
        logs: list[list[int]] = [[] for _ in self.members]
        while True:
            # Duplicates may still be on their way, and their bytes belong to this phase.
            time.sleep(0.3)
            is_last = time.time_ns() > self._deadline
            for log, member in zip(logs, self.members, strict=True):
                log.extend(member.request_numbers("dump"))
            arrivals = self._merge(logs)
            if is_last or arrivals.receivers.total() >= messages * (len(self.members) - 1):
                return arrivals

    def drain(self) -> int:
        """Waits until the members have counted enough arrivals, or the time is up. Returns the number of messages.

        The counts are cheap to read, but they include duplicates and stragglers, so messages may still be missing.
        """
        previous = None
        while True:
            counts = [member.request_numbers("count") for member in self.members]
            messages = len(self._due) or sum(sent for sent, _ in counts)
            has_all = sum(received for _, received in counts) >= messages * (len(self.members) - 1)
            if (has_all and messages == previous) or time.time_ns() > self._deadline:
                return messages
            previous = messages
            time.sleep(0.1)

    def _merge(self, logs: list[list[int]]) -> Arrivals:
        arrivals = Arrivals()
        for log in logs:
            seen: set[int] = set()
            for message, arrival in zip(log[::2], log[1::2], strict=True):
                if message in seen:
                    arrivals.duplicates += 1
                elif message in self._ids and arrival <= self._deadline:
                    seen.add(message)
                    arrivals.latest[message] = max(arrival, arrivals.latest.get(message, 0))
            arrivals.receivers.update(seen)
        return arrivals

    def compute_delay_ms(self, arrivals: Arrivals, quantile: float) -> float | None:
        """Returns a quantile of the time from when a message was due until the last member had it."""
        delays = sorted(
            arrivals.latest[message] - due if arrivals.receivers[message] >= len(self.members) - 1 else math.inf
            for message, due in self._due.items()
        )
        return delays[int(quantile * len(delays))] / 1e6 if delays else None
