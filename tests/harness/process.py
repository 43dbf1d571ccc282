"""A process that runs in the background, with its output in a log file."""

import os
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from .checks import TIMEOUT_S, Failure, expect
from .cleanup import kill_at_exit
from .commands import Word

TAIL_LINES = 25

_logs: dict[Path, None] = {}


class Process:
    """A command that can be started many times. Each run appends to the log, and the last run is killed at the end.

    `env` is added to the environment. `wrapper` goes before the command, for example `["ip", "netns", "exec", "a"]`.
    """

    def __init__(
        self,
        command: Sequence[Word],
        log_path: Path,
        *,
        env: Mapping[str, str] | None = None,
        wrapper: Sequence[Word] = (),
        user: int | None = None,
    ) -> None:
        self.command, self.log_path = list(command), log_path
        self.env, self.wrapper, self.user = dict(env or {}), list(wrapper), user
        self._popen: subprocess.Popen[bytes] | None = None
        self._log_offset = 0

    def command_line(self) -> list[Word]:
        return self.command

    def environment(self) -> dict[str, str]:
        """Returns the variables that the next run gets in addition to those of the test."""
        return self.env

    def start(self, *flags: Word) -> None:
        """Starts the process and does not wait for it. The `flags` are added for this run only."""
        expect(not self.is_running, f"the process of {self.log_path.name} is running already")
        with self.log_path.open("ab") as log:
            self._log_offset = log.tell()
            self._popen = subprocess.Popen(
                [str(word) for word in [*self.wrapper, *self.command_line(), *flags]],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env={**os.environ, **self.environment()},
                user=self.user,
                group=self.user,
                extra_groups=None if self.user is None else [],
            )
        kill_at_exit(self._popen)
        _logs[self.log_path] = None

    @property
    def popen(self) -> subprocess.Popen[bytes]:
        """The latest run."""
        if self._popen is None:
            raise Failure(f"the process of {self.log_path.name} was never started")
        return self._popen

    @property
    def pid(self) -> int:
        return self.popen.pid

    @property
    def is_running(self) -> bool:
        return self._popen is not None and self._popen.poll() is None

    def send_signal(self, number: int) -> None:
        self.popen.send_signal(number)

    def wait(self, timeout: float = TIMEOUT_S) -> int:
        """Waits until the process exits, and returns its exit code."""
        try:
            return self.popen.wait(timeout)
        except subprocess.TimeoutExpired:
            raise Failure(f"the process of {self.log_path.name} did not exit within {timeout:g} s") from None

    def stop(self, timeout: float = TIMEOUT_S) -> int:
        """Ends the process as an operator does, with SIGTERM, and returns its exit code."""
        self.send_signal(signal.SIGTERM)
        return self.wait(timeout)

    def kill(self) -> None:
        """Ends the process as a crash does, with SIGKILL. Does nothing if the process is not running."""
        if self.is_running:
            self.send_signal(signal.SIGKILL)
            self.wait()

    def restart(self, *flags: Word) -> None:
        """Stops the process if it is running, and starts it again."""
        if self.is_running:
            self.stop()
        self.start(*flags)

    def log(self, *, latest_run: bool = False) -> str:
        """Returns the output of all runs, or only that of the latest run."""
        return self.log_path.read_bytes()[self._log_offset if latest_run else 0 :].decode(errors="replace")


def print_log_tails() -> None:
    """Prints the last lines of the log of every process that was started."""
    sys.stdout.flush()
    for path in _logs:
        if path.exists():
            lines = path.read_text(errors="replace").splitlines()[-TAIL_LINES:]
            print(f"--- the end of {path}", *lines, sep="\n", file=sys.stderr)
