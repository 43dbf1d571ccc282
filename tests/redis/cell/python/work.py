"""What the programs here have in common: where the cell is, and how long they work."""

import sys
import threading

from around import end_of_input
from redis.backoff import ConstantBackoff
from redis.retry import Retry

HOST = "127.0.0.1"
PORTS = [int(port) for port in sys.argv[1:]]
SENTINELS = [(HOST, port) for port in PORTS]


def retry_policy():
    """For 10 s, which a new leader never needs."""
    return Retry(ConstantBackoff(0.1), 100)


def crew(workers):
    """Runs functions once, and then again and again until the standard input ends. What one raises ends all."""
    for worker in workers:
        worker()
    print("at work")
    over, raised = end_of_input(), []

    def work(worker):
        try:
            while not over.is_set():
                worker()
        except BaseException as error:
            raised.append(error)
            over.set()

    threads = [threading.Thread(target=work, args=(worker,)) for worker in workers]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if raised:
        raise raised[0]
