#!/usr/bin/env python3
"""A node serves clients only from a store that has been complete once, so it never denies a key that it has yet to load.

The scenario that interrupts a load has a network of its own, and needs root, `unshare`, `ip` and `tc`.
"""

from harness import Context, Node, RedisError, enter_namespaces, expect, main, require_programs, run, wait_until


def start_seed(context: Context) -> Node:
    """Returns a node that has a data directory and the key `colour`, and is alone."""
    seed = context.node("seed", data_dir=context.folder / "seed")
    # Meeting another node spares the seed the 10 s for which a first node waits.
    visitor = context.node("visitor", join=[seed])
    for node in seed, visitor:
        node.wait_ready()
    visitor.stop()
    expect(seed.put("/kv/colour", "red").ok, "the seed refuses a write")
    return seed


def start_newcomer(context: Context, seed: Node) -> Node:
    return context.node("newcomer", join=[seed], data_dir=context.folder / "newcomer")


def count_keys(node: Node) -> float:
    return node.metrics().value("rumormill_kv_keys")


def expect_refusal(node: Node, method: str, path: str) -> None:
    response = node.request(method, path)
    expect(response.status == 503, f"{method} {path} is not refused:", response)


def seed_is_down(context: Context) -> None:
    """A new node refuses reads, writes and backups while its seed is down, and serves as soon as the seed is back."""
    seed, backup = start_seed(context), context.folder / "backup.redb"
    expect(seed.cli("backup", backup).ok, "the seed makes no backup")
    good_backup = backup.read_bytes()
    seed.kill()
    newcomer = start_newcomer(context, seed)
    command = context.spawn("backup", context.program, "backup", backup, "--http", newcomer.http_address)
    for path in "/kv/colour", "/kv/colour?wait_ms=1000", "/kv", "/v1/catalog/services":
        expect_refusal(newcomer, "GET", path)
    expect_refusal(newcomer, "PUT", "/kv/colour")
    expect(command.wait() != 0, "the command reports a backup:", command.log())
    expect(backup.read_bytes() == good_backup, "the good backup has been replaced")
    # By now, the 10 s have passed after which a node without seeds would serve.
    with newcomer.redis() as client:
        replies = client.pipeline([("GET", "colour"), ("SET", "colour", "blue")])
    is_refused = all(isinstance(reply, RedisError) and str(reply).startswith("LOADING") for reply in replies)
    expect(is_refused, "a Redis client is served:", replies)

    seed.start()
    wait_until(lambda: newcomer.get("/kv/colour").status != 503, "the newcomer serves")
    expect(newcomer.get("/kv/colour").body == b"red", "the key is lost, or a refused write has replaced it")
    expect(newcomer.put("/kv/shade", "dark").ok, "the newcomer refuses a write")
    expect(newcomer.cli("backup", backup).ok, "the newcomer makes no backup")


def killed_during_first_load(context: Context) -> None:
    """A node that was killed with a part of the keys on its disk still refuses clients after its restart."""
    require_programs("tc")
    enter_namespaces(network=True)
    seed, keys = start_seed(context), 1_000
    with seed.redis() as client:
        for first in range(1, keys, 100):
            numbers = range(first, min(first + 100, keys))
            replies = client.pipeline([("SET", number, bytes(20_000)) for number in numbers])
            expect(set(replies) == {"OK"}, "the seed refuses a write:", replies)
    # At this rate the load takes 10 s, so the test can interrupt it even on a busy machine.
    run("tc", "qdisc", "add", "dev", "lo", "root", "tbf", "rate", "16mbit", "burst", "256k", "latency", "100ms")
    newcomer = start_newcomer(context, seed)
    wait_until(lambda: count_keys(newcomer) > 0, "the newcomer has its first keys")
    seed.kill()
    run("tc", "qdisc", "delete", "dev", "lo", "root")
    # The node holds this request for 3 s, during which the loaded keys reach its disk.
    expect_refusal(newcomer, "GET", "/kv/colour")
    newcomer.kill()

    newcomer.start()
    newcomer.wait_listening()
    expect(0 < count_keys(newcomer) < keys, "the disk does not hold a part of the keys:", count_keys(newcomer))
    expect_refusal(newcomer, "GET", "/kv/colour")
    expect_refusal(newcomer, "PUT", "/kv/colour")
    seed.start()
    wait_until(lambda: newcomer.get("/kv/colour").status != 503, "the newcomer serves", timeout=60)
    expect(count_keys(newcomer) == keys, "the newcomer serves with only this many keys:", count_keys(newcomer))


def complete_store_needs_no_seed(context: Context) -> None:
    """A node whose store has been complete serves after a crash, although its seed is down."""
    seed = start_seed(context)
    newcomer = start_newcomer(context, seed)
    newcomer.wait_ready()
    expect(newcomer.put("/kv/shade", "dark").ok, "the newcomer refuses a write")
    newcomer.kill()
    seed.kill()
    newcomer.start()
    newcomer.wait_listening()
    for key, value in ("colour", b"red"), ("shade", b"dark"):
        response = newcomer.get(f"/kv/{key}")
        expect(response.body == value, f"{key} is not served:", response)
    expect(newcomer.put("/kv/later", "x").ok, "the restarted node refuses a write")


if __name__ == "__main__":
    main(seed_is_down, killed_during_first_load, complete_store_needs_no_seed)
