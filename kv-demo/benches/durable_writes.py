#!/usr/bin/env python3
"""Measures the writes of one node with the default --fsync, beside one Redis server and one server of etcd.

All three sync a write to disk before they acknowledge it. A second node with `--fsync everysec` shows what the sync
costs. The systems take turns, and each ratio is the median of the rounds' ratios, because other work on the machine comes
and goes. Needs Go, and Debian's etcd-server, redis-server and redis-tools.
"""

import argparse
import statistics
import sys
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests"))
from harness import Node, Process, expect, free_port, free_ports, request, run, scratch_folder, wait_until  # noqa: E402

CLIENTS = (1, 50)
KEYS = 10_000
VALUE_BYTES = 128
REDIS = "Redis with `appendfsync always`"
ETCD = "etcd"

# Takes the number of clients and the duration in seconds, and returns the writes per second.
Driver = Callable[[int, float], float]


def drive_with_redis_benchmark(port: int) -> Driver:
    # redis-benchmark takes a number of requests and no duration, so each run is sized by the rate of the previous run.
    rates: dict[int, float] = {}

    def measure(clients: int, seconds: float) -> float:
        count = max(int(rates.get(clients, 500) * seconds), clients)
        load = f"-t set -c {clients} -n {count} -r {KEYS} -d {VALUE_BYTES} --csv"
        output = run("redis-benchmark", "-p", port, *load.split())
        rates[clients] = float(output.stdout.splitlines()[1].split(",")[1].strip('"'))
        return rates[clients]

    return measure


def drive_with_go(generator: Path, kind: str, address: str) -> Driver:
    def measure(clients: int, seconds: float) -> float:
        load = f"-only-puts -clients {clients} -seconds {seconds} -keys {KEYS} -size {VALUE_BYTES}"
        _, _, rate, _, _, failed = run(generator, "-kind", kind, "-servers", address, *load.split()).stdout.split()
        expect(failed == "0", f"{failed} writes to the {kind} failed, so the figures are not comparable")
        return float(rate)

    return measure


def start_redis(folder: Path) -> int:
    """Returns the port of a Redis server that is ready."""
    port = free_port()
    flags = f"--bind 127.0.0.1 --port {port} --appendonly yes --appendfsync always"
    Process(["redis-server", *flags.split(), "--dir", folder, "--save", ""], folder / "redis.log").start()
    wait_until(lambda: "PONG" in run("redis-cli", "-p", port, "ping", check=False).stdout, "Redis is ready")
    return port


def start_etcd(folder: Path) -> str:
    """Returns the address of a server of etcd that is ready."""
    port, peer_port = free_ports(2)
    client, peer = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peer_port}"
    flags = f"--listen-client-urls {client} --advertise-client-urls {client} --listen-peer-urls {peer}"
    flags += f" --initial-advertise-peer-urls {peer} --initial-cluster default={peer}"
    Process(["etcd", *flags.split(), "--data-dir", folder / "etcd"], folder / "etcd.log").start()
    wait_until(lambda: b"true" in request("127.0.0.1", port, "GET", "/health").body, "etcd is ready")
    return f"127.0.0.1:{port}"


def start_systems(program: Path, folder: Path) -> dict[str, Driver]:
    """Returns the driver of each row of the table."""
    generator = folder / "load"
    run("go", "build", "-C", ROOT / "server/cell/benches/load", "-buildvcs=false", "-o", generator, ".", timeout=1200)
    node = Node(program, folder, "default", data_dir=folder / "default")
    unsynced = Node(program, folder, "everysec", "--fsync", "everysec", data_dir=folder / "everysec")
    node.start()
    unsynced.start()
    drivers = {
        "node, `SET`": drive_with_redis_benchmark(node.redis_port),
        "node, HTTP": drive_with_go(generator, "node", node.http_address),
        REDIS: drive_with_redis_benchmark(start_redis(folder)),
        ETCD: drive_with_go(generator, "etcd", start_etcd(folder)),
        "node with `--fsync everysec`, `SET`": drive_with_redis_benchmark(unsynced.redis_port),
    }
    node.wait_ready()
    unsynced.wait_ready()
    return drivers


def describe_ratios(rounds: list[dict[str, float]], system: str, baseline: str) -> str:
    ratios = [rates[system] / rates[baseline] for rates in rounds]
    return f"{statistics.median(ratios):.2f}: " + " ".join(f"{ratio:.2f}" for ratio in ratios)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the path of kv-demo")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=2, help="approximate duration of each measurement")
    args = parser.parse_args()
    drivers = start_systems(args.program.resolve(), scratch_folder())
    print("| clients | system | writes per second | ratio to Redis: of each round | ratio to etcd: of each round |")
    for clients in CLIENTS:
        # The first round warms the systems up, and does not count.
        _, *rounds = (
            {system: measure(clients, args.seconds) for system, measure in drivers.items()}
            for _ in range(args.rounds + 1)
        )
        for system in drivers:
            rate = statistics.median(rates[system] for rates in rounds)
            ratios = " | ".join(describe_ratios(rounds, system, baseline) for baseline in (REDIS, ETCD))
            print(f"| {clients} | {system} | {rate:.0f} | {ratios} |", flush=True)


if __name__ == "__main__":
    main()
