#!/usr/bin/env python3
"""The key rotation of docs/how-to/encryption.md works at nodes and cells, under load and across restarts."""

import re
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from harness import (
    Cell,
    Context,
    Node,
    Response,
    enter_namespaces,
    expect,
    free_port,
    main,
    require_programs,
    run,
    wait_until,
)

Step = tuple[str, str | Path]


class Key:
    """A new key in a file of its own."""

    def __init__(self, context: Context, name: str) -> None:
        self.path, self.text = context.folder / f"{name}.key", context.cli("keygen").stdout
        self.copy_to(self.path)
        described = context.cli("node", "--in-memory", "--check", "--encrypt-key-file", self.path)
        self.fingerprint: str = re.findall(r"The key (\w{16})", described.stdout)[0]

    def copy_to(self, path: Path) -> Path:
        path.parent.mkdir(exist_ok=True)
        path.touch(0o600)
        path.write_text(self.text)
        return path


def steps(old: Key, new: Key) -> list[Step]:
    return [("install", new.path), ("use", new.fingerprint), ("remove", old.fingerprint)]


def take_step(member: Node, *words: str | Path) -> None:
    output = member.cli("keys", *words)
    expect(output.ok, f"{member.name} refuses {words}:", output.text)


def expect_refusal(member: Node, words: Sequence[str | Path], *hints: str) -> None:
    output = member.cli("keys", *words)
    expect(not output.ok and all(hint in output.stderr for hint in hints), f"{member.name} answers {words}:", output)


def fingerprints(member: Node) -> list[str]:
    return re.findall(r"\b[0-9a-f]{16}\b", member.cli("keys", "list").stdout)


def member_names(member: Node) -> list[str]:
    return [it["name"] for it in member.get("/members").json()["members"]]


class Deployment:
    """A cell of three servers with two nodes, and a cell of one server in another datacentre. Each has its own key file."""

    def __init__(self, context: Context, key: Key) -> None:
        folder = context.folder
        self.east = context.cell(flags=["--datacenter", "east"])
        self.west = Cell(context.program, folder, ["w"], flags=["--datacenter", "west"])
        servers = [*self.east, *self.west]
        wan = [f"127.0.0.1:{free_port()}" for _ in servers]
        for server, address in zip(servers, wan, strict=True):
            server.flags += ["--wan-bind", address, "--wan-join", ",".join(wan)]
        self.nodes = [
            Node(context.program, folder, it, join=list(self.east), data_dir=folder / it) for it in ("m", "n")
        ]
        self.members: list[Node] = [*servers, *self.nodes]
        self.key_files = {it.name: key.copy_to(folder / f"{it.name}-secret" / "keys") for it in self.members}
        for member in self.members:
            member.flags += ["--encrypt-key-file", self.key_files[member.name]]

    def requests(self) -> dict[str, Callable[[], Response]]:
        """Returns a request for each path that the keys protect."""
        first, second = self.nodes
        return {
            "a write through a node": lambda: first.put("/v1/kv/by-node", "1"),
            "a read through a node": lambda: second.get("/v1/kv/by-node?consistent"),
            "a write to a node's store": lambda: second.put("/kv/own", "1"),
            "a write to the west": lambda: self.east["a"].put("/v1/kv/far?dc=west", "1"),
            "a write to the east": lambda: self.west["w"].put("/v1/kv/far?dc=east", "1"),
            **{f"a write at {it.name}": lambda it=it: it.put(f"/v1/kv/{it.name}", "1") for it in self.east},
        }

    def start(self) -> None:
        for member in self.members:
            member.start()
        self.east.start()
        self.west.start()
        for what, send in self.requests().items():
            wait_until(lambda send=send: is_success(send()), f"{what} succeeds", timeout=60)

    def crash_and_start(self) -> None:
        for member in self.members:
            member.kill()
        self.start()


def is_success(response: Response) -> bool:
    return 200 <= response.status < 300


@contextmanager
def load(deployment: Deployment) -> Iterator[Callable[[], None]]:
    """Repeats each request on a thread of its own, and fails if any fails. Yields a function that waits for more requests."""
    requests, stop = deployment.requests(), threading.Event()
    counts, failures = dict.fromkeys(requests, 0), []

    def repeat(what: str) -> None:
        while not stop.wait(0.005):
            if not is_success(response := requests[what]()):
                failures.append((what, response))
            counts[what] += 1

    def wait_for_requests() -> None:
        before = dict(counts)
        wait_until(lambda: all(counts[what] > before[what] + 3 for what in counts), "each request is repeated")

    threads = [threading.Thread(target=repeat, args=[what]) for what in requests]
    for thread in threads:
        thread.start()
    try:
        yield wait_for_requests
    finally:
        stop.set()
        for thread in threads:
            thread.join()
    print(f"{len(failures)} of {sum(counts.values())} requests failed")
    expect(not failures, "requests failed:", *failures[:5])


def expect_only_key(deployment: Deployment, key: Key) -> None:
    for member in deployment.members:
        expect(fingerprints(member) == [key.fingerprint], f"{member.name} has other keys:", fingerprints(member))


def under_load(context: Context) -> None:
    """No request fails during a rotation, and afterwards only the new key admits a member."""
    old, new = Key(context, "old"), Key(context, "new")
    deployment = Deployment(context, old)
    deployment.start()
    wait_until(lambda: deployment.east["b"].get("/v1/kv/far?dc=west").ok, "b knows the west")
    # This request keeps one connection between the datacentres open during the whole rotation.
    index = deployment.west["w"].get("/v1/kv/awaited").headers["x-consul-index"]
    path, answers = f"/v1/kv/awaited?dc=west&raw&index={index}", []
    waiter = threading.Thread(target=lambda: answers.append(deployment.east["b"].get(path, 300)), daemon=True)
    waiter.start()
    with load(deployment) as wait_for_requests:
        for step in steps(old, new):
            for member in deployment.members:
                take_step(member, *step)
                wait_for_requests()
        # A new member of the WAN pool and its connections have only the new key.
        flags = ["--datacenter", "south", "--encrypt-key-file", new.path, "--wan-bind", f"127.0.0.1:{free_port()}"]
        seeds = deployment.west["w"].flags[deployment.west["w"].flags.index("--wan-join") + 1]
        south = context.cell(["s"], flags=[*flags, "--wan-join", seeds]).start()["s"]
        wait_until(lambda: south.put("/v1/kv/awaited?dc=west", "done").ok, "a new datacentre reaches the west")
        waiter.join()
        expect(answers[0].body == b"done", "the blocking query failed:", answers)
        stranger = context.node("stranger", "--encrypt-key-file", old.path)
        joined = stranger.cli("join", *[member.gossip_address for member in deployment.members])
        expect("0 of 6 addresses joined" in joined.stdout, "a member admits the old key:", joined)
    for path in deployment.key_files.values():
        expect(new.text in path.read_text() and old.text not in path.read_text(), f"{path} has not followed")
    deployment.crash_and_start()
    expect_only_key(deployment, new)


def read_only_files(context: Context) -> None:
    """With read-only key files, no request fails either, and each step survives a crash of all members."""
    enter_namespaces(mount=True)
    old, new = Key(context, "old"), Key(context, "new")
    deployment = Deployment(context, old)
    for name, path in deployment.key_files.items():
        # Kubernetes and systemd mount a directory; `docker run --volume` may mount the file alone.
        mounted = path if name in ("a", "m") else path.parent
        run("mount", "--bind", "-o", "ro", mounted, mounted)
    deployment.start()
    for step in steps(old, new):
        with load(deployment) as wait_for_requests:
            for member in deployment.members:
                take_step(member, *step)
                wait_for_requests()
        before = [fingerprints(member) for member in deployment.members]
        deployment.crash_and_start()
        expect([fingerprints(member) for member in deployment.members] == before, f"a crash has undone {step}")
    expect_only_key(deployment, new)
    for member in deployment.members:
        expect("has outdated keys" in member.log(latest_run=True), f"{member.name} does not ask for a new key file")
        saved = context.folder / member.name / "gossip.keys"
        expect(saved.stat().st_mode & 0o077 == 0, f"other users can read {saved}")
    diskless = context.node("diskless", "--encrypt-key-file", deployment.key_files["n"])
    expect_refusal(diskless, ["install", new.path], "--data-dir")


def members_that_cannot_follow(context: Context) -> None:
    """A chat or a server with fixed keys stops the rotation before anybody is cut off."""
    old, new = Key(context, "old"), Key(context, "new")

    def key_flag(name: str) -> list[str | Path]:
        return ["--encrypt-key-file", old.copy_to(context.folder / f"{name}.keys")]

    cell = context.cell(["a"], flags=key_flag("a")).start()
    node = context.node("n", *key_flag("n"), join=[cell["a"]])
    members = [cell["a"], node]
    # A server that another program embeds has this tag, but not the one that announces key rotation.
    context.node("embedded", "--tag", "coord-port=1", *key_flag("embedded"), join=[node])
    chat = ["chat", "--group", "g", "--name", "talker", "--stay", "--expect", "9", "--join", node.gossip_address]
    context.spawn("talker", context.program, *chat, "--bind", f"127.0.0.1:{free_port()}", *key_flag("talker"))

    def is_refused_for_both(member: Node) -> bool:
        # Removing the unused key is harmless if the member does not know of the two yet.
        take_step(member, "install", new.path)
        refusal = member.cli("keys", "remove", new.fingerprint).stderr
        return "embedded" in refusal and "talker" in refusal

    for member in members:
        wait_until(lambda member=member: is_refused_for_both(member), f"{member.name} names both members")
        expect_refusal(member, ["use", new.fingerprint], "embedded", "talker", "--force")
        expect(fingerprints(member) == [old.fingerprint, new.fingerprint], f"{member.name} has changed its keys")
    wait_until(lambda: node.put("/v1/kv/k", "v").ok, "the node still reaches the cell")
    for member in members:
        take_step(member, "use", new.fingerprint, "--force")
        expect(fingerprints(member)[0] == new.fingerprint, f"{member.name} ignores --force")


def access_at_a_server(context: Context) -> None:
    """A server's keys need its token, are closed to web pages, and wrong commands name their fix."""
    key, other = Key(context, "key"), Key(context, "other")
    plain = context.cell(["plain"]).start()["plain"]
    expect_refusal(plain, ["list"], "--encrypt-key-file")
    server = context.cell(["a"], flags=["--encrypt-key-file", key.path])["a"]
    server.start()
    server.wait_listening()
    expect_refusal(server, ["use", other.fingerprint], "keys install")
    expect_refusal(server, ["remove", key.fingerprint], "primary")
    server.env["KV_DEMO_HTTP_TOKEN"] = "s3cret"
    server.restart()
    server.wait_listening()
    operator, token = {"kv-demo-operator": "1"}, {"Authorization": "Bearer s3cret"}
    for headers in operator, token, {**operator, **token, "Origin": "http://example.org"}:
        response = server.request("POST", "/keys/install", other.text, headers)
        expect(response.status == 403, f"the headers {headers} get", response)
    listed = server.request("GET", "/keys", None, {**operator, **token}).json()
    expect(listed["keys"] == [key.fingerprint], "the server has other keys:", listed)


def from_serf(context: Context) -> None:
    """`serf keys` rotates the key of a node and of a cell's server."""
    require_programs("serf", need="PEERS")
    old, new = Key(context, "old"), Key(context, "new")
    flags = ["--profile", "serf", "--encrypt-key-file"]
    server = context.cell(["a"], flags=[*flags, old.copy_to(context.folder / "a.keys")]).start()["a"]
    node = context.node("n", *flags, old.copy_to(context.folder / "n.keys"), join=[server])
    rpc = f"-rpc-addr=127.0.0.1:{free_port()}"
    agent = [f"-bind=127.0.0.1:{free_port()}", f"-encrypt={old.text.strip()}", f"-join={server.gossip_address}"]
    context.spawn("serf", "serf", "agent", "-node=agent", rpc, *agent)
    wait_until(lambda: run("serf", "members", rpc, check=False).stdout.count("alive") == 3, "Serf sees all members")
    # A member answers only the agents that it lists, and a query can overtake the news of the agent's join.
    for member in server, node:
        wait_until(lambda member=member: "agent" in member_names(member), f"{member.name} lists the agent")
    for step, key in ("install", new), ("use", new), ("remove", old):
        run("serf", "keys", rpc, f"-{step}={key.text.strip()}")
    for member in server, node:
        expect(fingerprints(member) == [new.fingerprint], f"{member.name} has other keys:", fingerprints(member))


if __name__ == "__main__":
    main(
        under_load,
        read_only_files,
        members_that_cannot_follow,
        access_at_a_server,
        from_serf,
    )
