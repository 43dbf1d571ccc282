#!/usr/bin/env python3
"""The audit log has each backup, each refusal of a known token, and the client behind a forwarded write."""

import contextlib

from harness import (
    AccessFile,
    Cell,
    Certificate,
    Context,
    Node,
    RedisError,
    expect,
    main,
    use_secure_defaults,
    wait_until,
)


def wait_for_line(process: Node, *parts: str) -> None:
    def has_line() -> bool:
        return any(all(part in line for part in parts) for line in process.log().splitlines())

    wait_until(has_line, f"{process.name} has logged {parts}")


def cell_and_node(context: Context) -> None:
    """Scripts at a leader without a Redis port, forwarded writes, backups and a wrong user name are all logged."""
    access = AccessFile(context.program, context.folder)
    shop = access.create("shop", "--write-keys", "shop/")
    admin = access.create("admin", "--write-keys", "", "--operate", "--metrics")
    flags = [*access.flags, *context.key_flags(), "--audit-log", "-"]
    cell = Cell(context.program, context.folder, flags=flags)
    for server in cell:
        server.headers["X-Consul-Token"] = admin
    leader, follower, _ = cell
    leader.serves_redis = False
    cell.start().transfer_leadership(leader.name, "--token-file", access.token_file("admin"))
    with follower.redis() as redis:
        with contextlib.suppress(RedisError):
            redis.call("AUTH", "admin", shop)
        wait_for_line(follower, "denied", 'token="shop"', "AUTH")
        redis.call("AUTH", shop)
        redis.call("EVAL", "redis.call('set', 'shop/k', 1) redis.pcall('set', 'billing/k', 1)", 0)
    wait_for_line(leader, "allowed", 'token="shop"', "shop/k")
    wait_for_line(leader, "denied", 'token="shop"', "billing/k")
    expect(leader.metrics().value("rumormill_access_refusals_total") >= 1, "the refusal is not counted")

    node = context.node("node", *flags, "--cell", leader.http_address, data_dir=context.folder / "node")
    node.headers = {"X-Consul-Token": admin, "X-Forwarded-For": "192.0.2.7"}
    wait_until(lambda: node.put("/v1/kv/a", "1").ok, "the node forwards")
    wait_for_line(leader, 'forwarded_for="192.0.2.7, 127.0.0.1"', "PUT /v1/kv")

    node.wait_ready()
    expect(node.get("/backup").ok, "the node makes no backup")
    wait_for_line(node, "allowed", 'token="admin"', "GET /backup")
    backup = leader.cli("cell", "backup", context.folder / "backup", "--token-file", access.token_file("admin"))
    expect(backup.ok, "the cell makes no backup:", backup.text)
    wait_for_line(leader, "allowed", 'token="admin"', "GET /v1/redis/data")
    expect(node.get("/v1/kv/?recurse").ok, "the cell does not list its keys")
    wait_for_line(leader, "allowed", 'token="admin"', "GET /v1/kv (recursive)")


def missing_certificate(context: Context) -> None:
    """A request with a valid token but without a client certificate is logged under its token."""
    access, certificate = AccessFile(context.program, context.folder), Certificate(context.folder)
    token = access.create("shop", "--metrics")
    flags = [*access.flags, *context.key_flags(), "--audit-log", "-"]
    flags += [*certificate.flags("http"), "--http-tls-client-ca", certificate.ca]
    node = Node(context.program, context.folder, "node", "--dev", *flags)
    node.tls, node.headers = certificate.client_context(), {"X-Consul-Token": token}
    node.start()
    node.wait_ready()
    for path in ("/members", "/no/such/route"):
        expect(node.get(path).status == 403, f"{path} is served")
    wait_for_line(node, "denied", 'token="shop"', "no client certificate")


def strangers_are_counted(context: Context) -> None:
    """Refusals without a token beyond their budget are counted, and the log reports their number."""
    secrets = {"KV_DEMO_HTTP_TOKEN": "s3cret", "KV_DEMO_RESP_PASSWORD": "s3cret"}
    node = context.node("node", *context.key_flags(), "--audit-log", "-", env=secrets)
    node.headers["X-Consul-Token"] = "s3cret"
    with node.redis() as redis:
        for _ in range(1000):
            with contextlib.suppress(RedisError):
                redis.call("GET", "k" * 1000)
    metrics = node.metrics()
    suppressed = int(metrics.value("rumormill_audit_lines_suppressed_total"))
    node.stop()
    expect(metrics.value("rumormill_access_refusals_total") == 1000 and suppressed > 500, "the metrics are wrong")
    expect(node.log().count('outcome="denied"') + suppressed == 1000, "a refusal is neither logged nor counted")
    wait_for_line(node, 'outcome="suppressed"')


if __name__ == "__main__":
    use_secure_defaults()
    main(cell_and_node, missing_certificate, strangers_are_counted)
