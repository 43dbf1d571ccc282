"""Channels: messages from one process to another."""

import asyncio

import work
from channels_redis.core import RedisChannelLayer

layer = RedisChannelLayer(hosts=[work.URL])


async def receive():
    while True:
        message = await layer.receive("jobs")
        work.run(message["job"])


def run():
    asyncio.run(receive())


def main():
    loop = asyncio.new_event_loop()
    work.produce(lambda job: loop.run_until_complete(layer.send("jobs", {"type": "job", "job": job})))
