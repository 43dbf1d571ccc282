"""What tests with programs of others share: options, packages, and processes that work until their input ends."""

import argparse
import contextlib
import os
import subprocess
import sys
import tempfile
import time
from collections import namedtuple
from pathlib import Path

# For programs in Python: what they have in common.
LIBRARY = Path(__file__).resolve().parent / "library"
# Seconds until all programs must be at work.
FIRST_STEPS = 120

# The language says which packages it needs.
Program = namedtuple("Program", "language command")


def parser(usage, times, pause):
    made = argparse.ArgumentParser(description=usage, formatter_class=argparse.RawDescriptionHelpFormatter)
    made.add_argument("program", type=lambda path: Path(path).resolve(strict=True))
    made.add_argument("--times", type=int, default=times, help="how often a server is killed")
    made.add_argument("--pause", type=float, default=pause, help="how long it lives, in seconds")
    made.add_argument("--only", help="these programs alone, with commas between them")
    made.add_argument("--folder", type=Path, help="where packages are kept for the next time")
    return made


@contextlib.contextmanager
def installed(options, programs, source, left_out=()):
    """An empty folder, and by name the programs that the options choose: `programs` lists all for a folder of packages.
    `source` has a folder for each language, which names the packages."""
    with tempfile.TemporaryDirectory() as temporary:
        packages = (options.folder or Path(temporary) / "packages").resolve()
        packages.mkdir(parents=True, exist_ok=True)
        known = programs(packages)
        names = options.only.split(",") if options.only else [name for name in known if name not in left_out]
        if unknown := set(names) - set(known):
            sys.exit(f"there is no {', '.join(unknown)}: choose from {', '.join(known)}")
        chosen = {name: known[name] for name in names}
        for language in {program.language for program in chosen.values()}:
            INSTALL[language](packages / language, source / language)
        yield Path(temporary), chosen


def install_python(folder, source):
    if not (folder / "bin/pip").exists():
        run([sys.executable, "-m", "venv", folder])
    run([folder / "bin/pip", "install", "-q", "--disable-pip-version-check", "-r", source / "requirements.txt"])


def install_node(folder, source):
    folder.mkdir(exist_ok=True)
    for file in source.iterdir():
        (folder / file.name).write_bytes(file.read_bytes())
    run(["npm", "ci", "--silent", "--ignore-scripts", "--no-audit", "--no-fund"], cwd=folder)


def install_java(folder, source):
    copy = ["dependency:copy-dependencies", f"-DoutputDirectory={folder}"]
    run(["mvn", "-q", "-B", "-f", source / "pom.xml", *copy])


INSTALL = {"python": install_python, "arq": install_python, "node": install_node, "java": install_java}


def run(command, **options):
    done = subprocess.run(command, capture_output=True, text=True, **options)
    if done.returncode:
        sys.exit(f"{command[0]} fails:\n{done.stdout}{done.stderr}")


class Worker:
    """A process that says when it is at work, and at the end what it did, or what went wrong."""

    def __init__(self, command, log):
        self.log = log
        with open(log, "w") as out:
            streams = {"stdin": subprocess.PIPE, "stdout": out, "stderr": out}
            self.process = subprocess.Popen(command, env=os.environ | {"PYTHONPATH": str(LIBRARY)}, **streams)

    def is_over(self):
        return self.process.poll() is not None

    def is_at_work(self):
        return "at work" in self.log.read_text()

    def end(self, within):
        """Lets it check what it did, for so many seconds. Returns whether all is well, and its last words."""
        self.process.stdin.close()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(within)
        said = self.log.read_text().strip().splitlines() or ["it said nothing"]
        is_well = self.process.poll() == 0
        return is_well, said[-1] if is_well else "\n".join(said[-40:])


def wait(seconds, workers, has_come=lambda: False):
    """For a time, or until something has come, or a worker has ended by itself. Returns whether none has, as it should be."""
    until = time.monotonic() + seconds
    while time.monotonic() < until and not has_come() and not any(worker.is_over() for worker in workers):
        time.sleep(0.1)
    return not any(worker.is_over() for worker in workers)


def work(commands, folder, disturb, options, last_steps):
    """Has all work at once, and disturbs them now and then. They may take so many seconds to end. Exits if one fails."""
    running = {}
    try:
        for name, command in commands.items():
            running[name] = Worker(command, folder / f"{name}.log")
        workers = running.values()
        wait(FIRST_STEPS, workers, lambda: all(worker.is_at_work() for worker in workers))
        failed = {name for name, worker in running.items() if not worker.is_at_work()}
        kills = 0
        while not failed and wait(options.pause, workers) and kills < options.times:
            disturb()
            kills += 1
        print(f"a server was killed {kills} times")
        for name, worker in running.items():
            is_well, said = worker.end(last_steps)
            print(f"{name}: {said}")
            if not is_well:
                failed.add(name)
    finally:
        for worker in running.values():
            worker.process.kill()
    if failed:
        sys.exit(f"{', '.join(sorted(failed))} failed")
