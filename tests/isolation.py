#!/usr/bin/env python3
"""`/readyz?connected` fails while a node is alone after losing other nodes, and plain `/readyz` only warns."""

from harness import Context, Node, expect, expect_throughout, main, wait_until

QUICK = ("--preset", "local", "--interval", "50ms")


def start_pair(context: Context, **options) -> tuple[Node, Node]:
    one = context.node("one", *QUICK, **options)
    two = context.node("two", *QUICK, join=[one])
    two.wait_ready()
    wait_until(lambda: is_connected(one) and one.get("/members").json()["live"] == 2, "the nodes list each other")
    return one, two


def is_connected(node: Node) -> bool:
    return node.get("/readyz?connected").ok


def wait_isolated(node: Node) -> None:
    wait_until(lambda: "alone after losing two" in node.get("/readyz?connected").text, "the probe names the lost node")
    expect(node.get("/readyz?connected").status == 503, "the strict probe succeeds")
    plain = node.get("/readyz")
    expect(plain.ok and plain.text.startswith("the node is ready\nbut "), "the plain probe has changed:", plain)


def peer_returns(context: Context) -> None:
    """The diagnosis has a note on the state, which ends when a node returns."""
    one, two = start_pair(context)
    two.kill()
    wait_isolated(one)
    notes = [it["what"] for it in one.get("/status?findings").json()["findings"] if it.get("is_note")]
    expect(any("alone after losing two" in note for note in notes), "the diagnosis has no note:", notes)
    two.start()
    wait_until(lambda: is_connected(one), "the node is connected again")


def peer_is_forgotten(context: Context) -> None:
    """The state survives a restart with a data directory, and ends when the lost node is forgotten."""
    one, two = start_pair(context, data_dir=context.folder / "data")
    two.kill()
    wait_isolated(one)
    one.restart()
    one.wait_ready()
    wait_isolated(one)
    expect(one.cli("forget", "two").ok, "the lost node is unknown")
    expect_throughout(lambda: is_connected(one), "the node counts as connected", 1)


def peer_leaves(context: Context) -> None:
    """A node whose peer has left is not cut off."""
    one, two = start_pair(context)
    two.stop()
    wait_until(lambda: one.get("/members").json()["live"] == 1, "the node is alone")
    expect_throughout(lambda: is_connected(one), "the node counts as connected", 1)


if __name__ == "__main__":
    main(peer_returns, peer_is_forgotten, peer_leaves)
