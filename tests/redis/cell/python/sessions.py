"""django-redis: no session forgets a visit, and `add` takes a key once. usage: sessions.py PORT..."""

import itertools

import django
from django.conf import settings
from django.http import HttpResponse
from django.test import Client
from django.urls import path
from work import SENTINELS, crew, retry_policy

settings.configure(
    ALLOWED_HOSTS=["*"],
    CACHES={
        "default": {
            "BACKEND": "django_redis.cache.RedisCache",
            "LOCATION": "redis://mymaster/3",
            "OPTIONS": {
                "CLIENT_CLASS": "django_redis.client.SentinelClient",
                "SENTINELS": SENTINELS,
                "CONNECTION_POOL_KWARGS": {"retry": retry_policy()},
            },
        }
    },
    DJANGO_REDIS_CONNECTION_FACTORY="django_redis.pool.SentinelConnectionFactory",
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    ROOT_URLCONF=__name__,
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
)
django.setup()
from django.core.cache import cache  # noqa: E402


def visit(request):
    request.session["visits"] = request.session.get("visits", 0) + 1
    return HttpResponse(request.session["visits"])


urlpatterns = [path("", visit)]


class Visitor:
    def __init__(self):
        self.browser, self.visits, self.taken = Client(), 0, set()
        self.numbers = itertools.count()

    def __call__(self):
        self.visits += 1
        found = int(self.browser.get("/").content)
        assert found == self.visits, f"a session has {found} visits, not {self.visits}"
        number = next(self.numbers)
        if cache.add(f"number-{number}", "taken", timeout=None):
            self.taken.add(number)


visitors = [Visitor() for _ in range(4)]
crew(visitors)
taken = [number for visitor in visitors for number in visitor.taken]
assert len(taken) == len(set(taken)), "a key was added twice"
assert len(cache.keys("number-*")) >= len(taken), "an added key is gone"
cache.clear()
assert not cache.keys("*")
print(f"{sum(visitor.visits for visitor in visitors)} visits in {len(visitors)} sessions, {len(taken)} keys added once")
