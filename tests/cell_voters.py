#!/usr/bin/env python3
"""A cell stays safe while its voters change, also beside a server that is rolled back, damaged or on a slow link."""

import contextlib
import os
import re
import shutil
import signal
import time
from pathlib import Path

from harness import Cell, Context, Failure, Server, enter_namespaces, expect, main, require_programs, run, wait_until
from sick_disk import slow_syncs

KEYS = 30
# The firewall tells the connections of one server from those of the others by this group id.
CUT_OFF_GROUP = 4242


def peers_port(server: Server) -> int:
    return server.gossip_port + 1000


def copy_disk(server: Server, copy: Path) -> None:
    """Copies the files of a running server at one moment, as the snapshot of a disk does."""

    def is_stopped() -> bool:
        # A thread may exit before the signal has stopped the process.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            threads = Path(f"/proc/{server.pid}/task").glob("*/status")
            return all("(stopped)" in thread.read_text() for thread in threads)
        return False

    server.send_signal(signal.SIGSTOP)
    wait_until(is_stopped, f"{server.name} is stopped")
    shutil.copytree(server.data_dir, copy)
    server.send_signal(signal.SIGCONT)


def grants_lock(server: Server) -> bool:
    """Tries once to take the lock `job` with a new session, and returns whether the lock is granted."""
    response = server.put("/v1/session/create", '{"TTL": "600s"}', timeout=2)
    session = response.json()["ID"] if response.ok else None
    return bool(session) and server.put(f"/v1/kv/job?acquire={session}", timeout=2).body == b"true"


def grow_and_roll_back(context: Context, newcomers: str) -> tuple[Cell, str]:
    """Grows a cell from the one server a, takes a lock, kills a, and gives a the disk from its time alone.

    Returns the cell and the session that holds the lock.
    """
    cell = context.cell("a").start()
    first = cell["a"]
    cell.put("keys/0", "x")
    copy_disk(first, context.folder / "old-disk")
    for name in newcomers:
        cell.add(name)
    cell.start()
    for number in range(1, KEYS):
        cell.put(f"keys/{number}", "x")
    # An attempt without an answer may still take the lock, so all attempts use the same session.
    holder = cell.create_session("b", TTL="600s")
    wait_until(lambda: cell["b"].put(f"/v1/kv/job?acquire={holder}").body == b"true", "the lock is granted")
    first.kill()
    first.data_dir = context.folder / "old-disk"
    if len(newcomers) > 1:
        cell.put("without-a", "x")
    return cell, holder


def expect_data_is_whole(server: Server, holder: str) -> None:
    server.wait_ready()
    keys = server.get("/v1/kv/keys/?keys", timeout=30).json()
    expect(len(keys) == KEYS, f"{server.name} has lost keys:", keys)
    lock = server.get("/v1/kv/job").json()[0]
    expect(lock.get("Session") == holder, f"the lock has another holder at {server.name}:", lock)


def expect_old_disk_rejoins(cell: Cell, holder: str) -> None:
    """Starts the rolled-back server, which must catch up without ever granting the lock again."""
    first = cell["a"]
    first.start()

    def has_rejoined() -> bool:
        expect(not grants_lock(first), "the rolled-back server grants a lock that is held")
        exited = [server.name for server in cell if not server.is_running]
        expect(not exited, "these servers exited:", exited)
        return first.is_ready()

    wait_until(has_rejoined, lambda: f"the rolled-back server is ready: {first.get('/readyz')}", timeout=60)
    for server in cell:
        expect_data_is_whole(server, holder)
    cell.put("afterwards", "x")


def grown_cell_old_disk(context: Context) -> None:
    """The first server of three is rolled back to its time alone. It has the other servers as seeds."""
    expect_old_disk_rejoins(*grow_and_roll_back(context, "bc"))


def old_disk_in_cell_of_two(context: Context) -> None:
    """The first server of two is rolled back to its time alone, so the other server has no quorum without it."""
    expect_old_disk_rejoins(*grow_and_roll_back(context, "b"))


def expect_majority_goes_on(cell: Cell, holder: str) -> None:
    for name in "bc":
        expect_data_is_whole(cell[name], holder)
        expect(cell[name].put("/v1/kv/afterwards", "x", timeout=30).ok, f"{name} takes no writes")
        expect(cell[name].get("/v1/kv/written-alone").status == 404, f"{name} took over a write of the lone server")


def old_disk_without_seeds(context: Context) -> None:
    """The rolled-back server has no --join, so it cannot know of the others until they contact it."""
    cell, holder = grow_and_roll_back(context, "bc")
    first = cell["a"]
    first.join = []
    first.start()

    def has_yielded() -> bool:
        expect(cell["b"].is_running and cell["c"].is_running, "a server of the majority exited")
        return not first.is_running or first.get(f"/v1/kv/keys/{KEYS - 1}", timeout=2).ok

    wait_until(has_yielded, "the rolled-back server exits or catches up", timeout=90)
    print("the rolled-back server", "caught up" if first.is_running else "exited")
    expect_majority_goes_on(cell, holder)


def old_disk_cut_off(context: Context) -> None:
    """The rolled-back server is cut off and serves alone. When it meets the majority, it exits, and the others go on."""
    enter_namespaces(network=True)
    require_programs("nft", "setpriv")
    cell, holder = grow_and_roll_back(context, "bc")
    first = cell["a"]
    ports = {server.name: f"{server.gossip_port}, {peers_port(server)}" for server in cell}
    rules = f"""table inet cut {{
        chain output {{
            type filter hook output priority 0
            meta l4proto {{ tcp, udp }} th dport {{ {ports["a"]} }} drop
            meta l4proto {{ tcp, udp }} meta skgid {CUT_OFF_GROUP} th dport {{ {ports["b"]}, {ports["c"]} }} drop
        }}
    }}"""
    run("nft", "-f", "-", stdin=rules)
    first.wrapper = ["setpriv", "--regid", CUT_OFF_GROUP, "--clear-groups"]
    first.start()
    # The lone server's log becomes the longer one, which must not make the majority yield.
    for _ in range(4 * KEYS):
        wait_until(lambda: first.put("/v1/kv/written-alone", "x").ok, "the rolled-back server serves alone", 60)

    run("nft", "delete", "table", "inet", "cut")
    wait_until(lambda: len(cell.running()) < 3, "a server exits", timeout=90)
    expect(not first.is_running, "a server of the majority exited")
    expect(first.wait() != 0, "the lone server exits as if all were well")
    expect("--data-dir" in first.log().splitlines()[-1], "the lone server's last line does not name the fix")
    expect_majority_goes_on(cell, holder)

    shutil.rmtree(first.data_dir)
    first.start()
    first.wait_ready(timeout=60)
    expect_data_is_whole(first, holder)


def throttle(server: Server, rate: str) -> None:
    """Limits the rate at which other servers can send to `server`. Needs a network namespace."""
    require_programs("tc")
    run("ip", "link", "set", "lo", "mtu", 1500)
    for line in (
        "qdisc add dev lo root handle 1: htb default 2",
        f"class add dev lo parent 1: classid 1:1 htb rate {rate}",
        "class add dev lo parent 1: classid 1:2 htb rate 10gbit",
        "qdisc add dev lo parent 1:1 pfifo limit 50",
        f"filter add dev lo parent 1: protocol ip u32 match ip dport {peers_port(server)} 0xffff flowid 1:1",
    ):
        run("tc", *line.split())


def throttled_bytes() -> int:
    return int(re.findall(r"Sent (\d+)", run("tc", "-s", "class", "show", "dev", "lo", "classid", "1:1").stdout)[0])


def is_responsive(observer: Server, server: Server) -> bool:
    entries = observer.get("/v1/operator/raft/configuration?stale").json()["Servers"]
    return any(entry["Node"] == server.name and entry["Alive"] for entry in entries)


def remove_beside_damaged(context: Context) -> None:
    """A healthy server cannot be removed while another one is being restored, but it can afterwards."""
    enter_namespaces(network=True)
    cell = context.cell().start()
    damaged, leader = cell["a"], cell.transfer_leadership("b")
    for number in range(KEYS):
        expect(damaged.put(f"/v1/kv/keys/{number}", "x").ok, "a write fails")
    (healthy_id,) = [entry["ID"] for entry in cell.configuration() if entry["Node"] == "c"]
    removal = f"/v1/operator/raft/peer?id={healthy_id}"
    damaged.kill()
    os.truncate(damaged.data_dir / "cell.journal", 4096)
    # The slow link and these writes make the restoration last for half a minute.
    for number in range(8):
        cell.put(f"large/{number}", os.urandom(400_000))
    # For a second after a crash the leader cannot know of it, and a fast machine gets here sooner.
    wait_until(lambda: not is_responsive(leader, damaged), "the leader misses the killed server")
    throttle(damaged, "800kbit")
    damaged.start()
    damaged.wait_listening()

    # The leader's view of the damaged server changes in the first seconds, and no moment may let the removal through.
    end = time.monotonic() + 3
    while time.monotonic() < end:
        response = leader.request("DELETE", removal)
        expect(response.status == 409, "the removal is not refused:", response)
        time.sleep(0.02)
    expect(damaged.metrics().value("rumormill_cell_health", state="restoring") == 1, "the server is not restoring")
    expect(damaged.get("/readyz").status == 503, "the damaged server is ready")

    run("tc", "qdisc", "del", "dev", "lo", "root")
    damaged.wait_ready(timeout=60)
    wait_until(lambda: leader.request("DELETE", removal).ok, "the removal is accepted")
    cell.wait_for_voters(2)
    cell.put("afterwards", "x")
    expect(len(damaged.get("/v1/kv/keys/?keys").json()) == KEYS, "keys are lost")


def snapshot_slow_link(context: Context) -> None:
    """A snapshot that takes 12 s to reach a new server is sent only once."""
    enter_namespaces(network=True)
    cell = context.cell("a").start()
    # A snapshot replaces the log after 4 MiB.
    values = [os.urandom(250_000) for _ in range(18)]
    for number, value in enumerate(values):
        cell.put(f"keys/{number}", value)
    newcomer = cell.add("b")
    throttle(newcomer, "3mbit")
    newcomer.start()
    size = sum(map(len, values))

    def is_done() -> bool:
        # A second snapshot would keep the link busy after the server is ready.
        before = throttled_bytes()
        time.sleep(1)
        expect(throttled_bytes() < 1.5 * size, f"a state of {size} bytes is sent more than once")
        return newcomer.is_ready() and throttled_bytes() - before < 50_000

    # With a slow disk, the leader hears the newcomer's gossip about the cell before its acknowledgement of the snapshot.
    newcomer.wait_listening()
    with slow_syncs(context, newcomer, delay_ms=300):
        wait_until(is_done, "the new server is ready, and the link is quiet", timeout=120)
    print(f"the link carried {throttled_bytes() / 1e6:.1f} MB for a state of {size / 1e6:.1f} MB")
    expect(throttled_bytes() > size, "the state did not cross the slow link")
    expect(newcomer.get("/v1/kv/keys/0?raw&stale").body == values[0], "the new server has another value")


def snapshot_closes_subscribers(context: Context) -> None:
    """A server that catches up from a snapshot closes its subscribers' connections, because they have missed messages."""
    cell = context.cell().start()
    leader, paused = cell.leader(), cell.followers()[0]
    with leader.redis() as publisher, paused.redis() as subscriber, paused.redis() as reader:

        def outgrow_log() -> None:
            """Writes more bytes than a leader retains of its log, and more than its 256 messages in flight to one follower."""
            for _ in range(400):
                publisher.call("SET", "filler", os.urandom(1 << 16))

        subscriber.call("SUBSCRIBE", "news")
        publisher.call("PUBLISH", "news", "first")
        expect(subscriber.read_reply() == [b"message", b"news", b"first"], "the first message does not arrive")
        paused.send_signal(signal.SIGSTOP)
        outgrow_log()
        publisher.call("PUBLISH", "news", "missed")
        outgrow_log()
        paused.send_signal(signal.SIGCONT)
        wait_until(lambda: paused.get("/v1/kv/?keys").ok, "the paused server has caught up")
        publisher.call("PUBLISH", "news", "last")
        with contextlib.suppress(ConnectionResetError):
            message = subscriber.read_reply()
            raise Failure(f"the subscriber stays connected, and its next message is {message}")
        expect(reader.call("PING") == "PONG", "a client without subscriptions is disconnected too")
    wait_until(lambda: "caught up from a snapshot" in paused.log(), "the log says why the subscriber is disconnected")


def voters_are_logged(context: Context) -> None:
    """Each server logs the new set of voters when a server is promoted or removed."""
    cell = context.cell(["alpha", "beta"]).start()

    def wait_for_line(server: Server, voters: set[str]) -> None:
        def is_logged() -> bool:
            lists = re.findall(r"The voters are now (.*)", server.log())
            return bool(lists) and set(re.findall("alpha|beta|gamma", lists[-1])) == voters

        wait_until(is_logged, f"{server.name} logs the voters {voters}")

    cell.add("gamma")
    for server in cell.start():
        wait_for_line(server, {"alpha", "beta", "gamma"})
    wait_until(lambda: cell["alpha"].cli("cell", "remove", "beta").ok, "beta is removed")
    for name in "alpha", "gamma":
        wait_for_line(cell[name], {"alpha", "gamma"})


if __name__ == "__main__":
    main(
        grown_cell_old_disk,
        old_disk_in_cell_of_two,
        old_disk_without_seeds,
        old_disk_cut_off,
        remove_beside_damaged,
        snapshot_slow_link,
        snapshot_closes_subscribers,
        voters_are_logged,
    )
