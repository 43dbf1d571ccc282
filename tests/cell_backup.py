#!/usr/bin/env python3
"""Backups of a cell beside transactions, without a leader and through the previous release, and restores that are interrupted."""

import contextlib
import hashlib
import itertools
import json
import os
import signal
import socket
import threading
import time
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import Cell, HttpConnection, expect, main, skip, wait_until
from processes import memory

COMMAND_TIMEOUT_S = 1800
WRITERS = 4
# Every eighth value of a filled cell belongs to a Redis key.
REDIS_EVERY = 8


class Filling:
    """The values that make a cell large. Each value is different, and can be computed from its number."""

    def __init__(self, mib, value_kib):
        self.numbers, self.value_len = range(mib * 1024 // value_kib), value_kib << 10

    def value(self, number):
        return hashlib.sha256(b"%d" % number).digest() * (self.value_len // 32)

    def _for_all(self, server, at_redis, at_http):
        def run(first):
            connection = HttpConnection(server.host, server.http_port, timeout=60)
            with server.redis(timeout=60) as redis, contextlib.closing(connection):
                for number in self.numbers[first::WRITERS]:
                    if number % REDIS_EVERY == 0:
                        is_right = at_redis(redis, f"m/{number}", self.value(number))
                    else:
                        is_right = at_http(connection, f"/v1/kv/m/{number}", self.value(number))
                    expect(is_right, f"{server.name} does not have the value {number}")

        with ThreadPoolExecutor(WRITERS) as pool:
            list(pool.map(run, range(WRITERS)))

    def write(self, server):
        self._for_all(
            server,
            lambda redis, key, value: redis.call("SET", key, value) == "OK",
            lambda connection, path, value: connection.request("PUT", path, value).ok,
        )

    def check(self, server):
        self._for_all(
            server,
            lambda redis, key, value: redis.call("GET", key) == value,
            lambda connection, path, value: connection.request("GET", path + "?raw").body == value,
        )


@contextlib.contextmanager
def moving_job(server):
    """Keeps moving a job between the first and the last key, and yields a function that returns the last finished turn.

    Each turn is a transaction that also writes the turn's number to both ends. A Redis transaction then does the same.
    """
    stop, finished = threading.Event(), [-1]

    def move():
        with server.redis(timeout=60) as redis:
            for turn in itertools.takewhile(lambda _: not stop.wait(0.005), itertools.count()):
                old, new = ("az", "za")[turn % 2]
                value = b64encode(b"%d" % turn).decode()
                steps = [{"Verb": "set", "Key": key, "Value": value} for key in ("a/turn", "z/turn", f"{new}/job")]
                steps.append({"Verb": "delete", "Key": f"{old}/job"})
                response = server.put("/v1/txn", json.dumps([{"KV": step} for step in steps]), timeout=60)
                expect(response.ok, "a transaction failed:", response)
                redis.call("MSET", "a/turn", turn, "z/turn", turn)
                finished[0] = turn

    with ThreadPoolExecutor(1) as pool:
        mover = pool.submit(move)
        try:
            wait_until(lambda: finished[0] > 0 or mover.done(), "the job moves")
            yield lambda: finished[0]
        finally:
            stop.set()
            mover.result()


def check_turn(server, earliest, latest):
    """Checks that a cell is in a state that `moving_job` has produced between two turns."""
    first, last = (int(server.get(f"/v1/kv/{side}/turn?raw").body) for side in "az")
    jobs = [side for side in "az" if server.get(f"/v1/kv/{side}/job").ok]
    expect(first == last and jobs == ["za"[first % 2]], "the backup has half a transaction:", first, last, jobs)
    expect(earliest <= first <= latest, f"the turn {first} is not between {earliest} and {latest}")
    with server.redis() as redis:
        turns = {int(turn) for turn in redis.call("MGET", "a/turn", "z/turn")}
    expect(turns in ({first - 1}, {first}), f"the keys are of turn {first}, but the Redis data of", turns)


@contextlib.contextmanager
def empty_server(context, name):
    """Yields the only server of a new cell."""
    folder = context.folder / name
    folder.mkdir()
    server = Cell(context.program, folder, ["r"]).start()["r"]
    yield server
    server.kill()
    (server.data_dir / "cell.redb").unlink()


def operate(server, *words):
    output = server.cli("cell", *words, timeout=COMMAND_TIMEOUT_S)
    expect(output.ok, f"{words[0]} failed:", output.text)
    return output


def count_leader_changes(cell):
    return [server.log().count("has no leader") + server.log().count("has a leader") for server in cell]


def one_moment(context):
    """Each backup beside transactions is a state that the cell had. The leader stays, and memory grows by at most a quarter."""
    args, file = context.args, context.folder / "backup.json"
    cell, filling = context.cell().start(), Filling(args.mib, args.value_kib)
    leader = cell.leader()
    filling.write(leader)
    node = context.node("node", "--cell", leader.http_address)
    entrances = itertools.cycle([(leader, []), (cell.followers()[0], []), (node, []), (leader, ["--stale"])])
    with moving_job(leader) as last_turn:
        changes = count_leader_changes(cell)
        for number, (entrance, flags) in zip(range(args.count), entrances, strict=False):
            for server in cell:
                # This resets the peak of the process's memory to the present value.
                Path(f"/proc/{server.pid}/clear_refs").write_text("5")
            before = [memory(server.pid)[0] for server in cell]
            earliest, began = last_turn(), time.monotonic()
            output = operate(entrance, "backup", file, *flags)
            latest, saved = last_turn() + 1, time.monotonic()
            growth = max(memory(server.pid)[1] / mib for server, mib in zip(cell, before, strict=True))
            expect(growth <= 1.25, f"a server took {growth:.2f} times its memory of", before)
            expect("of about" in output.stderr, "the backup has shown no progress:", output.text)
            with empty_server(context, f"restored-{number}") as restored:
                operate(restored, "restore", file)
                took = f"saved in {saved - began:.1f} s, restored in {time.monotonic() - saved:.1f} s"
                check_turn(restored, earliest, latest)
                filling.check(restored)
            print(
                f"{args.mib} MiB through {entrance.name} beside {latest - earliest} turns: {took}, memory x {growth:.3f}"
            )
        expect(cell.leader() is leader and count_leader_changes(cell) == changes, "the cell has lost its leader")


@contextlib.contextmanager
def limited_link(server, *, upload=None, download=None, delay=None, stalls=False):
    """Yields the address of a proxy to a server, and an event that is set when the proxy has reached a limit in bytes.

    Beyond `upload`, the proxy passes on nothing more, or waits `delay` seconds before each piece if that is given.
    Beyond `download`, it closes the connection, unless it `stalls` in that direction too.
    """
    reached, left = threading.Event(), {"up": upload, "down": download}

    def pump(source, target, direction):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                if left[direction] is not None:
                    left[direction] -= len(data)
                    if left[direction] < 0:
                        reached.set()
                        if direction == "down" and not stalls:
                            break
                        if delay is None:
                            return
                        time.sleep(delay)
                target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)

    def serve(listener):
        with contextlib.suppress(OSError):
            while True:
                client, upstream = listener.accept()[0], socket.create_connection((server.host, server.http_port))
                for arguments in ((client, upstream, "up"), (upstream, client, "down")):
                    threading.Thread(target=pump, args=arguments, daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, args=(listener,), daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}", reached


def interrupted(context):
    """A backup that is cut off keeps the previous file. An interrupted restore says so, and running it again completes it."""
    file, filling = context.folder / "backup.json", Filling(6, 512)
    with empty_server(context, "original") as server:
        filling.write(server)
        operate(server, "backup", file)
        whole = file.read_bytes()
        with limited_link(server, download=len(whole) // 2) as (address, _):
            output = context.cli("cell", "backup", file, "--http", address)
        expect(not output.ok and "not written" in output.stderr, "half a backup counts as whole:", output.text)
        expect(file.read_bytes() == whole, "the previous backup is lost")
    # The first limit is within a Redis value that takes several requests, and the other limits are within the keys.
    for number, upload in ((signal.SIGINT, 1 << 20), (signal.SIGTERM, 4 << 20), (signal.SIGKILL, 4 << 20)):
        with empty_server(context, number.name) as server:
            with limited_link(server, upload=upload) as (address, reached):
                restore = context.spawn(number.name, context.program, "cell", "restore", file, "--http", address)
                wait_until(reached.is_set, "the restore reaches the limit")
                restore.send_signal(number)
                expect(restore.wait() != 0, "an interrupted restore has succeeded")
            words = "is partial until" if number == signal.SIGKILL else "is partial: run the same command again"
            expect(words in restore.log(), "the restore does not say that it is partial:", restore.log())
            expect(not server.get("/v1/kv/m/9").ok, "the restore was not interrupted")
            operate(server, "restore", file)
            filling.check(server)
            with server.redis() as redis:
                expect(sorted(redis.call("KEYS", "*")) == [b"m/0", b"m/8"], "a temporary key is left")
    # Over a link that is only slow, the interrupted restore itself deletes the value that it was building.
    with empty_server(context, "slow") as server, server.redis() as redis:
        for number in range(100):
            redis.call("HSET", "large", f"field{number}", "x" * 60_000)
        operate(server, "backup", file)
        redis.call("DEL", "large")
        with limited_link(server, upload=0, delay=0.05) as (address, _):
            restore = context.spawn("restore-slow", context.program, "cell", "restore", file, "--http", address)
            wait_until(lambda: redis.call("KEYS", "being restored: *"), "the restore builds a large value")
            restore.send_signal(signal.SIGINT)
            expect(restore.wait() != 0, "an interrupted restore has succeeded")
        expect(not redis.call("KEYS", "*"), "an interrupted restore has left its temporary key")


def two_restores(context):
    """A restore waits while another one has the turn, and a restore that has lost its turn rolls nothing back."""
    file, filling = context.folder / "backup.json", Filling(6, 512)
    with empty_server(context, "original") as server:
        filling.write(server)
        operate(server, "backup", file)
    with empty_server(context, "new") as server, limited_link(server, upload=0, delay=0.05) as (address, _):
        first = context.spawn("first", context.program, "cell", "restore", file, "--http", address)
        wait_until(lambda: server.get("/v1/kv/m/1").ok, "the first restore has written a key")
        first.send_signal(signal.SIGSTOP)
        expect("another restore" in operate(server, "restore", file).stderr, "the second restore has not waited")
        first.send_signal(signal.SIGCONT)
        expect(first.wait() != 0 and "nothing is rolled back" in first.log(), "the first restore says:", first.log())
        filling.check(server)
        expect(not server.get("/v1/session/list").json(), "a session is left")


def unfinished_files(context):
    """Interrupted backups leave no file behind, killed ones leave one in all, and none disturbs a backup that still runs."""
    folder = context.folder / "backups"
    folder.mkdir()
    file = folder / "backup.json"

    @contextlib.contextmanager
    def stalled_backup(name):
        before = set(folder.iterdir())
        with limited_link(server, download=1 << 20, stalls=True) as (address, _):
            backup = context.spawn(name, context.program, "cell", "backup", file, "--http", address)
            wait_until(lambda: any(it.stat().st_size for it in set(folder.iterdir()) - before), "the backup writes")
            yield backup

    with empty_server(context, "original") as server:
        Filling(6, 512).write(server)
        for _ in range(3):
            with stalled_backup("killed") as backup:
                backup.kill()
        expect(len(os.listdir(folder)) == 1, "killed backups pile up:", os.listdir(folder))
        with stalled_backup("interrupted") as backup:
            operate(server, "backup", file)
            expect(len(os.listdir(folder)) == 2, "the running backup has lost its file:", os.listdir(folder))
            expect(backup.stop() == -signal.SIGTERM, "a shell would not see that the backup was interrupted")
        expect(os.listdir(folder) == [file.name], "a temporary file is left:", os.listdir(folder))
        expect(json.loads(file.read_bytes()), "the backup is empty")


def saved_keys(file):
    return [entry["key"] for entry in json.loads(file.read_bytes())]


def without_leader(context):
    """A backup outlasts an election. Without a quorum, it fails and keeps the previous file, unless it has --stale."""
    token, wrong_token, file = (context.folder / name for name in ("token", "wrong-token", "backup.json"))
    for path in token, wrong_token:
        path.write_text(f"the-secret-{path.name}")
        path.chmod(0o600)
    cell = context.cell(flags=["--http-token-file", token])
    for server in cell:
        server.headers["X-Consul-Token"] = token.read_text()
    cell.start().put("first", "x")
    last, other = cell.followers()

    def back_up(*flags, token_file=token):
        return last.cli("cell", "backup", file, "--token-file", token_file, *flags)

    cell.leader().kill()
    output = back_up()
    expect(output.ok and saved_keys(file) == ["first"], "an election makes the backup fail:", output.text)

    cell.put("second", "x")
    wait_until(lambda: last.get("/v1/kv/second?stale").ok, "the last server has both keys")
    other.kill()
    wait_until(lambda: last.get("/v1/status/leader").body == b'""', "the leader is gone")
    output = back_up()
    expect(not output.ok and "--stale" in output.stderr, "the backup does not fail and name the flag:", output.text)
    output = back_up(token_file=wrong_token)
    is_about_token = "token" in output.stderr and "--stale" not in output.stderr
    expect(not output.ok and is_about_token, "the missing leader hides a wrong token:", output.text)
    expect(saved_keys(file) == ["first"], "a failed backup has replaced the previous file")
    output = back_up("--stale")
    expect(output.ok and saved_keys(file) == ["first", "second"], "the stale backup lacks keys:", output.text)


def without_cell(context):
    """A server that has not joined a cell yet gives no empty backup, not even with --stale."""
    server, file = context.cell()["a"], context.folder / "backup.json"
    server.start()
    server.wait_listening()
    output = server.cli("cell", "backup", file, "--stale")
    expect(not output.ok and "does not belong to a cell" in output.stderr, "the backup is not refused:", output.text)
    expect(not file.exists(), "the refused backup has left a file")


def previous_release(context):
    """In a cell of two releases, WATCH works under either leader, and each program restores the other's backup."""
    if not context.args.released:
        skip("--released names no program")
    cell = context.cell()
    cell["a"].program = cell["b"].program = context.args.released
    cell.start()

    def operate_with(program, server, action, file):
        command = context.spawn(f"{action}-{server.name}", program, "cell", action, file, "--http", server.http_address)
        expect(command.wait(COMMAND_TIMEOUT_S) == 0, f"the {action} fails:", command.log())

    for leader, follower in ((cell["a"], cell["c"]), (cell["c"], cell["a"])):
        cell.transfer_leadership(leader.name)
        transaction = [["MULTI"], ["SET", "taken", "1"], ["EXEC"]]
        with follower.redis() as redis, leader.redis() as other:
            replies = redis.pipeline([["WATCH", "free"], *transaction])
            expect(replies[-1] == ["OK"], f"{leader.name} refuses a transaction that watches a missing key:", replies)
            redis.call("WATCH", "free")
            other.call("SET", "free", "1")
            other.call("DEL", "free")
            replies = redis.pipeline(transaction)
            expect(replies[-1] is None, f"{leader.name} overlooks that a watched key has come and gone:", replies)

        file = context.folder / f"{follower.name}.json"
        with moving_job(leader) as last_turn:
            earliest = last_turn()
            operate_with(leader.program, follower, "backup", file)
        with empty_server(context, f"restored-{follower.name}") as restored:
            operate_with(follower.program, restored, "restore", file)
            check_turn(restored, earliest, last_turn())


def fencing_tokens(context):
    """After a restore, tokens exceed those that the lost cell granted after the backup, and every index in the file."""
    file = context.folder / "backup.json"

    def take_token(server):
        output = server.cli("lock", "job", "--", "sh", "-c", "echo $LOCK_TOKEN")
        expect(output.ok, "the lock is not granted:", output.text)
        return int(output.stdout)

    with empty_server(context, "original") as server:
        server.put("/v1/kv/colour", "red")
        operate(server, "backup", file)
        server.put("/v1/kv/colour", "green")
        expect(not server.cli("cell", "restore", file).ok, "the restore has overwritten a key")
        last = [take_token(server) for _ in range(5)][-1]
        expect(last < 1000, "a refused restore has raised the tokens")
    for name in ("first", "second"):
        with empty_server(context, name) as server:
            operate(server, "restore", file)
            before, last = last, take_token(server)
            expect(before < last < 2**53, f"the token {last} follows {before}")
    with empty_server(context, "listed") as server:
        file.write_text(json.dumps([{"Key": "a", "Value": "", "ModifyIndex": 2 * last}]))
        operate(server, "restore", file)
        expect(take_token(server) > 2 * last, "the token is below an index of the backup")


def add_arguments(parser):
    parser.add_argument("--mib", type=int, default=6, help="the size of the cell in one-moment, at least 4")
    parser.add_argument("--value-kib", type=int, default=64, help="the size of each value")
    parser.add_argument("--count", type=int, default=3, help="the number of backups in one-moment")
    parser.add_argument("--released", type=os.path.abspath, help="the program of the previous release")


if __name__ == "__main__":
    main(
        one_moment,
        interrupted,
        two_restores,
        fencing_tokens,
        unfinished_files,
        without_leader,
        without_cell,
        previous_release,
        add_arguments=add_arguments,
    )
