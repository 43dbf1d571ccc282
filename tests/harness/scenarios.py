"""The command line of a script: `SCRIPT KV-DEMO [SCENARIO...]`."""

import argparse
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NoReturn

from . import cleanup
from .cell import Cell
from .commands import Output, Word, run
from .node import Node
from .process import Process, print_log_tails
from .skipping import SKIPPED


class Context:
    """What a scenario gets: the program, the parsed arguments, and an empty scratch folder."""

    def __init__(self, args: argparse.Namespace) -> None:
        self.args = args
        self.program: Path = args.program
        self.folder = cleanup.scratch_folder()

    def cell(self, names: Sequence[str] = ("a", "b", "c"), **options: Any) -> Cell:
        """Returns a cell that is not yet started. The `options` are those of `Cell`."""
        return Cell(self.program, self.folder, names, **options)

    def node(self, name: str, *flags: Word, **options: Any) -> Node:
        """Starts a node and waits until it listens. The `options` are those of `Node`."""
        node = Node(self.program, self.folder, name, *flags, **options)
        node.start()
        node.wait_listening()
        return node

    def spawn(self, name: str, *command: Word, **options: Any) -> Process:
        """Starts any command in the background, with the log `NAME.log`. The `options` are those of `Process`."""
        process = Process(command, self.folder / f"{name}.log", **options)
        process.start()
        return process

    def cli(self, *words: Word, **options: Any) -> Output:
        """Runs the program to its end. The caller checks the exit code."""
        return run(self.program, *words, check=False, **options)

    def key_flags(self) -> list[Word]:
        """Returns the flags that give a member the scenario's gossip key. The first call generates the key."""
        path = self.folder / "keys"
        if not path.exists():
            path.touch(0o600)
            path.write_text(run(self.program, "keygen").stdout)
        return ["--encrypt-key-file", path]

    def defer(self, action: Callable[[], object]) -> None:
        """Runs `action` when the scenario ends, before its processes are killed. The latest action runs first."""
        cleanup.defer(action)


Scenario = Callable[[Context], object]


def main(*scenarios: Scenario, add_arguments: Callable[[argparse.ArgumentParser], object] | None = None) -> NoReturn:
    """Runs the scenarios that the command line names, or all, and exits.

    The exit code is 1 if a scenario failed, else `SKIPPED` if one was skipped, else 0. Each scenario runs in a process of
    its own, so that it can enter namespaces and cannot disturb the next scenario.
    """
    by_name = {scenario.__name__.replace("_", "-"): scenario for scenario in scenarios}
    parser = argparse.ArgumentParser(
        description=sys.modules["__main__"].__doc__,
        epilog="scenarios:\n" + "\n".join(f"  {name}: {_summary(scenario)}" for name, scenario in by_name.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("program", type=lambda path: Path(path).resolve(), help="the path of kv-demo")
    parser.add_argument("scenarios", nargs="*", help="the scenarios to run; by default all")
    parser.add_argument("--in-process", help=argparse.SUPPRESS)
    if add_arguments:
        add_arguments(parser)
    args = parser.parse_intermixed_args()
    if not args.program.is_file():
        parser.error(f"{args.program} does not exist; build it with `cargo build -p kv-demo`")
    names = [name.replace("_", "-") for name in args.scenarios] or list(by_name)
    for name in names:
        if name not in by_name:
            parser.error(f"no scenario is called {name}; choose from {', '.join(by_name)}")

    # The default action of SIGTERM would end the script without any cleanup.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    # A shell starts background jobs with SIGINT ignored. The program would inherit that, and honour it.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    if args.in_process:
        _run_in_process(by_name[args.in_process], args)
    codes = {_run_in_child(name) for name in names}
    sys.exit(1 if codes - {0, SKIPPED} else max(codes))


def _summary(scenario: Scenario) -> str:
    return (scenario.__doc__ or "").strip().split("\n")[0]


def _run_in_process(scenario: Scenario, args: argparse.Namespace) -> NoReturn:
    try:
        scenario(Context(args))
    except BaseException as error:
        if not (isinstance(error, SystemExit) and error.code == SKIPPED):
            print_log_tails()
        raise
    finally:
        cleanup.clean_up()
    sys.exit(0)


def _run_in_child(name: str) -> int:
    started = time.monotonic()
    child = subprocess.Popen([sys.executable, *sys.argv, "--in-process", name])
    try:
        code = child.wait()
    finally:
        child.terminate()
        child.wait()
    verdict = {0: "passed", SKIPPED: "skipped"}.get(code, "FAILED")
    print(f"{name}: {verdict} ({time.monotonic() - started:.1f} s)", flush=True)
    return code
