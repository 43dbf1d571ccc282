"""APScheduler: each job that was taken runs once. usage: scheduler.py PORT..."""

import random
import time
from collections import Counter
from datetime import datetime, timedelta

from apscheduler.schedulers.background import BackgroundScheduler
from redis.exceptions import RedisError
from work import HOST, PORTS, crew, retry_policy

ran, taken, unsure = Counter(), set(), set()


def job(number):
    ran[number] += 1


def add():
    number = len(taken) + len(unsure)
    when = datetime.now() + timedelta(seconds=random.uniform(0, 5))
    try:
        scheduler.add_job(job, "date", run_date=when, args=[number], id=str(number), misfire_grace_time=None)
        taken.add(number)
    except RedisError:
        unsure.add(number)
    time.sleep(0.05)


scheduler = BackgroundScheduler()
scheduler.add_jobstore("redis", host=HOST, port=PORTS[0], db=1, retry=retry_policy())
scheduler.start()
crew([add])
until = time.monotonic() + 30
while taken - set(ran) and time.monotonic() < until:
    time.sleep(0.1)
scheduler.shutdown()
assert not taken - set(ran), f"{len(taken - set(ran))} jobs never ran"
assert max(ran.values()) == 1, f"{sum(1 for times in ran.values() if times > 1)} jobs ran twice"
print(f"{len(ran)} jobs ran once, {len(unsure)} were not taken")
