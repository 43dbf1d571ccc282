"""Flask-Caching: an answer that one node keeps is not made anew at the other. usage: flask_site.py PORT OTHER-PORT"""

from itertools import count

from flask import Flask
from flask_caching import Cache
from work import HERE, THERE, becomes, work

made, numbers = count(), count()


def site(node):
    app = Flask("site")
    cache = Cache(app, config={"CACHE_TYPE": "RedisCache", "CACHE_REDIS_URL": node, "CACHE_KEY_PREFIX": "flask"})

    @app.get("/<number>")
    @cache.cached(timeout=600)
    def page(number):
        return f"{number}, made as the {next(made)}."

    return app.test_client(), cache


(browser, cache), (other_browser, other_cache) = site(HERE), site(THERE)


def step():
    number = next(numbers)
    page = browser.get(f"/{number}").text
    assert browser.get(f"/{number}").text == page
    assert cache.add(f"key-{number}", number) and not cache.add(f"key-{number}", 0)
    assert cache.set_many({f"a-{number}": 1, f"b-{number}": 2})
    becomes([number, 1, 2], lambda: other_cache.get_many(f"key-{number}", f"a-{number}", f"b-{number}"))
    # Later the other node may be away, and then the site makes its answer anew.
    assert number or other_browser.get("/0").text == page
    cache.delete_many(f"a-{number}", f"b-{number}")
    becomes(None, lambda: other_cache.get(f"b-{number}"))


steps = work(step)
cache.clear()
becomes(None, lambda: other_cache.get("key-0"))
print(f"{steps} pages were made once")
