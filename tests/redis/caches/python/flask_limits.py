"""Flask-Limiter: who had all its answers at one node gets none at the other. usage: flask_limits.py PORT OTHER-PORT"""

from itertools import count

from flask import Flask
from flask_limiter import Limiter
from work import HERE, THERE, becomes, work

ALLOWED = 10


class Site:
    def __init__(self, strategy, node):
        app = Flask(strategy)
        self.visitor = ""
        Limiter(
            lambda: self.visitor,
            app=app,
            default_limits=[f"{ALLOWED} per day"],
            storage_uri=node,
            strategy=strategy,
        )
        app.add_url_rule("/", view_func=lambda: "welcome")
        app.testing = True
        self.browser = app.test_client()

    def visit(self, visitor):
        self.visitor = visitor
        return self.browser.get("/").status_code


sites = [[Site(strategy, node) for node in (HERE, THERE)] for strategy in ("fixed-window", "sliding-window-counter")]
visitors = count()


def step():
    visitor = f"visitor-{next(visitors)}"
    for here, there in sites:
        codes = [here.visit(visitor) for _ in range(ALLOWED + 1)]
        assert codes == [200] * ALLOWED + [429], codes
        becomes(429, lambda there=there: there.visit(visitor))


print(f"{work(step)} visitors had their {ALLOWED} answers")
