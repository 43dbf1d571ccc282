"""Commands that run to their end: the program's client commands, and tools such as `ip` and `mount`."""

import os
import shlex
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from .checks import expect

Word = str | int | Path


@dataclass(frozen=True)
class Output:
    """The exit code and the output of a command."""

    code: int
    stdout: str
    stderr: str

    @property
    def ok(self) -> bool:
        return self.code == 0

    @property
    def text(self) -> str:
        return self.stdout + self.stderr


def run(
    *words: Word,
    check: bool = True,
    stdin: str = "",
    env: Mapping[str, str] | None = None,
    timeout: float = 60,
) -> Output:
    """Runs a command, with `env` added to the environment. With `check`, an exit code other than 0 fails the test."""
    command = [str(word) for word in words]
    environment = {**os.environ, **(env or {})}
    done = subprocess.run(
        command, input=stdin, env=environment, timeout=timeout, capture_output=True, errors="replace", check=False
    )
    output = Output(done.returncode, done.stdout, done.stderr)
    expect(output.ok or not check, f"`{shlex.join(command)}` exited with {output.code}: {output.text}")
    return output
