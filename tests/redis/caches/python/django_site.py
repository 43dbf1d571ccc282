"""Django's own cache and django-redis, with sessions in them: what one node keeps, the other one has.

usage: django_site.py PORT OTHER-PORT
"""

from itertools import count

import django
from django.conf import settings
from work import HERE, THERE, becomes, work

BACKENDS = {"django": "django.core.cache.backends.redis.RedisCache", "django-redis": "django_redis.cache.RedisCache"}
settings.configure(
    CACHES={
        f"{name}-{place}": {"BACKEND": backend, "LOCATION": node, "KEY_PREFIX": name}
        for name, backend in BACKENDS.items()
        for place, node in (("here", HERE), ("there", THERE))
    }
    | {"default": {"BACKEND": BACKENDS["django-redis"], "LOCATION": HERE}},
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
)
django.setup()
from django.contrib.sessions.backends.cache import SessionStore  # noqa: E402
from django.core.cache import caches  # noqa: E402

numbers = count()
visits = SessionStore()


def step():
    number = next(numbers)
    visits["visits"] = number
    visits.save()
    assert SessionStore(visits.session_key)["visits"] == number
    for name in BACKENDS:
        here, there = caches[f"{name}-here"], caches[f"{name}-there"]
        key, hits = f"key-{number}", f"hits-{number}"
        assert here.add(key, {"number": number}, timeout=600)
        assert not here.add(key, "another", timeout=600)
        here.set_many({hits: 1, "last": number})
        assert here.incr(hits, 2) == 3
        assert here.get_or_set(key, "another") == {"number": number}
        becomes({"number": number}, lambda there=there: there.get(key))
        becomes(3, lambda there=there: there.get(hits))
        assert here.touch(key, 700) and here.delete(key)
        becomes(None, lambda there=there: there.get(key))


steps = work(step)
for name in BACKENDS:
    caches[f"{name}-here"].clear()
    becomes(None, lambda name=name: caches[f"{name}-there"].get("last"))
print(f"{steps} times two caches agreed")
