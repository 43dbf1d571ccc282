"""RQ."""

import time

import work
from redis import Redis
from rq import Queue
from rq.job import Job

# Longer than a job runs, in seconds.
LONG = 3


def begun(queue):
    """Jobs that a worker has taken, as RQ's books say."""
    books = queue.started_job_registry, queue.failed_job_registry
    ids = [job for book in books for job in book.get_job_ids(cleanup=False)]
    return {*ids, *queue.intermediate_queue.get_job_ids()}


def run_again(queue):
    """Jobs whose workers have died stay in the books, and RQ's workers look there every ten minutes. This does so at once.
    A job is there as well if it ran, and its worker could not say so."""
    before = begun(queue)
    time.sleep(LONG)
    ran = set((work.NOTES / "ran").read_text().split())
    for job in Job.fetch_many(before & begun(queue), connection=queue.connection):
        if job and str(job.args[0]) not in ran:
            queue.enqueue("work.run", *job.args)


def main():
    queue = Queue("jobs", connection=Redis.from_url(work.URL))
    work.produce(lambda job: queue.enqueue("work.run", job))
    run_again(queue)
