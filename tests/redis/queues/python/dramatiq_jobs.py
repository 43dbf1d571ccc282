"""Dramatiq."""

import dramatiq
import work
from dramatiq.brokers.redis import RedisBroker

dramatiq.set_broker(RedisBroker(url=work.URL))


@dramatiq.actor
def run(job):
    work.run(job)


def main():
    work.produce(run.send)
