"""What the programs here have in common: they work at one node, and look at another one that restarts."""

import sys
import time

from around import end_of_input
from redis.exceptions import RedisError

HERE, THERE = (f"redis://127.0.0.1:{port}/0" for port in sys.argv[1:3])
# How long a node may be away, and then hear of all that it missed.
TIMEOUT_S = 60


def becomes(expected, ask):
    """The other node gives this answer in the end, whatever it says before."""
    until = time.monotonic() + TIMEOUT_S
    while True:
        try:
            answer = ask()
        except RedisError as error:
            answer = error
        if answer == expected:
            return
        assert time.monotonic() < until, f"the other node says {answer!r}, not {expected!r}"
        time.sleep(0.05)


def work(step):
    """Does it once, and then again and again until the standard input ends. Returns how often."""
    over = end_of_input()
    step()
    print("at work")
    steps = 1
    while not over.is_set():
        step()
        steps += 1
    return steps
