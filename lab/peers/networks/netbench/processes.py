"""Child processes that take commands and give answers as lines of text."""

import select
import subprocess
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

ANSWER_TIMEOUT_S = 60


class BenchmarkError(Exception):
    """A failure of the benchmark itself, as opposed to a bad result of a library."""


def run(*command: str | Path, cwd: Path | None = None) -> str:
    """Runs a command to its end, and returns its output."""
    done = subprocess.run(command, cwd=cwd, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        raise BenchmarkError(f"`{' '.join(map(str, command))}` exited with code {done.returncode}")
    return done.stdout


class Process:
    """A child process, which is killed when `stack` closes. It must answer a command with at most one line."""

    def __init__(self, stack: ExitStack, command: Sequence[str | Path], files: Sequence[int] = ()) -> None:
        self._name = " ".join(map(str, command))
        pipe = subprocess.PIPE
        self._child = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, bufsize=1, pass_fds=files)
        assert self._child.stdin and self._child.stdout
        self._input, self._output = self._child.stdin, self._child.stdout
        self.pid = self._child.pid
        stack.callback(self._kill)

    def _kill(self) -> None:
        self._child.kill()
        self._child.wait()
        self._output.close()
        with suppress(BrokenPipeError):
            self._input.close()

    def write_line(self, line: str) -> None:
        try:
            self._input.write(line + "\n")
        except BrokenPipeError:
            raise BenchmarkError(f"`{self._name}` has exited") from None

    def read_line(self) -> str:
        if not select.select([self._output], [], [], ANSWER_TIMEOUT_S)[0]:
            raise BenchmarkError(f"`{self._name}` has not answered for {ANSWER_TIMEOUT_S} s")
        line: str = self._output.readline()
        if not line:
            raise BenchmarkError(f"`{self._name}` has exited")
        return line.strip()

    def expect_line(self, expected: str) -> None:
        if (line := self.read_line()) != expected:
            raise BenchmarkError(f"`{self._name}` printed {line!r} instead of {expected!r}")

    def request_numbers(self, command: str) -> list[int]:
        self.write_line(command)
        return [int(word) for word in self.read_line().split()]

    def read_cpu_seconds(self) -> float:
        """Returns the processor time of the threads that the process has now."""
        threads = Path(f"/proc/{self.pid}/task").glob("*/schedstat")
        return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9

    def read_peak_memory(self) -> int:
        """Returns the largest resident size since the start of the process, in bytes."""
        return int(Path(f"/proc/{self.pid}/status").read_text().split("VmHWM:")[1].split()[0]) * 1024
