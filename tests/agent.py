#!/usr/bin/env python3
"""A node acts as the agent of Consul's clients: for their sessions, their watches and their tokens.

With RUMORMILL_WHOLE=1, Consul's Go client also holds locks through 36 restarts of servers.
"""

import base64
import itertools
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import (
    AccessFile,
    Cell,
    Certificate,
    Context,
    HttpConnection,
    Node,
    expect,
    main,
    require_programs,
    run,
    wait_until,
)

READS = 1000
WATCHES = 40
IS_WHOLE = os.environ.get("RUMORMILL_WHOLE", "0") != "0"


def lock_survives_servers_but_not_its_node(context: Context) -> None:
    """A lock and its watch outlast two rolling restarts of the servers. The lock is released when its node dies."""
    cell = context.cell().start()
    node = context.node("node", join=list(cell))
    session = wait_until(lambda: (it := node.put("/v1/session/create")).ok and it.json()["ID"], "a session is created")
    expect(node.put(f"/v1/kv/job?acquire={session}", "1").json(), "the lock is refused")
    expect(node.get(f"/v1/session/info/{session}").json()[0]["Node"] == "node", "the session belongs to a server")
    index = node.get("/v1/kv/job").json()[0]["ModifyIndex"]
    with ThreadPoolExecutor() as pool:
        watch = pool.submit(node.get, f"/v1/kv/job?consistent&index={index}", timeout=120)
        # The watch must be older than the 10 s for which a node retries any request.
        time.sleep(11)
        for server in [*cell, *reversed(list(cell))]:
            server.restart()
            server.wait_ready()
            wait_until(lambda server=server: server.get("/v1/operator/autopilot/health").ok, "the cell is healthy")
        expect(not watch.done(), "the watch has ended early")
        cell.put("job", "2")
        expect(watch.result().json()[0]["Session"] == session, "the lock is lost")
    node.kill()
    wait_until(lambda: not cell.leader().get("/v1/kv/job").json()[0].get("Session"), "the lock is released")


def go_client_holds_locks(context: Context) -> None:
    """Consul's Go client keeps its locks while the servers restart in every order, and loses them with its machine."""
    require_programs("go", need="CLIENTS")
    program = context.folder / "holder"
    module = Path(__file__).resolve().parent / "services/go"
    run("go", "build", "-C", module, "-buildvcs=false", "-o", program, "./holder", timeout=900)
    cell = context.cell().start()
    node = context.node("node", join=list(cell))
    wait_until(lambda: node.put("/v1/kv/other", "1").ok, "the node forwards")
    holder = context.spawn("holder", program, env={"CONSUL_HTTP_ADDR": node.http_address})
    wait_until(lambda: "holding both locks" in holder.log(), "the client has its locks")

    def sessions() -> list[str | None]:
        return [cell.leader().get(f"/v1/kv/{key}").json()[0].get("Session") for key in ("leased", "bound")]

    held = sessions()
    expect(all(held), "the cell does not show the locks:", held)
    # The watches must be older than the 10 s for which a node retries any request.
    time.sleep(11)
    for end in (Node.stop, Node.kill):
        for order in itertools.permutations(cell):
            for server in order:
                end(server)
                # The server stays away long enough for an election.
                cell.put("other", "1")
                server.start()
                server.wait_ready()
                wait_until(lambda server=server: server.get("/v1/operator/autopilot/health").ok, "the cell is healthy")
            names = [server.name for server in order]
            expect(holder.is_running and sessions() == held, f"a lock is lost after {end.__name__} of {names}")
    holder.kill()
    node.kill()
    died = time.monotonic()
    wait_until(lambda: not any(sessions()), "both locks are released", 120)
    print(f"both locks were released {time.monotonic() - died:.0f} s after their machine had died")


def first_session_belongs_to_node(context: Context) -> None:
    """A node with `--cell` owns even a session that is created right after the node's start."""
    server = context.cell(["a"]).start()["a"]
    # With another node in the cluster, the catalog takes a moment to load.
    context.node("neighbour", join=[server]).wait_ready()
    node = context.node("node", "--cell", server.http_address, join=[server])
    session = wait_until(lambda: (it := node.put("/v1/session/create")).ok and it.json()["ID"], "a session is created")
    expect(node.get(f"/v1/session/info/{session}").json()[0]["Node"] == "node", "the session belongs to a server")


def simultaneous_watches_survive(context: Context) -> None:
    """Many watches whose timers expire together all outlast a moment in which no server answers."""
    cell = context.cell(["a"]).start()
    node = context.node("node", join=list(cell))
    wait_until(lambda: node.put("/v1/kv/job", "1").ok, "the node forwards")
    index = node.get("/v1/kv/job").json()[0]["ModifyIndex"]
    with ThreadPoolExecutor(WATCHES) as pool:
        watches = [pool.submit(node.get, f"/v1/kv/job?index={index}", timeout=60) for _ in range(WATCHES)]
        time.sleep(1)
        # A pause of the node aligns the timers of all watches.
        node.send_signal(signal.SIGSTOP)
        time.sleep(1.6)
        node.send_signal(signal.SIGCONT)
        time.sleep(9)
        cell["a"].kill()
        cell["a"].start()
        cell.put("job", "2")
        failed = [response for watch in watches if not (response := watch.result()).ok]
    expect(not failed, f"{len(failed)} watches have failed:", failed[:1])


def tokens_as_in_consul(context: Context) -> None:
    """`?token=` works and is not logged, an empty header hides nothing, and an unknown token gets 403."""
    access = AccessFile(context.program, context.folder)
    token = access.create("shop", "--write-keys", "shop/")
    flags = [*access.flags, "--audit-log", "-", "--log", "trace"]
    server = Cell(context.program, context.folder, ["server"], flags=flags)["server"]
    server.start()
    node = context.node("node", *flags, join=[server])
    for process in (server, node):
        wait_until(lambda process=process: process.put(f"/v1/kv/shop/a?token={token}", "1").ok, "?token= works")
        headers = {"X-Consul-Token": "", "Authorization": f"Bearer {token}"}
        expect(process.request("GET", "/v1/kv/shop/a", headers=headers).ok, "an empty header hides the token")
        expect(process.get("/v1/agent/self?token=unknown").status == 403, "an unknown token gets another status")
    browser = {"Authorization": "Basic " + base64.b64encode(b"me:unknown").decode()}
    for path, headers in ("/v1/agent/self", browser), ("/members", {"X-Consul-Token": "unknown"}):
        expect(node.request("GET", path, headers=headers).status == 401, f"{path} has no challenge")
    expect(token not in node.log() + server.log(), "a log has the token")


def read_rate(process: Node) -> float:
    connection = HttpConnection(process.host, process.http_port, tls=process.tls)
    start = time.monotonic()
    for _ in range(READS):
        expect(connection.request("GET", "/v1/kv/a").ok, "a read has failed")
    return READS / (time.monotonic() - start)


def connections_are_reused(context: Context) -> None:
    """Reads through a node, with TLS on both hops, need only a few connections to the server."""
    certificate = Certificate(context.folder)
    server = Cell(context.program, context.folder, ["server"], flags=certificate.flags("http"))["server"]
    flags = [*certificate.flags("http"), "--ca-file", certificate.ca]
    node = Node(context.program, context.folder, "node", *flags, join=[server])
    for process in (server, node):
        process.tls = certificate.client_context()
        process.start()
    wait_until(lambda: node.put("/v1/kv/a", "1").ok, "the node forwards")
    direct, forwarded = read_rate(server), read_rate(node)
    print(f"{direct:.0f} reads a second at the server, {forwarded:.0f} through the node")
    sockets = Path("/proc/net/tcp").read_text().count(f":{server.http_port:04X} ")
    expect(sockets < READS / 10, "the reads have left this many sockets:", sockets)


if __name__ == "__main__":
    main(
        lock_survives_servers_but_not_its_node,
        *([go_client_holds_locks] if IS_WHOLE else []),
        first_session_belongs_to_node,
        simultaneous_watches_survive,
        tokens_as_in_consul,
        connections_are_reused,
    )
