"""Flask-Limiter: each visitor gets as many answers as it may, and no more. usage: limits_of_flask.py PORT..."""

from itertools import count

from flask import Flask
from flask_limiter import Limiter
from redis.backoff import NoBackoff
from redis.exceptions import RedisError
from redis.retry import Retry
from work import SENTINELS, crew

ALLOWED = 20


class Site:
    def __init__(self, strategy):
        self.visitors, self.visitor, self.unsure = count(), 0, 0
        app = Flask(strategy)
        # Each attempt counts, so it is made once.
        once = {"retry": Retry(NoBackoff(), 0)}
        servers = ",".join(f"{host}:{port}" for host, port in SENTINELS)
        Limiter(
            lambda: f"{strategy}-{self.visitor}",
            app=app,
            default_limits=[f"{ALLOWED} per day"],
            storage_options={"db": 4, **once},
            storage_uri=f"redis+sentinel://{servers}/mymaster",
            strategy=strategy,
        )
        app.add_url_rule("/", view_func=lambda: "welcome")
        app.testing = True
        self.browser = app.test_client()

    def __call__(self):
        """Another visitor comes until it is refused."""
        self.visitor = next(self.visitors)
        answered = unsure = 0
        while True:
            try:
                code = self.browser.get("/").status_code
            except RedisError:
                unsure += 1
                continue
            if code == 429:
                break
            assert code == 200, f"code {code}"
            answered += 1
        self.unsure += unsure
        assert ALLOWED - unsure <= answered <= ALLOWED, f"{answered} of {ALLOWED} answers, {unsure} more unsure"


sites = [Site(strategy) for strategy in ("fixed-window", "moving-window", "sliding-window-counter")]
crew(sites)
visitors = sum(site.visitor + 1 for site in sites)
print(f"{visitors} visitors had their {ALLOWED} answers, {sum(site.unsure for site in sites)} requests had an error")
