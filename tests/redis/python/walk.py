"""redis-py on a node. usage: walk.py PORT PASSWORD"""

import sys

import redis

port, password = int(sys.argv[1]), sys.argv[2]

for protocol in (2, 3):
    store = redis.Redis(port=port, password=password, protocol=protocol, decode_responses=True)
    key = f"py{protocol}"
    assert store.set(key, "value", ex=100) and store.get(key) == "value"
    assert 0 < store.ttl(key) <= 100
    assert store.persist(key) and store.ttl(key) == -1
    assert store.get(f"{key}-nothing") is None

    # A pipeline is a transaction unless told otherwise.
    for transaction in (True, False):
        with store.pipeline(transaction=transaction) as pipeline:
            pipeline.delete(f"{key}-count").incr(f"{key}-count").incrby(f"{key}-count", 41)
            assert pipeline.execute()[1:] == [1, 42]

    names = {f"{key}-scan-{number}" for number in range(100)}
    store.mset({name: "x" for name in names})
    assert set(store.scan_iter(match=f"{key}-scan-*", count=7)) == names
    assert store.delete(*names) == 100

    with store.pubsub() as listener:
        listener.subscribe(f"{key}-news")
        assert listener.get_message(timeout=5)["type"] == "subscribe"
        assert store.publish(f"{key}-news", "hello") == 1
        assert listener.get_message(timeout=5)["data"] == "hello"

    try:
        store.set(key, "mine", nx=True)
        raise SystemExit("SET NX is no lock here")
    except redis.ResponseError as error:
        assert "nodes" in str(error)
    store.close()

try:
    redis.Redis(port=port, password="wrong").ping()
    raise SystemExit("a wrong password was taken")
except redis.AuthenticationError:
    pass
