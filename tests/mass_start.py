#!/usr/bin/env python3
"""Many nodes start at once and join the first one: how long until each counts all as alive?

Starting hundreds of processes takes longer than the protocol does, so the time counts from the moment at which the last
one listens. `sim crowd --nodes N` gives the simulated time; with --within the script fails if it takes longer than that.

The nodes listen on loopback addresses of their own (127.79.X.Y), and take some 10 MiB each.

usage: mass_start.py KV-DEMO [--nodes 300] [--within SECONDS]
"""

import argparse
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request

from harness import wait_until
from processes import processor_time

GOSSIP, HTTP = 7946, 30500
TIMEOUT_S = 120
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def ip(number):
    return f"127.79.{number // 250}.{number % 250 + 1}"


def start(program, number, log):
    command = [program, "node", "--in-memory", "--name", f"node{number}", "--bind", f"{ip(number)}:{GOSSIP}"]
    command += ["--http", f"{ip(number)}:{HTTP}", "--resp", f"{ip(number)}:6379"]
    command += ["--join", f"{ip(0)}:{GOSSIP}"] if number else []
    return subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=log)


def is_listening(number):
    with socket.socket() as probe:
        return probe.connect_ex((ip(number), HTTP)) == 0


def alive(number):
    """Number of members that a node counts as alive."""
    with DIRECT.open(f"http://{ip(number)}:{HTTP}/metrics", timeout=30) as answer:
        lines = answer.read().decode().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith('rumormill_members{state="alive"}'))


def wait_for_all(nodes, is_reached):
    """Waits for one node after the other, so that polling costs little. Returns the time."""
    until = time.monotonic() + TIMEOUT_S
    for number, process in enumerate(nodes):

        def is_ready():
            assert process.poll() is None, f"node{number} has ended with {process.returncode}"
            return is_reached(number)

        wait_until(is_ready, f"node{number} is ready", until - time.monotonic(), 0.02)
    return time.monotonic()


def main():
    parser = argparse.ArgumentParser(usage=__doc__.rsplit("usage: ", 1)[1])
    parser.add_argument("program")
    parser.add_argument("--nodes", type=int, default=300)
    parser.add_argument("--within", type=float)
    args = parser.parse_args()
    nodes = []
    with tempfile.TemporaryFile() as log:
        try:
            nodes.append(start(args.program, 0, log))
            begun = wait_for_all(nodes, is_listening)
            for number in range(1, args.nodes):
                nodes.append(start(args.program, number, log))
            started = wait_for_all(nodes, is_listening)
            formed = wait_for_all(nodes, lambda number: alive(number) == args.nodes)
            spent = sum(processor_time(process.pid) for process in nodes)
        except (AssertionError, OSError) as error:
            log.seek(0)
            sys.stderr.buffer.write(log.read()[-4000:])
            sys.exit(str(error))
        finally:
            for process in nodes:
                process.kill()
                process.wait()
    print(f"{args.nodes} nodes started within {started - begun:.1f} s; all saw all {formed - started:.1f} s later")
    print(f"processor time of all nodes: {spent:.1f} s")
    if args.within is not None and formed - started > args.within:
        sys.exit(f"that is longer than {args.within} s")


if __name__ == "__main__":
    main()
