"""What the programs here have in common: where their queue is, which jobs it took, and which of them ran."""

import os
from pathlib import Path

from around import end_of_input

URL = os.environ["QUEUE"]
NOTES = Path(os.environ["NOTES"])
# Seconds between jobs.
PAUSE = 0.1


def note(file, job):
    """Adds a line, which is written at once whoever else writes."""
    with open(NOTES / file, "a") as notes:
        notes.write(f"{job}\n")


def run(job):
    note("ran", job)


def produce(add):
    """Adds jobs until the standard input ends."""
    over, job = end_of_input(), 0
    while not over.wait(PAUSE):
        job += 1
        try:
            add(job)
        except Exception as error:
            # It may run all the same.
            note("unsure", f"{job} {error!r}")
        else:
            note("taken", job)
