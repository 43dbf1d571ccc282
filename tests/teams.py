#!/usr/bin/env python3
"""A team with a named token cannot act as another team, or as a local client."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

from harness import (
    AccessFile,
    Cell,
    Certificate,
    Context,
    Node,
    Response,
    expect,
    free_port,
    main,
    use_secure_defaults,
    wait_until,
)

PASSWORD = "s3cret"


def start_node(context: Context) -> tuple[Node, AccessFile]:
    """Starts a node with an access file. Its requests carry the token of the team shop."""
    access = AccessFile(context.program, context.folder)
    token = access.create("shop", "--write-services", "shop-")
    access.create("strict", "--write-services", "shop-", "--no-network-checks")
    access.create("admin", "--write-services", "")
    node = context.node("node", *access.flags, *context.key_flags(), data_dir=context.folder / "node")
    node.headers["X-Consul-Token"] = token
    node.wait_ready()
    return node, access


def use_token(node: Node, access: AccessFile, name: str) -> None:
    node.headers["X-Consul-Token"] = access.token_file(name).read_text().strip()


def register(node: Node, *checks: dict[str, object]) -> Response:
    service = {"Name": "shop-web", "Checks": [{"Interval": "100ms", **check} for check in checks]}
    return node.put("/v1/agent/service/register", json.dumps(service))


def outputs(node: Node) -> list[str]:
    checks = node.get("/v1/agent/checks").json()
    return [checks[name]["Output"] for name in sorted(checks)]


def checks_are_not_local(context: Context) -> None:
    """An open node and an open cell on loopback refuse a team's check, except at their probes."""
    node, access = start_node(context)
    neighbour = context.node("neighbour")
    server = context.cell(["server"]).start()["server"]
    urls = [f"http://{neighbour.http_address}/kv", f"http://{server.http_address}/v1/kv/?keys"]
    urls += [f"http://{it.http_address}/healthz" for it in (neighbour, server)]
    expect(register(node, *({"HTTP": url} for url in urls)).ok, "the checks are refused")
    for is_restarted in (False, True):
        if is_restarted:
            node.restart()
            node.wait_ready()
        wait_until(lambda: all(outputs(node)), "all checks have run")
        refusals = ["does not count as a local client" in output for output in outputs(node)]
        expect(refusals == [True, True, False, False], "the checks got", outputs(node))

    use_token(node, access, "strict")
    for check in ({"HTTP": urls[0]}, {"TCP": neighbour.http_address}):
        expect("network_checks" in register(node, check).text, "the rule lets this check pass:", check)
        separate = json.dumps({"Name": "extra", "ServiceID": "shop-web", **check})
        expect(node.put("/v1/agent/check/register", separate).status == 403, "a separate check passes:", check)
    expect(register(node, {"TTL": "1m"}).ok, "the rule refuses a TTL check")


def revoked_checks_stop(context: Context) -> None:
    """The check of a revoked token sends nothing more, until a token of the same name exists again."""
    requests = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            requests.append(self.path)
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    service = HTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=service.serve_forever, daemon=True).start()
    node, access = start_node(context)
    register(node, {"HTTP": f"http://127.0.0.1:{service.server_port}/"})
    use_token(node, access, "admin")
    wait_until(lambda: "200 OK" in outputs(node)[0], "the check passes")
    access.revoke("shop")
    wait_until(lambda: "revoked" in outputs(node)[0], "the check stops")
    requests.clear()
    node.restart()
    node.wait_ready()
    wait_until(lambda: "revoked" in outputs(node)[0], "the check is still stopped after a restart")
    expect(not requests, "a stopped check has sent requests")
    access.create("shop", "--write-services", "shop-")
    wait_until(lambda: "200 OK" in outputs(node)[0], "the check runs again")


def datacentres_need_certificates(context: Context) -> None:
    """A cell that requires client certificates serves `?dc` only for a cell that requires them too."""
    certificate = Certificate(context.folder)
    strict = [*certificate.flags("http"), "--http-tls-client-ca", certificate.ca]
    tls = certificate.client_context()
    tls.load_cert_chain(certificate.cert, certificate.key)
    addresses = {name: f"127.0.0.1:{free_port()}" for name in ("east", "west", "open")}
    servers = {}
    for name, address in addresses.items():
        flags = ["--datacenter", name, "--wan-bind", address, "--wan-join", ",".join(addresses.values())]
        server = Cell(context.program, context.folder, [name], flags=flags + strict * (name != "open"))[name]
        server.tls = None if name == "open" else tls
        server.start()
        servers[name] = server
    for source, target in ("west", "east"), ("east", "open"):
        path = f"/v1/kv/a?dc={target}"
        wait_until(lambda source=source, path=path: servers[source].put(path, "x").ok, f"{source} reaches {target}")
    wait_until(lambda: "client certificate" in servers["open"].put("/v1/kv/a?dc=east", "x").text, "east refuses")


def errors_hide_passwords(context: Context) -> None:
    """No error of a command, a file or a request repeats the password in a URL."""
    url = f"http://ada:{PASSWORD}@127.0.0.1:1"
    config = context.folder / "node.toml"
    config.write_text(f'[defaults]\ncell = "{url}"\n')
    services = context.folder / "services"
    services.mkdir()
    (services / "web.json").write_text(json.dumps({"service": {"name": "web", "address": url}}))
    check_node = ["node", "--in-memory", "--check"]
    commands: list[list[object]] = [[*check_node, flag, url] for flag in ("--cell", "--join", "--http", "--bind")]
    commands += [[*check_node, "--config", config], [*check_node, "--services", services]]
    commands += [["members", "--http", url], ["members", url], ["cell", "status", "--http", url]]
    commands += [["lock", "--http", url, "a", "--", "true"], ["chat", "--group", "a", "--cell", url]]
    commands += [["import", source, url] for source in (url, url.replace("http", "redis"))]
    for command in commands:
        output = context.cli(*command)
        expect(not output.ok and PASSWORD not in output.text, f"{command} prints", output.text)
    node = context.node("node")
    for check in ({"TCP": url}, {"TCP": url.removeprefix("http://")}, {"HTTP": url.replace("http", "ftp")}):
        response = register(node, check)
        expect(response.status == 400 and PASSWORD not in response.text, f"{check} gets", response)


if __name__ == "__main__":
    use_secure_defaults()
    main(checks_are_not_local, revoked_checks_stop, datacentres_need_certificates, errors_hide_passwords)
