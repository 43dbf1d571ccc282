#!/usr/bin/env python3
"""A node takes no silence for an answer when it starts or leaves, and members forget their former seeds."""

import shutil
import signal
import socket
import time
from pathlib import Path

from harness import Context, Node, enter_namespaces, expect, main, run, wait_until

# With this flag, a stopped process stays a live member for the whole scenario.
NO_DEATHS = ("--suspicion-mult", "64")


def start_pair(context: Context, *flags: str) -> tuple[Node, Node]:
    a = context.node("a", *flags)
    b = context.node("b", *flags, join=[a])
    a.wait_ready()
    b.wait_ready()
    return a, b


def silent_node_at_start(context: Context) -> None:
    """A new node serves the keys that it has loaded, but is not ready until every live node has answered."""
    a, b = start_pair(context, *NO_DEATHS)
    expect(a.put("/kv/colour", "red").ok, "the write is refused")
    c = Node(context.program, context.folder, "c", *NO_DEATHS, join=[a])
    b.send_signal(signal.SIGSTOP)
    c.start()
    wait_until(lambda: c.get("/kv/colour").body == b"red", "c serves reads")
    expect("waits for b" in c.get("/readyz").text, "c does not wait for b:", c.get("/readyz"))
    expect("waits for b" in c.cli("doctor").text, "doctor does not name b")
    b.send_signal(signal.SIGCONT)
    c.wait_ready()


def silent_heir(context: Context) -> None:
    """A leaving node waits for a live node that is stalled, even if it has not written any key itself."""
    a, b = start_pair(context, *NO_DEATHS)
    expect(b.put("/kv/colour", "red").ok, "the write is refused")
    wait_until(lambda: a.get("/kv/colour").ok, "a has the key")
    b.send_signal(signal.SIGSTOP)
    a.send_signal(signal.SIGTERM)
    time.sleep(3)
    b.send_signal(signal.SIGCONT)
    expect(a.wait() == 0 and "nothing that must be handed over" in a.log(), "a has not waited for b")


def heir_crashes(context: Context) -> None:
    """A decommission succeeds only when the heir's disk has all writes, also the last steps of a command on a large key."""
    size = 40_000
    b = context.node("b", "--fsync", "no", data_dir=context.folder / "b-data")
    a = context.node("a", "--fsync", "everysec", join=[b], data_dir=context.folder / "a-data")
    a.wait_ready()
    b.wait_ready()

    def count_members(node: Node) -> list:
        with node.redis() as client:
            return client.pipeline([["SCARD", "old"], ["SCARD", "new"]])

    with a.redis() as client:
        for first in range(0, size, 1000):
            client.pipeline([["SADD", "old", *map(str, range(first, first + 1000))]])
        wait_until(lambda: count_members(b) == [size, 0], "b has the set")
        client.pipeline([["RENAME", "old", "new"]])
    left = a.cli("leave", "--decommission")
    b.kill()
    expect(left.ok, "the decommission has failed:", left.text)
    b.start()
    b.wait_ready()
    expect(count_members(b) == [0, size], "the heir has lost a part of the rename:", count_members(b))


def late_successor(context: Context) -> None:
    """The last holder of a key hands it to a node whose name is still reserved for the address of a killed process."""
    a, b = start_pair(context)
    expect(b.put("/kv/colour", "red").ok, "the write is refused")
    wait_until(lambda: a.get("/kv/colour").ok, "a has the key")
    b.kill()
    successor = context.node("b", join=[a], host="127.0.0.2")
    wait_until(lambda: successor.get("/members").json()["live"] == 2, "the successor has reached a")
    a.send_signal(signal.SIGTERM)
    wait_until(lambda: successor.get("/kv/colour").status != 503, "the successor serves reads")
    expect(successor.get("/kv/colour").body == b"red", "the key is lost")
    expect(a.wait() == 0, "a does not stop cleanly")
    successor.wait_ready()


def stranger_at_old_address(context: Context) -> None:
    """The last node of a cluster does not hand its keys to a stranger that has got the address of a former member."""
    a, b = start_pair(context, "--leave-timeout", "5s")
    b.stop()
    wait_until(lambda: a.get("/members").json()["live"] == 1, "a is alone")
    expect(a.put("/kv/colour", "red").ok, "the write is refused")
    stranger = Node(context.program, context.folder, "stranger")
    stranger.gossip_port = b.gossip_port
    stranger.start()
    stranger.wait_ready()
    a.stop()
    expect(stranger.get("/kv/colour").status == 404, "the clusters have merged")


def stranger_with_saved_name(context: Context) -> None:
    """A restarted node does not merge with a stranger that has the name and the address of a saved member."""
    a = context.node("a", data_dir=context.folder / "a")
    b = context.node("b", join=[a])
    b.wait_ready()
    a.stop()
    b.stop()
    a.start()
    a.wait_ready()
    b.join = []
    b.start()
    # A node without seeds waits ten seconds for others, in which the restarted node invites it three times.
    b.wait_ready()
    expect(b.get("/members").json()["live"] == 1, "the clusters have merged")


def decommissioned_node_moves(context: Context) -> None:
    """A restarted node names its unmet members, and a decommissioned node brings no member into its next cluster."""
    a = context.node("a")
    gone = context.node("gone", join=[a])
    mover = context.node("mover", join=[a], data_dir=context.folder / "mover")
    mover.wait_ready()
    wait_until(lambda: mover.get("/members").json()["live"] == 3, "the mover knows all members")
    mover.stop()
    gone.stop()
    mover.start()
    mover.wait_ready()
    expect("remembers gone from" in mover.cli("doctor").text, "doctor does not name the unmet member")
    expect(mover.cli("leave", "--decommission").ok and mover.wait() == 0, "the decommission has failed")
    mover.join = [context.node("other")]
    mover.start()
    mover.wait_ready()
    expect(mover.get("/members").json()["live"] == 2, "the clusters have merged")
    expect("remembers" not in mover.cli("doctor").text, "the node has kept its address book")


def time_limit(context: Context) -> None:
    """A leave ends at its limit although keys and messages still wait, and reports what it gave up."""
    a, b = start_pair(context, "--leave-timeout", "1s", *NO_DEATHS)
    b.send_signal(signal.SIGSTOP)
    with a.redis() as client:
        client.call("SET", "colour", "red")
        # These are too long for broadcasts. The first fills the queue for b, so the second waits in the node.
        for _ in range(2):
            client.call("PUBLISH", "news", bytes(19_000_000))
    left = a.cli("leave", "--timeout", "15s")
    expect(left.code == 3 and a.wait() == 0, "a has not left in time and with losses:", left.text)
    for loss in "no other member has all that it wrote", "gave up 1 published message", "to single members":
        expect(loss in left.text and loss in a.log(), f"the report lacks {loss!r}:", left.text)


def signal_with_loss(context: Context) -> None:
    """After a signal, the exit code tells whether keys are lost that should have survived."""
    a, b = start_pair(context, "--leave-timeout", "1s", *NO_DEATHS)
    b.send_signal(signal.SIGSTOP)
    expect(a.put("/kv/colour", "red").ok, "the write is refused")
    expect(a.stop() == 3, "a leave that has run out of time hides its loss")
    for name, folder, code in ("memory", None, 0), ("deleted", context.folder / "data", 3):
        node = context.node(name, data_dir=folder)
        node.wait_ready()
        expect(node.put("/kv/colour", "red").ok, "the write is refused")
        if folder:
            shutil.rmtree(folder)
        expect(node.stop() == code, f"the lone node {name} does not exit with {code}")


def former_seed(context: Context) -> None:
    """A node and a server forget an address that has left the name in --join."""
    enter_namespaces(network=True, mount=True)
    hosts = context.folder / "hosts"
    hosts.write_text("127.0.0.2 seeds\n")
    run("mount", "--bind", hosts, "/etc/hosts")
    seed = context.node("seed", host="127.0.0.2")
    name = f"seeds:{seed.gossip_port}"
    node = context.node("node", join=[name])
    node.wait_ready()
    cell = context.cell(["server"])
    server = cell["server"]
    server.join = [name]
    server.flags += ["--log", "debug"]
    cell.start()
    seed.stop()
    hosts.write_text("127.0.0.3 seeds\n")
    # A server heals too rarely for its silence to prove anything here.
    wait_until(lambda: f"former=[{seed.gossip_address}]" in server.log(), "the server forgets the address")
    with socket.create_server((seed.host, seed.gossip_port)) as stranger:
        # A node dials a missing seed every three seconds, and has two missing seeds at most.
        stranger.settimeout(10)

        def is_left_alone() -> bool:
            try:
                stranger.accept()[0].close()
            except TimeoutError:
                return True
            return False

        wait_until(is_left_alone, "the node stops dialling the address", timeout=15)


def wait_for_announced_servers(node: Node, *names: str) -> None:
    """Waits until exactly these members announce a cell. A server does so shortly after it has begun to serve."""

    def servers() -> set[str]:
        return {it["Node"] for it in node.get("/v1/catalog/nodes").json() if "coord-cell" in it["Meta"]}

    wait_until(lambda: servers() == set(names), lambda: f"the node lists the servers {names}, and not {servers()}")


def named_server_fails_early(context: Context) -> None:
    """A node uses the other servers of its cell if the server in --cell fails before the node's first request."""
    cell = context.cell(["a", "b", "c"])
    cell.start()
    node = context.node("node", "--cell", cell["a"].http_address, join=list(cell))
    node.wait_ready()
    wait_for_announced_servers(node, "a", "b", "c")
    cell["a"].kill()
    wait_for_announced_servers(node, "b", "c")
    answer = node.put("/v1/kv/job", "after", timeout=20)
    expect(answer.ok, "the write is refused although two servers run:", answer)


def vanished_cell_name(context: Context) -> None:
    """A node keeps using its cell after the server in --cell has stopped, and the name of that server has gone."""
    enter_namespaces(network=True, mount=True)
    hosts = context.folder / "hosts"
    hosts.write_text("127.0.0.1 server-a\n")
    run("mount", "--bind", hosts, "/etc/hosts")
    cell = context.cell(["a", "b", "c"])
    cell.start()
    node = context.node("node", "--cell", f"server-a:{cell['a'].http_port}", join=list(cell))
    node.wait_ready()
    wait_for_announced_servers(node, "a", "b", "c")
    expect(node.put("/v1/kv/job", "before").ok, "the first write is refused")
    hosts.write_text("")
    cell["a"].stop()

    def has_noticed() -> bool:
        node.get("/v1/status/leader")
        return "was not resolved" in node.log()

    wait_until(has_noticed, "the node looks the name up again")
    answer = node.put("/v1/kv/job", "after", timeout=20)
    expect(answer.ok, "the write is refused although two servers run:", answer)


def rebuilt_cell(context: Context) -> None:
    """If all servers in --cell belong to a new cell, `doctor` says to restart the node."""
    cell = context.cell(["a", "b"]).start()
    node = context.node("node", "--cell", ",".join(server.http_address for server in cell))
    wait_until(lambda: node.put("/v1/kv/job", "x").ok, "the node serves")
    for server in cell:
        server.kill()
        shutil.rmtree(context.folder / server.name)
    cell.start()
    wait_until(lambda: "restart this node" in node.cli("doctor").text, "doctor names the fix")


def long_server_tags(context: Context) -> None:
    """A server refuses tags that would hide its cell, and `doctor` names tags that leave no room for a fault."""
    server = context.cell(["a"])["a"]
    server.flags = ["--tag", "labels=" + "x" * 380]
    expect("shorten --tag" in run(*server.command_line(), "--check", check=False).text, "--check accepts the tags")
    server.start()
    expect(server.wait() == 1 and "shorten --tag" in server.log(), "the server accepts the tags")
    server.flags = ["--tag", "labels=" + "x" * 270]
    server.start()
    server.wait_ready()
    wait_until(lambda: "shorten --tag" in server.cli("doctor").text, "doctor names the tags")


def first_election(context: Context) -> None:
    """A folder that was moved before elections are turned on does not stop the rolling restart, but a lost store does."""
    voter = ["--election", "votes", "--expect", "3"]
    folder = context.folder / "b"
    a = context.node("a", *voter, data_dir=context.folder / "a")
    b = context.node("b", join=[a], data_dir=context.folder / "old")
    b.wait_ready()
    b.stop()
    b.data_dir = shutil.copytree(context.folder / "old", folder)
    b.start()
    b.wait_ready()
    b.flags += voter
    b.restart()
    b.wait_ready()
    b.stop()
    (folder / "store.redb").unlink()
    b.start()
    wait_until(lambda: "before it votes" in b.get("/readyz").text, "the node distrusts its vote")


def leaving_leader(context: Context) -> None:
    """With each algorithm, another node leads while the former leader still waits for an heir."""
    enter_namespaces(mount=True)
    for algorithm in ("bully", "ring", "zookeeper"):
        disk = context.folder / algorithm
        disk.mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=50m", "disk", disk)
        nodes: list[Node] = []
        for name in "abc":
            flags = ("--election", algorithm, "--expect", "3")
            nodes.append(context.node(f"{algorithm}-{name}", *flags, join=nodes[:1], data_dir=disk / name))
        expect_new_leader_during_leave(context, nodes, disk)
        for node in nodes:
            node.kill()


def expect_new_leader_during_leave(context: Context, nodes: list[Node], disk: Path) -> None:
    def find_leader() -> Node | None:
        names = {node.get("/leader").json()["leader"] for node in nodes}
        return next((node for node in nodes if names == {node.name}), None)

    for node in nodes:
        node.wait_ready()
    leader = wait_until(find_leader, "the nodes agree on a leader")
    expect(leader.put("/kv/colour", "red").ok, "the write is refused")
    # The disk counts as full, so nobody is an heir, but it still has room for votes.
    run("mount", "-o", f"remount,size={shutil.disk_usage(disk).used + (3 << 20)}", disk)
    wait_until(lambda: all("is full" in node.get("/readyz").text for node in nodes), "the disk is full")
    context.spawn(f"leave-{leader.name}", context.program, "leave", "--decommission", "--http", leader.http_address)
    wait_until(lambda: find_leader() not in (None, leader), "all three nodes report another leader")


def leave_inside_container(context: Context) -> None:
    """A node that is the first process of a container lets `kv-demo leave` in that container finish."""
    node = Node(context.program, context.folder, "a", wrapper=["unshare", "--pid", "--fork", "--kill-child"])
    node.start()
    node.wait_listening()
    first = Path(f"/proc/{node.pid}/task/{node.pid}/children").read_text().split()[0]
    output = run("nsenter", "-t", first, "-p", context.program, "leave", "--http", node.http_address, check=False)
    expect(output.ok and "has left" in output.text and node.wait() == 0, "the command was killed:", output)


if __name__ == "__main__":
    main(
        silent_node_at_start,
        silent_heir,
        heir_crashes,
        late_successor,
        stranger_at_old_address,
        stranger_with_saved_name,
        decommissioned_node_moves,
        time_limit,
        signal_with_loss,
        former_seed,
        named_server_fails_early,
        vanished_cell_name,
        rebuilt_cell,
        long_server_tags,
        first_election,
        leaving_leader,
        leave_inside_container,
    )
