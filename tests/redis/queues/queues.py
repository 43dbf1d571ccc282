#!/usr/bin/env python3
"""Programs that keep jobs in Redis, from their own packages: at a cell of three servers whose leader is killed again and
again, and at a redis-server that cuts all connections as often. Some lose jobs whenever their server is gone for a
moment: a redis-server that is killed like the leader, and keeps all that it has answered, shows which.

Huey and Celery do, as docs/reference/redis.md says, and more of them the longer an answer takes: measure them with a release build
on a quiet machine.

Each adds jobs in one process and runs them in others, which start again when they end. A job that was taken and never
ran is lost, and one that ran twice is doubled. A cell must not have more of them; who acknowledges jobs loses none there.

usage: queues.py KV-DEMO [--times N] [--pause SECONDS] [--only NAME,...] [--folder PACKAGES]
"""

import contextlib
import os
import random
import signal
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))
from servers import TIMEOUT_S, Redis, free_ports, redis_server, serving  # noqa: E402
from third_party import LIBRARY, installed, parser  # noqa: E402

# How long the first job may take, and how long nothing may happen before the last one counts as lost.
FIRST_JOB, LAST_JOBS = 120, 40
# How long a process may take to end by itself.
LAST_WORDS = 5


class Program:
    """Its language, what adds jobs, and what runs them."""

    def __init__(self, language, add, *run, acknowledges=False):
        self.language, self.add, self.run, self.acknowledges = language, add, run, acknowledges


def programs(folder):
    bin, arq, bullmq = folder / "python/bin", folder / "arq/bin", ["node", folder / "node/bullmq.js"]

    def python(module, function="main", bin=bin):
        return [bin / "python", "-c", f"import {module}; {module}.{function}()"]

    two = ["--processes", "1", "--threads", "2"]
    return {
        "RQ": Program(
            "python",
            python("rq_jobs"),
            *2 * [[bin / "rq", "worker", "--url", "QUEUE", "jobs"]],
            acknowledges=True,
        ),
        "Huey": Program("python", python("huey_jobs"), [bin / "huey_consumer", "huey_jobs.huey", "-w", "2"]),
        "Celery": Program("python", python("celery_jobs"), [bin / "celery", "-A", "celery_jobs", "worker", "-c", "2"]),
        "arq": Program("arq", python("arq_jobs", bin=arq), [arq / "arq", "arq_jobs.Worker"], acknowledges=True),
        "Dramatiq": Program("python", python("dramatiq_jobs"), [bin / "dramatiq", "dramatiq_jobs", *two]),
        "Channels": Program("python", python("channels_jobs"), python("channels_jobs", "run")),
        "BullMQ": Program("node", bullmq, [*bullmq, "work"], acknowledges=True),
    }


class Run:
    """A program at work, and what became of its jobs."""

    def __init__(self, program, queue, folder):
        folder.mkdir(parents=True)
        self.program, self.queue, self.folder, self.ends = program, queue, folder, 0
        self.workers = [self.start(command, f"worker-{place}") for place, command in enumerate(program.run)]
        self.adder = self.start(program.add, "adder")

    def start(self, command, name):
        words = [self.queue if word == "QUEUE" else word for word in command]
        places = {"QUEUE": self.queue, "NOTES": str(self.folder), "PYTHONPATH": f"{HERE / 'python'}:{LIBRARY}"}
        with open(self.folder / f"{name}.log", "a") as log:
            streams = {"stdin": subprocess.PIPE, "stdout": log, "stderr": log}
            # A group of its own, because many have children.
            return subprocess.Popen(
                words, env=os.environ | places, cwd=self.folder, start_new_session=True, **streams
            )

    def look(self):
        """Workers that have ended begin anew."""
        for place, worker in enumerate(self.workers):
            if worker.poll() is not None:
                self.ends += 1
                self.workers[place] = self.start(self.program.run[place], f"worker-{place}")

    def jobs(self, what):
        with contextlib.suppress(FileNotFoundError):
            return (self.folder / what).read_text().splitlines()
        return []

    def is_done(self):
        """All jobs were added, and ran."""
        return self.adder.poll() is not None and not self.count()[1]

    def count(self):
        """How many jobs were taken, lost and doubled."""
        taken, ran = set(self.jobs("taken")), Counter(self.jobs("ran"))
        return len(taken), len(taken - set(ran)), sum(times > 1 for times in ran.values())

    def kill(self):
        for process in [self.adder, *self.workers]:
            process.terminate()
        for process in [self.adder, *self.workers]:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(LAST_WORDS)
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait(TIMEOUT_S)


def wait(seconds, runs, has_come=lambda: False):
    until = time.monotonic() + seconds
    while time.monotonic() < until and not has_come():
        for run in runs:
            run.look()
        time.sleep(0.2)


def work(chosen, address, folder, cut, options):
    """Has programs work while `cut` happens now and then. Returns what became of their jobs."""
    runs = {}
    try:
        for db, (name, program) in enumerate(chosen.items(), 1):
            runs[name] = Run(program, f"redis://{address(db)}/{db}", folder / name)
        all_runs = runs.values()
        wait(FIRST_JOB, all_runs, lambda: all(run.jobs("ran") for run in all_runs))
        if idle := [name for name, run in runs.items() if not run.jobs("ran")]:
            for name in idle:
                for log in runs[name].folder.glob("*.log"):
                    print(log.name, "\n".join(log.read_text().splitlines()[-15:]), file=sys.stderr)
            print(f"{', '.join(idle)}: no job runs", file=sys.stderr)
        for _ in range(options.times):
            wait(options.pause, all_runs)
            cut()
        wait(options.pause, all_runs)
        for run in all_runs:
            run.adder.stdin.close()
        seen, since = None, time.monotonic()
        while not all(run.is_done() for run in all_runs) and time.monotonic() - since < LAST_JOBS:
            wait(1, all_runs)
            if (now := [len(run.jobs("ran")) for run in all_runs]) != seen:
                seen, since = now, time.monotonic()
        return {name: (*run.count(), run.ends) for name, run in runs.items()}
    finally:
        for run in runs.values():
            run.kill()


def at_cell(chosen, folder, options):
    with serving(options.program, folder) as cell:
        ports = [server.redis_port for server in cell]
        return work(chosen, lambda db: f"127.0.0.1:{ports[db % len(ports)]}", folder, cell.restart_leader, options)


def at_redis(chosen, folder, options):
    with redis_server(folder) as (port, _):

        def cut():
            connection = Redis(port)
            for kind in ("normal", "pubsub"):
                connection.ask("CLIENT", "KILL", "TYPE", kind)
            connection.close()

        return work(chosen, lambda _: f"127.0.0.1:{port}", folder, cut, options)


def at_killed_redis(chosen, folder, options):
    [port] = free_ports(1)
    with contextlib.ExitStack() as running:

        def start():
            running.enter_context(redis_server(folder, "--appendonly", "yes", "--appendfsync", "always", port=port))

        def restart():
            running.close()
            time.sleep(random.uniform(0, 1))
            start()

        start()
        return work(chosen, lambda _: f"127.0.0.1:{port}", folder, restart, options)


def main():
    options = parser(__doc__, times=6, pause=10).parse_args()
    with installed(options, programs, HERE) as (folder, chosen):
        places = {}
        for place, use in {"cell": at_cell, "redis": at_redis, "killed redis": at_killed_redis}.items():
            (folder / place).mkdir()
            places[place] = use(chosen, folder / place, options)
            for name, (taken, lost, doubled, ends) in places[place].items():
                found = f"{taken} jobs, {lost} lost, {doubled} doubled; workers ended {ends} times"
                print(f"{name} at {place}: {found}", flush=True)
        failed = []
        for name, program in chosen.items():
            (taken, lost, doubled, _), (_, *redis, _) = places["cell"][name], places["redis"][name]
            if not taken or lost > (0 if program.acknowledges else redis[0]) or doubled > redis[1]:
                failed.append(name)
        if failed:
            sys.exit(f"{', '.join(failed)}: the cell does worse")


main()
