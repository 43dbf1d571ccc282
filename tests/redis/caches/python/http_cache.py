"""requests-cache: a page that was fetched by one node is not fetched by the other. usage: http_cache.py PORT OTHER-PORT"""

from itertools import count

from around import start_site
from redis import Redis
from requests_cache import CachedSession, RedisCache
from work import HERE, THERE, becomes, work

numbers, site = count(), start_site()
here, there = (
    CachedSession(backend=RedisCache("pages", connection=Redis.from_url(node)), expire_after=3600)
    for node in (HERE, THERE)
)


def read(session, url):
    page = session.get(url)
    return page.from_cache, page.text


def step():
    url = f"{site}/{next(numbers)}"
    page = here.get(url)
    assert not page.from_cache and here.get(url).from_cache
    becomes(True, lambda: there.cache.contains(url=url))
    becomes((True, page.text), lambda: read(there, url))


steps = work(step)
assert len(here.cache.responses) == steps
here.cache.clear()
becomes(0, lambda: len(there.cache.responses))
print(f"{steps} pages were fetched once")
