#!/usr/bin/env python3
"""A sick server does not harm its cell, and shows in `/readyz`, autopilot, `cell status`, the metrics and the log."""

import argparse
import json
import os
import re
import threading
import time
from collections.abc import Callable

from harness import Cell, Context, Node, Process, Server, expect, main, wait_until
from sick_disk import SickDisk, cell_in_memory

STATES = {"healthy", "disk-full", "disk-stalled", "restoring", "no-leader", "catching-up"}
# How the log and `cell status` describe a state.
LOG_WORDS = {"disk-full": "disk is full", "disk-stalled": "disk has not finished a write"}
STATUS_WORDS = {"disk-full": "is full", "disk-stalled": "hangs"}
LOCK_TTL_S = 10
# Gossip needs longest to declare a death when only one member is left, because nobody can confirm its suspicion.
DEATH_TIMEOUT_S = 120


def repeat(context: Context, action: Callable[[], object], pause_s: float) -> None:
    """Repeats `action` in a thread until the scenario ends."""
    done = threading.Event()

    def loop() -> None:
        while not done.wait(pause_s):
            action()

    threading.Thread(target=loop, daemon=True).start()
    context.defer(done.set)


def metric(server: Server, name: str, /, **labels: str) -> float:
    return server.metrics().value(f"rumormill_cell_{name}", **labels)


def wait_for_metrics(server: Server, **values: float) -> None:
    def read() -> dict[str, float]:
        metrics = server.metrics()
        return {name: metrics.value(f"rumormill_cell_{name}") for name in values}

    wait_until(lambda: read() == values, lambda: f"{server.name} reports {values}, not {read()}", DEATH_TIMEOUT_S)


def own_state(server: Server) -> str:
    """Returns the one state for which the server's metric is 1."""
    values = {sample.labels["state"]: sample.value for sample in server.metrics().select("rumormill_cell_health")}
    expect(values.keys() == STATES and sorted(values.values()) == [0] * 5 + [1], "not exactly one state:", values)
    return max(values, key=lambda state: values[state])


def seen_states(observer: Server) -> dict[str, str]:
    servers = observer.get("/v1/operator/raft/configuration?stale").json()["Servers"]
    return {entry["Node"]: entry["Health"] for entry in servers}


def wait_until_healthy(cell: Cell) -> None:
    for server in cell:
        wait_for_metrics(server, voters=3, healthy_voters=3, failure_tolerance=1)
        server.wait_ready()
    wait_until(lambda: cell["a"].cli("cell", "status").ok, "`cell status` exits with 0")


def wait_until_autopilot_blames(observer: Server, sick: Server) -> None:
    """Waits until only `sick` is unhealthy. Gossip may report late that another server was leaderless in an election."""
    path = "/v1/operator/autopilot/health"

    def is_blamed() -> bool:
        response = observer.get(path)
        if response.status != 429:
            expect(not response.ok, "autopilot calls the cell healthy:", response)
            return False
        autopilot = json.loads(response.body)
        unhealthy = [entry["Name"] for entry in autopilot["Servers"] if not entry["Healthy"]]
        return (autopilot["Healthy"], autopilot["FailureTolerance"], unhealthy) == (False, 0, [sick.name])

    wait_until(is_blamed, lambda: f"autopilot blames only {sick.name}: {observer.get(path)}")


def expect_sickness_is_visible(cell: Cell, sick: Server, state: str) -> None:
    """Expects that everything an operator can look at reports `state` for one server of three."""
    wait_until(lambda: own_state(sick) == state, lambda: f"{sick.name} is {state}, not {own_state(sick)}")
    readiness = sick.get("/readyz")
    expect(readiness.status == 503 and "disk" in readiness.text, "/readyz does not give the reason:", readiness)
    expect(sick.get("/healthz").ok, "a supervisor would restart the server, which does not help its disk")
    wait_until(lambda: LOG_WORDS[state] in sick.log(), f"the log of {sick.name} reports its disk")

    expected = {server.name: state if server is sick else "healthy" for server in cell}
    observers = [server for server in cell if server is not sick]
    wait_until(
        lambda: all(seen_states(observer) == expected for observer in observers),
        lambda: f"the others see {expected}, not {[seen_states(observer) for observer in observers]}",
    )
    for observer in observers:
        wait_for_metrics(observer, has_leader=1, voters=3, healthy_voters=2, failure_tolerance=0)
        expect(metric(observer, "server_healthy", server=sick.name) == 0, f"{sick.name} counts as healthy")
        wait_until_autopilot_blames(observer, sick)
    for server in observers[0], sick:
        status = server.cli("cell", "status")
        is_named = f"the disk of {sick.name} {STATUS_WORDS[state]}" in status.stdout
        expect(is_named and not status.ok, f"`cell status` at {server.name} does not report the sick server:", status)


def start_node(context: Context, cell: Cell, name: str = "node") -> Node:
    node = context.node(name, join=list(cell))
    wait_until(lambda: node.put("/v1/kv/through-node", "x").ok, f"{name} finds the cell")
    return node


def lock_holder(server: Server, key: str) -> str | None:
    response = server.get(f"/v1/kv/{key}")
    return response.json()[0].get("Session") if response.ok else None


def leader_disk_hangs(context: Context) -> None:
    """The leader's disk hangs under load. Another server takes over, and clients that keep renewing keep their locks."""
    cell = cell_in_memory(context)
    sick, follower = cell["a"], cell["b"]
    disk = SickDisk(context, sick)
    cell.start().transfer_leadership("a")
    node = start_node(context, cell)

    def hold_lock(key: str, entrance: Node) -> None:
        session = cell.create_session("b", TTL=f"{LOCK_TTL_S}s")
        expect(entrance.put(f"/v1/kv/{key}?acquire={session}").json(), "the lock is not granted")
        repeat(context, lambda: entrance.put(f"/v1/session/renew/{session}", timeout=2), pause_s=1)

    entrances = {"http/at-follower": follower, "http/through-node": node}
    for key, entrance in entrances.items():
        hold_lock(key, entrance)
    commands: dict[str, Process] = {}
    for key, servers in {"sick-server-first": list(cell), "at-follower": [follower]}.items():
        addresses = ",".join(server.http_address for server in servers)
        words = ["lock", "--http", addresses, "--ttl", f"{LOCK_TTL_S}s", f"lock/{key}", "--", "sleep", "600"]
        commands[f"lock/{key}"] = context.spawn(key, context.program, *words)
    keys = [*entrances, *commands]
    wait_until(lambda: all(lock_holder(follower, key) for key in keys), "all locks are held")
    holders = {key: lock_holder(follower, key) for key in keys}
    for server in cell:
        repeat(context, lambda server=server: server.put(f"/v1/kv/load/{server.name}", "x" * 1000, 2), pause_s=0.01)

    def has_other_leader() -> bool:
        servers = follower.get("/v1/operator/raft/configuration?stale").json()["Servers"]
        return any(entry["Leader"] and entry["Node"] != sick.name for entry in servers)

    cell.transfer_leadership(sick.name)
    began = time.monotonic()
    with disk.stalled():
        wait_until(has_other_leader, "another server leads")
        handover_s = time.monotonic() - began
        wait_until(lambda: follower.put("/v1/kv/after", "x", timeout=1).ok, "the cell takes writes")
        print(f"another server led after {handover_s:.1f} s, and wrote after {time.monotonic() - began:.1f} s")
        expect(handover_s <= context.args.handover_within, "the handover took too long")
        expect_sickness_is_visible(cell, sick, "disk-stalled")
        # A session expires up to a quarter late, and the new leader starts its TTL anew.
        time.sleep(max(0, began + handover_s + 1.25 * LOCK_TTL_S + 1 - time.monotonic()))
        now_held = {key: lock_holder(follower, key) for key in keys}
        expect(now_held == holders, "locks are lost:", holders, now_held)
        ended = [key for key, command in commands.items() if not command.is_running]
        expect(not ended, "`kv-demo lock` gave up these locks:", ended)

    wait_until_healthy(cell)
    expect({key: lock_holder(sick, key) for key in keys} == holders, "locks are lost when the disk comes back")
    for command in commands.values():
        command.stop()


def write_until_full(writer: Server, sick: Server) -> None:
    def is_unready() -> bool:
        writer.put("/v1/kv/large", os.urandom(400_000), timeout=2)
        return not sick.is_ready() and own_state(sick) == "disk-full"

    wait_until(is_unready, f"{sick.name} is not ready, because its disk is full")


def follower_disk_hangs(context: Context) -> None:
    """A follower's disk hangs. The leader's first answer after the next write already says that no server may fail."""
    cell = cell_in_memory(context)
    disk = SickDisk(context, cell["a"])
    leader = cell.start().transfer_leadership("b")
    wait_until_healthy(cell)
    with disk.stalled():
        expect(leader.put("/v1/kv/key", "x").ok, "the write fails")
        response = leader.get("/v1/operator/autopilot/health")
        expect(response.status == 429 and json.loads(response.body)["FailureTolerance"] == 0, "a counts:", response)
    wait_until(lambda: leader.get("/v1/operator/autopilot/health").ok, "the cell is healthy again")


def full_follower_ready(context: Context) -> None:
    """A follower with a full disk is not ready and not counted, and a node sends its writes to the other servers."""
    cell = cell_in_memory(context)
    sick = cell["a"]
    disk = SickDisk(context, sick)
    leader = cell.start().transfer_leadership("b")
    # Nodes may prefer different servers, so one node alone could avoid the sick server by luck.
    nodes = [start_node(context, cell, f"node-{number}") for number in range(3)]

    with disk.full():
        write_until_full(leader, sick)
        expect_sickness_is_visible(cell, sick, "disk-full")
        # The server's journal may still have room for small writes, but not for these.
        for _ in range(10):
            expect(leader.put("/v1/kv/large", os.urandom(400_000)).ok, "a write at the leader fails")
        # A node learns of the disk by gossip, and passes the server's refusal on until then.
        for node in nodes:
            wait_until(lambda node=node: "disk-full" in node.get("/v1/catalog/node/a").text, f"{node.name} knows")
        for number in range(30):
            response = nodes[number % len(nodes)].put(f"/v1/kv/through-node/{number}", "x")
            expect(response.body == b"true", "a write through a node fails:", response)
        # The lag must outlast the server's attempts to write. A lag of two seconds also keeps the server from being ready.
        end = time.monotonic() + 3
        while time.monotonic() < end:
            lag = metric(cell.leader(), "follower_lag_entries", server="a")
            expect(lag >= 30, "the server has acknowledged entries for which its disk has no room; its lag is", lag)
            time.sleep(0.1)
        refusal = leader.cli("cell", "remove", "c")
        expect(not refusal.ok and len(seen_states(leader)) == 3, "a server that the quorum needs is removed:", refusal)

    wait_until_healthy(cell)
    expect(sick.get("/v1/kv/through-node/29?stale").ok, "the server is ready before it has caught up")


def leader_disk_fills(context: Context) -> None:
    """A leader whose disk is full hands over, and the cell goes on."""
    cell = cell_in_memory(context)
    disk = SickDisk(context, cell["a"])
    sick = cell.start().transfer_leadership("a")
    with disk.full():
        write_until_full(cell["b"], sick)
        wait_until(lambda: cell.leader() is not sick, "another server leads")
        wait_until(lambda: cell["b"].put("/v1/kv/after", "x", timeout=2).ok, "the cell takes writes")
        expect_sickness_is_visible(cell, sick, "disk-full")
    wait_until_healthy(cell)


def cell_metrics_quorum(context: Context) -> None:
    """The metrics follow a cell's writes and locks, a change of its leader, and the loss of its quorum."""
    cell = cell_in_memory(context).start()
    leader, survivor = cell.transfer_leadership("b"), cell["a"]
    wait_until_healthy(cell)
    version = context.cli("--version").stdout.split()[1]
    expect(leader.metrics().value("rumormill_build_info", version=version) == 1, "the version is wrong")

    before = leader.metrics()
    expect(leader.put("/v1/kv/large", "x" * 100_000).ok, "the write fails")
    expect(leader.put(f"/v1/kv/job?acquire={cell.create_session('b')}").json(), "the lock is not granted")
    waiter = context.spawn("waiter", context.program, "lock", "--http", leader.http_address, "job", "--", "true")
    for server in cell:
        wait_for_metrics(server, is_leader=server is leader, sessions=2, locks=1, lock_waiters=1, max_bytes=2**30)
    waiter.stop()
    after = leader.metrics()
    growth = {
        "bytes": 100_000,
        "commit_index": 3,
        "applied_index": 3,
        "sync_seconds_count": 1,
        "commit_seconds_count": 3,
    }
    for name, least in growth.items():
        grown = after.value(f"rumormill_cell_{name}") - before.value(f"rumormill_cell_{name}")
        expect(grown >= least, f"{name} grew by less than {least}:", grown)
    followers = {sample.labels["server"] for sample in after.select("rumormill_cell_follower_lag_entries")}
    expect(followers == {"a", "c"}, "the leader reports the lag of", followers)
    expect("rumormill_cell_follower_lag_entries" not in survivor.metrics(), "a follower reports lag")

    term, changes = metric(survivor, "term"), metric(survivor, "leader_changes_total")
    leader.kill()
    wait_until(lambda: metric(survivor, "leader_changes_total") > changes, "the new leader is counted")
    # A follower only learns of the death by gossip, which may take longer than the election.
    wait_until(lambda: metric(survivor, "server_healthy", server="b") == 0, "b counts as unhealthy", DEATH_TIMEOUT_S)
    wait_for_metrics(survivor, has_leader=1, voters=3, healthy_voters=2, failure_tolerance=0)
    expect(metric(survivor, "term") > term, "the term has not grown")

    cell["c"].kill()
    wait_for_metrics(survivor, has_leader=0, is_leader=0, voters=3, healthy_voters=0, failure_tolerance=0)
    expect(own_state(survivor) == "no-leader", "the survivor is", own_state(survivor))
    failed = metric(survivor, "proposals_failed_total")
    survivor.put("/v1/kv/refused", "x", timeout=30)
    expect(metric(survivor, "proposals_failed_total") > failed, "the failed write is not counted")


def cell_status_exit(context: Context) -> None:
    """`cell status` exits with 0 only while all servers are healthy, so that a script that restarts them can stop."""
    cell = cell_in_memory(context).start()

    def wait_for_failure(pattern: str) -> None:
        def fails() -> bool:
            status = cell["a"].cli("cell", "status")
            return not status.ok and bool(re.search(pattern, status.stdout, re.M))

        wait_until(fails, lambda: f"`cell status` fails and says {pattern}: {cell['a'].cli('cell', 'status')}")

    wait_until(lambda: cell["a"].cli("cell", "status").ok, "`cell status` exits with 0")
    cell["c"].kill()
    wait_for_failure(r"^ *c +dead")
    cell["b"].kill()
    wait_for_failure("no leader")
    cell.start()
    wait_until(lambda: cell["a"].cli("cell", "status").ok, "`cell status` exits with 0 again")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    text = "the longest time in which a leader with a hanging disk must be replaced; use 5 on an idle machine"
    parser.add_argument("--handover-within", type=float, default=20, metavar="SECONDS", help=text)


if __name__ == "__main__":
    main(
        leader_disk_hangs,
        follower_disk_hangs,
        full_follower_ready,
        leader_disk_fills,
        cell_metrics_quorum,
        cell_status_exit,
        add_arguments=add_arguments,
    )
