"""Celery: every tenth job is the end of a chord, which runs when its parts have, and every other one's result is read."""

import work
from celery import Celery, chord

app = Celery("celery_jobs", broker=work.URL, backend=work.URL)
app.conf.update(broker_connection_retry_on_startup=True)


@app.task
def run(job):
    work.run(job)
    return job


@app.task
def end(_, job):
    work.run(job)


results = {}


def add(job):
    if job % 10:
        results[job] = run.delay(job)
        return
    chord(run.s(f"{job} part {part}") for part in range(3))(end.s(job))
    for part in range(3):
        work.note("taken", f"{job} part {part}")


def main():
    work.produce(add)
    for job, result in results.items():
        work.note("taken", f"result {job}")
        if result.get(timeout=30) == job:
            work.run(f"result {job}")
