"""Ports that stay free until the script uses them, also while other scripts run."""

import random
import socket

from .checks import Failure

# These lie below the kernel's ephemeral ports, so no outgoing connection takes the port of a server that restarts.
# The odd thousands are left out, because a cell's server also listens on its gossip port plus 1000.
# The range starts above 10080, to which browsers refuse to connect.
CANDIDATES = [port for port in range(10_100, 20_000) if port // 1000 % 2 == 0]

_reservations: list[socket.socket] = []


def free_port() -> int:
    """Returns a port that is free for TCP and UDP, and that no other script gets while this script runs."""
    # A generator of its own keeps the sequence of a script that seeds `random` reproducible.
    for port in random.SystemRandom().sample(CANDIDATES, len(CANDIDATES)):
        # The name of an abstract socket serves as a lock that the kernel releases when the script exits.
        reservation = socket.socket(socket.AF_UNIX)
        try:
            reservation.bind(f"\0rumormill-test-port-{port}")
            for kind in socket.SOCK_STREAM, socket.SOCK_DGRAM:
                with socket.socket(socket.AF_INET, kind) as probe:
                    probe.bind(("", port))
        except OSError:
            reservation.close()
            continue
        _reservations.append(reservation)
        return port
    raise Failure("no port is free; end the processes that earlier tests left behind")


def free_ports(count: int) -> list[int]:
    """Returns `count` different ports, as `free_port` does."""
    return [free_port() for _ in range(count)]
