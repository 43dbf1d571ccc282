"""aiocache: what one node keeps, the other one has. usage: async_cache.py PORT OTHER-PORT"""

import asyncio
from itertools import count
from urllib.parse import urlparse

from aiocache import RedisCache
from aiocache.serializers import PickleSerializer
from work import HERE, THERE, becomes, work

runner, numbers = asyncio.Runner(), count()
here, there = (
    RedisCache(endpoint="127.0.0.1", port=urlparse(node).port, namespace="aio", serializer=PickleSerializer())
    for node in (HERE, THERE)
)


async def keep(number):
    key, hits = f"key-{number}", f"hits-{number}"
    await here.add(key, {"number": number}, ttl=600)
    try:
        await here.add(key, "another")
    except ValueError:
        assert await here.get(key) == {"number": number}
    else:
        raise AssertionError("a key was added twice")
    assert await here.increment(hits, 3) == 3
    await here.multi_set([("last", number), (f"gone-{number}", 1)])
    assert await here.delete(f"gone-{number}") == 1 and await here.expire(key, 700)


def step():
    number = next(numbers)
    runner.run(keep(number))
    kept = [{"number": number}, number, None]
    becomes(kept, lambda: runner.run(there.multi_get([f"key-{number}", "last", f"gone-{number}"])))
    becomes(b"3", lambda: runner.run(there.raw("get", f"aio:hits-{number}")))


steps = work(step)
runner.run(here.clear(namespace="aio"))
becomes(None, lambda: runner.run(there.get("last")))
print(f"{steps} times two caches agreed")
