"""Huey."""

import work
from huey import RedisHuey

huey = RedisHuey("jobs", url=work.URL)


@huey.task()
def run(job):
    work.run(job)


def main():
    work.produce(run)
