#!/usr/bin/env python3
"""Programs that people have, from their own packages, at a cell of three servers whose leader is killed again and again.

Each works in a database of its own until its standard input ends, then says what it did, or what went wrong.

usage: programs.py KV-DEMO [--times N] [--pause SECONDS] [--only NAME,...] [--java] [--folder PACKAGES]
"""

import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))
from servers import serving  # noqa: E402
from third_party import Program, installed, parser, work  # noqa: E402

# How long a program may take to end, in seconds: jobs that it planned run first.
LAST_STEPS = 60


def programs(packages):
    """By name. Their commands get the servers' ports."""

    def python(file):
        return Program("python", [packages / "python/bin/python", "-u", HERE / "python" / file])

    def node(file):
        return Program("node", ["node", packages / "node" / file])

    return {
        "APScheduler": python("scheduler.py"),
        "requests-cache": python("http_cache.py"),
        "django-redis": python("sessions.py"),
        "Flask-Limiter": python("limits_of_flask.py"),
        "rate-limiter-flexible": node("limits.js"),
        "redlock": node("locks.js"),
        "Redisson": Program("java", ["java", "-cp", f"{packages}/java/*", HERE / "java/Locks.java"]),
    }


def main():
    options = parser(__doc__, times=6, pause=10)
    options.add_argument("--java", action="store_true", help="also Redisson, with packages of 20 MB")
    options = options.parse_args()
    left_out = () if options.java else ("Redisson",)
    with installed(options, programs, HERE, left_out) as (folder, chosen), serving(options.program, folder) as cell:
        ports, commands = [str(server.redis_port) for server in cell], {}
        for number, (name, program) in enumerate(chosen.items()):
            # The first port is another one for each.
            first = number % len(ports)
            commands[name] = [*program.command, *ports[first:], *ports[:first]]
        work(commands, folder, cell.restart_leader, options, LAST_STEPS)


main()
