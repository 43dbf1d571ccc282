"""Assertions, and waiting for a condition."""

import time
from collections.abc import Callable

# Long enough for an election on a busy machine.
TIMEOUT_S = 30.0


class Failure(AssertionError):
    """The program under test did not do what the test expects."""


def expect(condition: object, message: str, *evidence: object) -> None:
    """Fails with `message` and the `evidence` unless `condition` is true."""
    if not condition:
        raise Failure(" ".join([message, *map(repr, evidence)]))


def wait_until[T](
    condition: Callable[[], T | None],
    what: str | Callable[[], str],
    timeout: float = TIMEOUT_S,
    interval: float = 0.05,
) -> T:
    """Calls `condition` until it returns a true value, and returns that value. Fails after `timeout` seconds.

    `what` describes the awaited state. A function in its place is called only on failure, so it can report the last state.
    """
    deadline = time.monotonic() + timeout
    while not (value := condition()):
        if time.monotonic() > deadline:
            raise Failure(f"timed out after {timeout:g} s waiting until: {what() if callable(what) else what}")
        time.sleep(interval)
    return value


def expect_throughout(condition: Callable[[], object], what: str, seconds: float, interval: float = 0.2) -> None:
    """Calls `condition` for `seconds`, and fails as soon as it is false. `what` describes the state that must last."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        expect(condition(), f"this did not hold for {seconds:g} s: {what}")
        time.sleep(interval)
