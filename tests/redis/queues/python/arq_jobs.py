"""arq."""

import asyncio

import work
from arq import create_pool
from arq.connections import RedisSettings


async def run(_, job):
    work.run(job)


class Worker:
    functions = [run]
    # So much later somebody else may run what a worker has taken, in seconds.
    job_timeout = 10
    redis_settings = RedisSettings.from_dsn(work.URL)


def main():
    loop = asyncio.new_event_loop()
    pool = loop.run_until_complete(create_pool(Worker.redis_settings))

    def add(job):
        # If the connection ends between WATCH and the reply to EXEC, arq returns None instead of raising an error.
        if loop.run_until_complete(pool.enqueue_job("run", job)) is None:
            raise ConnectionError("arq has not confirmed the job")

    work.produce(add)
