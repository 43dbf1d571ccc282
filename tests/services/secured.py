#!/usr/bin/env python3
"""Consul's Go client, Prometheus, Patroni and redis-py work unchanged over TLS, each with a token of its own.

The clients of Consul ask a node, which forwards keys and locks to a cell over TLS. The script installs Prometheus from
conda-forge, because Debian's lacks the discovery by Consul, and the other clients as `programs.py` does.
"""

import json
import os
import sys
from pathlib import Path
from urllib.parse import quote

sys.path.append(str(Path(__file__).resolve().parents[1]))

import programs

from harness import (
    AccessFile,
    Certificate,
    Context,
    Node,
    enter_namespaces,
    expect,
    free_port,
    main,
    request,
    require_programs,
    run,
    use_secure_defaults,
    wait_until,
)

HERE = Path(__file__).resolve().parent
PROMETHEUS = programs.SERVERS / "prometheus=2.34.0"
REDIS_REQUIREMENT = (HERE.parent / "redis/python/requirements.txt").read_text().strip()
REDIS_PY = programs.SERVERS / REDIS_REQUIREMENT
INSTALL_TIMEOUT_S = 900

REDIS_PROGRAM = """
import sys, redis
port, ca, token = sys.argv[1:]
for protocol in (2, 3):
    client = redis.Redis(
        "localhost", int(port), ssl=True, ssl_ca_certs=ca, username="python", password=token, protocol=protocol
    )
    assert client.pipeline().set("py/color", "green").get("py/color").execute() == [True, b"green"]
    assert list(client.scan_iter()) == [b"py/color"]
    news = client.pubsub()
    news.subscribe("py/news")
    assert news.get_message(timeout=60)["type"] == "subscribe"
    client.publish("py/news", "hello")
    assert news.get_message(timeout=60)["data"] == b"hello"
    try:
        client.get("other/color")
        sys.exit("another team's key was read")
    except redis.exceptions.NoPermissionError:
        pass
"""


class Cluster:
    """A cell of one server and a node, which take only TLS and named tokens."""

    def __init__(self, context, **rules):
        self.access, self.certificate = AccessFile(context.program, context.folder), Certificate(context.folder)
        self.tokens = {name: self.access.create(name, *words) for name, words in rules.items()}
        admin = self.access.create("admin", "--write-keys=", "--write-services=", "--metrics")
        flags = [*self.access.flags, *context.key_flags()]
        flags += [*self.certificate.flags("http"), *self.certificate.flags("resp")]
        self.server = context.cell(["a"], flags=flags)["a"]
        node_flags = [*flags, "--ca-file", self.certificate.ca]
        self.node = Node(context.program, context.folder, "node", *node_flags, join=[self.server])
        for each in (self.server, self.node):
            each.tls, each.headers = self.certificate.client_context(), {"X-Consul-Token": admin}
            each.start()
            each.wait_ready()
        wait_until(lambda: self.node.put("/v1/kv/other/color", "red").ok, "the node has found the cell")


def go_client(context: Context) -> None:
    """The Go client uses keys, a transaction, a lock and a service."""
    require_programs("go", need="CLIENTS")
    program = context.folder / "secured"
    run("go", "build", "-C", HERE / "go", "-buildvcs=false", "-o", program, "./secured", timeout=INSTALL_TIMEOUT_S)
    cluster = Cluster(context, go=["--write-keys=go/", "--write-services=go-"])
    variables = {
        "CONSUL_HTTP_ADDR": f"https://{cluster.node.http_address}",
        "CONSUL_CACERT": str(cluster.certificate.ca),
        "CONSUL_HTTP_TOKEN_FILE": str(cluster.access.token_file("go")),
    }
    run(program, env=variables)


def prometheus(context: Context) -> None:
    """Prometheus finds the node and the cell as services, and scrapes both."""
    if not (PROMETHEUS / "bin/prometheus").exists():
        require_programs("micromamba", need="CLIENTS")
        create = ["micromamba", "create", "-y", "-q", "-p", PROMETHEUS, "-c", "conda-forge", PROMETHEUS.name]
        run(*create, timeout=INSTALL_TIMEOUT_S)
    cluster = Cluster(context, prometheus=["--metrics", "--read-services=rumormill"])
    for each in (cluster.server, cluster.node):
        service = {"Name": "rumormill", "ID": each.name, "Address": each.host, "Port": each.http_port}
        expect(cluster.node.put("/v1/agent/service/register", json.dumps(service)).ok, "the service is refused")
    secured = {"scheme": "https", "tls_config": {"ca_file": str(cluster.certificate.ca)}}
    discovery = {"server": cluster.node.http_address, "token": cluster.tokens["prometheus"], **secured}
    job = {"job_name": "rumormill", "scrape_interval": "2s", "consul_sd_configs": [discovery], **secured}
    job["authorization"] = {"credentials_file": str(cluster.access.token_file("prometheus"))}
    config, port = context.folder / "prometheus.yml", free_port()
    config.write_text(json.dumps({"scrape_configs": [job]}))
    flags = [f"--config.file={config}", f"--storage.tsdb.path={context.folder}/tsdb"]
    context.spawn("prometheus", PROMETHEUS / "bin/prometheus", *flags, f"--web.listen-address=127.0.0.1:{port}")

    def has_scraped_both():
        response = request("127.0.0.1", port, "GET", "/api/v1/query?query=" + quote("up == 1"))
        return response.ok and len(response.json()["data"]["result"]) == 2

    wait_until(has_scraped_both, "Prometheus has scraped both", 180)


def patroni(context: Context) -> None:
    """Two members of Patroni elect a primary, register their services, and switch over."""
    programs.install_patroni()
    enter_namespaces(network=True)
    cluster = Cluster(context, patroni=["--write-keys=service/shop/", "--write-services=shop"])
    consul = {"host": cluster.node.http_address, "scheme": "https", "token": cluster.tokens["patroni"]}
    consul |= {"cacert": str(cluster.certificate.ca), "verify": True}

    def start(number):
        config = programs.write_patroni_config(context.folder, number, consul)
        # The members share this script's network.
        wrapper = [*(word for word in programs.NAMESPACES if word != "--net"), *programs.INIT]
        variables = {"HOME": os.fspath(context.folder), "LC_ALL": "C.UTF-8"}
        context.spawn(f"pg{number}", programs.PATRONI_PROGRAM, config, wrapper=wrapper, env=variables)

    def wait_for_role(number, role):
        def has_role():
            found = cluster.node.get(f"/v1/health/service/shop?passing&tag={role}").json()
            return [entry["Service"]["ID"] for entry in found] == [f"shop/pg{number}"]

        wait_until(has_role, f"pg{number} is the {role}", 180)

    start(0)
    wait_for_role(0, "primary")
    start(1)
    wait_for_role(1, "replica")
    switch = json.dumps({"leader": "pg0", "candidate": "pg1"})
    # Patroni answers with 412 until it has seen the replica's state.
    wait_until(lambda: request("127.0.0.1", 8008, "POST", "/switchover", switch, timeout=180).status != 412, "switch")
    wait_for_role(1, "primary")


def redis_py(context: Context) -> None:
    """redis-py uses keys and channels at the node and at the cell."""
    python = REDIS_PY / "bin/python"
    if not (python.exists() and run(python, "-c", "import redis", check=False).ok):
        run(sys.executable, "-m", "venv", REDIS_PY, timeout=INSTALL_TIMEOUT_S)
        run(python, "-m", "pip", "install", "-q", REDIS_REQUIREMENT, timeout=INSTALL_TIMEOUT_S)
    cluster = Cluster(context, python=["--write-keys=py/"])
    for each in (cluster.server, cluster.node):
        run(python, "-c", REDIS_PROGRAM, each.redis_port, cluster.certificate.ca, cluster.tokens["python"])


if __name__ == "__main__":
    use_secure_defaults()
    main(go_client, prometheus, patroni, redis_py)
