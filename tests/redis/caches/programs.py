#!/usr/bin/env python3
"""Programs that people have, from their own packages, at two nodes that are a cache. Each works at one, and looks for
the same at the other, which is killed and started again and again.

usage: programs.py KV-DEMO [--times N] [--pause SECONDS] [--only NAME,...] [--folder PACKAGES]
"""

import sys
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))
sys.path.append(str(HERE.parents[1]))
from harness import Node  # noqa: E402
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


def start(node):
    node.start()
    node.wait_listening(60)


def programs(packages):
    def program(file):
        if file.endswith(".js"):
            return Program("node", ["node", packages / "node" / file])
        return Program("python", [packages / "python/bin/python", "-u", HERE / "python" / file])

    return {name: program(file) for name, file in PROGRAMS.items()}


def main():
    options = parser(__doc__, times=3, pause=5).parse_args()
    with installed(options, programs, HERE) as (folder, chosen):
        here, there = (Node(options.program, folder, name, "--cache", data_dir=folder / name) for name in ("a", "b"))

        def restart():
            there.kill()
            time.sleep(1)
            start(there)

        try:
            start(here)
            there.join = [here]
            start(there)
            ports = [str(node.redis_port) for node in (here, there)]
            commands = {name: [*program.command, *ports] for name, program in chosen.items()}
            work(commands, folder, restart, options, LAST_STEPS)
        finally:
            here.kill()
            there.kill()


main()
