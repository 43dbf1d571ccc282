#!/usr/bin/env python3
"""Programs that people have, from their own packages, at two nodes that are a cache. Each works at one, and looks for
the same at the other, which is killed and started again and again.

usage: programs.py KV-DEMO [--times N] [--pause SECONDS] [--only NAME,...] [--folder PACKAGES]
"""

import re
import subprocess
import sys
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))
from third_party import Program, installed, parser, work  # noqa: E402

# They end in this order: the last one empties the store.
PROGRAMS = {
    "Flask-Limiter": "flask_limits.py",
    "rate-limit-redis": "limited_site.js",
    "rate-limiter-flexible": "limits.js",
    "socket.io": "sockets.js",
    "Flask-Caching": "flask_site.py",
    "aiocache": "async_cache.py",
    "fastapi-cache": "async_site.py",
    "requests-cache": "http_cache.py",
    "Django and django-redis": "django_site.py",
}
# How long a program may take to end, in seconds: the other node must hear of everything.
LAST_STEPS = 120


class Node:
    """One that keeps its ports and its store when it starts again."""

    def __init__(self, program, folder, name):
        self.log, self.process = folder / f"{name}.log", None
        self.command = [program, "node", "--name", name, "--cache", "--data-dir", folder / name]
        self.bind = self.resp = "127.0.0.1:0"
        self.join = []

    def start(self):
        listen_flags = ["--bind", self.bind, "--http", "127.0.0.1:0", "--resp", self.resp]
        with open(self.log, "w") as out:
            self.process = subprocess.Popen([*self.command, *listen_flags, *self.join], stdout=out, stderr=out)
        until = time.monotonic() + 60
        while not (found := re.search(r"gossip on (\S+).*Redis clients on (\S+)", self.log.read_text(), re.S)):
            assert self.process.poll() is None and time.monotonic() < until, self.log.read_text()
            time.sleep(0.05)
        self.bind, self.resp = found.groups()

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()


def programs(packages):
    def program(file):
        if file.endswith(".js"):
            return Program("node", ["node", packages / "node" / file])
        return Program("python", [packages / "python/bin/python", "-u", HERE / "python" / file])

    return {name: program(file) for name, file in PROGRAMS.items()}


def main():
    options = parser(__doc__, times=3, pause=5).parse_args()
    with installed(options, programs, HERE) as (folder, chosen):
        here, there = (Node(options.program, folder, name) for name in ("a", "b"))

        def restart():
            there.kill()
            time.sleep(1)
            there.start()

        try:
            here.start()
            there.join = ["--join", here.bind]
            there.start()
            ports = [node.resp.split(":")[1] for node in (here, there)]
            commands = {name: [*program.command, *ports] for name, program in chosen.items()}
            work(commands, folder, restart, options, LAST_STEPS)
        finally:
            here.kill()
            there.kill()


main()
