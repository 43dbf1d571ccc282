"""requests-cache: a page that was kept is not fetched again. usage: http_cache.py PORT..."""

import random

from around import start_site
from redis import Redis
from redis.exceptions import RedisError
from requests_cache import CachedSession, RedisCache
from work import HOST, PORTS, crew, retry_policy


def look():
    global unsure, again
    number = random.choice((len(kept), random.randrange(len(kept) + 1)))
    url = f"{site}/{number}"
    try:
        answer = session.get(url)
    except RedisError:
        unsure += 1
        return
    if number < len(kept):
        again += 1
        assert answer.from_cache and answer.text == kept[number], f"page {number} is lost"
    else:
        kept.append(answer.text)


kept, again, unsure = [], 0, 0
site = start_site()
connection = Redis(HOST, PORTS[0], db=2, retry=retry_policy())
session = CachedSession(backend=RedisCache(connection=connection), expire_after=3600)
crew([look])
assert len(session.cache.responses) == len(kept), f"{len(session.cache.responses)} pages, not {len(kept)}"
session.cache.clear()
assert not session.cache.responses
print(f"{len(kept)} pages were kept, and read {again} times, {unsure} times without an answer")
