"""fastapi-cache: an answer that one node keeps is not made anew at the other. usage: async_site.py PORT OTHER-PORT"""

import asyncio
from itertools import count

from fastapi import FastAPI
from fastapi_cache import FastAPICache
from fastapi_cache.backends.redis import RedisBackend
from fastapi_cache.decorator import cache
from httpx import ASGITransport, AsyncClient
from redis.asyncio import Redis
from work import HERE, THERE, becomes, work


def name(_, namespace, *, request, **__):
    return f"{namespace}:{request.url.path}"


app, runner = FastAPI(), asyncio.Runner()
made, numbers = count(), count()
here, there = (RedisBackend(Redis.from_url(node)) for node in (HERE, THERE))


@app.get("/{number}")
@cache(expire=600, namespace="pages", key_builder=name)
async def page(number: int):
    return f"{number}, made as the {next(made)}."


def read(backend, number):
    """There is one cache for a process."""
    FastAPICache.reset()
    FastAPICache.init(backend, prefix="fast")

    async def get():
        async with AsyncClient(transport=ASGITransport(app), base_url="http://site") as browser:
            return (await browser.get(f"/{number}")).text

    return runner.run(get())


def is_kept(number):
    return runner.run(there.get(f"fast:pages:/{number}")) is not None


def step():
    number = next(numbers)
    page = read(here, number)
    assert read(here, number) == page
    becomes(True, lambda: is_kept(number))
    # Later the other node may be away, and then the site makes its answer anew.
    assert number or read(there, 0) == page


steps = work(step)
runner.run(here.clear("fast:pages"))
becomes(False, lambda: is_kept(steps - 1))
print(f"{steps} pages were made once")
