#!/usr/bin/env python3
"""10 000 clients that wait for jobs at the three servers of a cell: they cost nothing while nothing comes, and each job goes
to who has waited longest.

usage: waiters.py KV-DEMO [--clients N] [--seconds N]
"""

import argparse
import resource
import selectors
import socket
import sys
import tempfile
import time
from pathlib import Path

sys.path += map(str, Path(__file__).resolve().parents[1:3])
from processes import processor_time  # noqa: E402
from servers import Redis, serving  # noqa: E402

# Maximum load of a server meanwhile, as a share of one processor.
IDLE = 0.05
# This many clients come at about the same time, and are served in any order.
TOGETHER = 100


def worked(cell):
    return [processor_time(server.pid) for server in cell]


def waiting(ports):
    clients = [Redis(port).ask("INFO", "clients") for port in ports]
    return sum(int(line.split(":")[1]) for page in clients for line in page.split() if "blocked" in line)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path)
    parser.add_argument("--clients", type=int, default=10_000)
    parser.add_argument("--seconds", type=float, default=20, help="how long nothing comes")
    options = parser.parse_args()
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with tempfile.TemporaryDirectory() as folder, serving(options.program.resolve(), Path(folder)) as cell:
        wait_and_push(cell, options)


def wait_and_push(cell, options):
    ports, selector = [server.redis_port for server in cell], selectors.DefaultSelector()
    for number in range(options.clients):
        client = socket.create_connection(("127.0.0.1", ports[number % len(ports)]))
        client.sendall(b"BLPOP jobs 0\r\n")
        selector.register(client, selectors.EVENT_READ, number)
        until = time.monotonic() + 60
        while (number + 1) % TOGETHER == 0 and waiting(ports) <= number:
            assert time.monotonic() < until, f"not all of {number + 1} wait"
            time.sleep(0.01)
    time.sleep(1)
    before, since = worked(cell), time.monotonic()
    time.sleep(options.seconds)
    took = time.monotonic() - since
    shares = [(after - first) / took for first, after in zip(before, worked(cell))]
    print(f"{options.clients} clients wait: the servers work {', '.join(f'{share:.1%}' for share in shares)} of the time")

    pusher, found, since = Redis(ports[0]), {}, time.monotonic()
    for first in range(0, options.clients, TOGETHER):
        pusher.ask("RPUSH", "jobs", *range(first, min(first + TOGETHER, options.clients)))
    while len(found) < options.clients:
        ready = selector.select(30)
        assert ready, f"{options.clients - len(found)} jobs do not come"
        for key, _ in ready:
            found[key.data] = int(key.fileobj.recv(100).split()[-1])
            selector.unregister(key.fileobj)
    took = time.monotonic() - since
    assert pusher.ask("LLEN", "jobs") == 0 and len(set(found.values())) == options.clients
    overtaken = [client for client, job in found.items() if client // TOGETHER != job // TOGETHER]
    assert not overtaken, f"{len(overtaken)} were overtaken, or overtook others"
    print(f"all were served in {took:.1f} s, in their order")
    assert max(shares) < IDLE, "a server is busy with clients that wait"


main()
