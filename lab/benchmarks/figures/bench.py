"""Builds and runs the programs that measure, and keeps their output."""

import json
import os
import shlex
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Collection
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[3]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
# `sim` exits with this code if a cluster has not converged. Its report is complete, and the table then says "never".
SIM_EXIT_INCOMPLETE = 3


class BenchmarkError(Exception):
    """A failure that is reported to the user without a traceback."""


def report(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


def read_version() -> str:
    """Returns the version of the source, which the page records beside each table."""
    return str(tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"])


def execute(command: list[str], directory: Path, exit_codes: Collection[int] = (0,)) -> str:
    """Returns the standard output of a command. Its standard error goes to ours, where it shows the progress."""
    report(f"$ {shlex.join(command)}")
    done = subprocess.run(command, cwd=directory, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode not in exit_codes:
        report(done.stdout)
        raise BenchmarkError(f"`{shlex.join(command)}` exited with code {done.returncode}")
    return done.stdout


class Bench:
    """The programs and the directory with which sections measure."""

    def __init__(self, folder: Path, programs: Path | None, drivers: Path | None, *, resumes: bool) -> None:
        self.folder = folder.resolve()
        self.drivers = drivers.resolve() if drivers else None
        self._programs = programs.resolve() if programs else None
        self._resumes = resumes
        self._section = ""
        self._commands = 0
        self.folder.mkdir(parents=True, exist_ok=True)

    def begin(self, section: str) -> None:
        """Starts a section. Its earlier files are removed, so that a resumed run cannot mix two measurements."""
        self._section = section
        self._commands = 0
        if not self._resumes:
            for file in self.folder.glob(f"{section}.*"):
                file.unlink()

    @property
    def plot(self) -> Path:
        """The file in which the current section must leave its plot."""
        return self.folder / f"{self._section}.svg"

    def locate(self, name: str) -> Path:
        """Returns the path of `kv-demo` or `sim`. The first call builds both, unless the user has given them."""
        if self._programs is None:
            execute(["cargo", "build", "--release", "--locked"], ROOT)
            self._programs = TARGET / "release"
        program = self._programs / name
        if not program.is_file():
            raise BenchmarkError(f"{program} does not exist: correct --programs, or omit it to build the programs")
        return program

    def run(self, *words: str | Path, directory: Path | None = None, exit_codes: Collection[int] = (0,)) -> str:
        """Returns the output of a command. Strings are split at spaces, and paths are not.

        The default directory is a temporary one, because experiments leave their results where they run.
        """
        command = [part for word in words for part in (word.split() if isinstance(word, str) else [str(word)])]
        self._commands += 1
        kept = self.folder / f"{self._section}.{self._commands}.txt"
        if not kept.exists():
            with tempfile.TemporaryDirectory() as temporary:
                kept.write_text(execute(command, directory or Path(temporary), exit_codes))
        return kept.read_text()

    def run_json(self, program: str, arguments: str, *paths: Path) -> Any:
        """Returns the report of `kv-demo` or `sim`."""
        exit_codes = (0, SIM_EXIT_INCOMPLETE) if program == "sim" else (0,)
        return json.loads(self.run(self.locate(program), arguments, *paths, "--format json", exit_codes=exit_codes))
