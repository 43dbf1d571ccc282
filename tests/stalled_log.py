#!/usr/bin/env python3
"""Nodes and servers go on working while nobody reads their log."""

import contextlib
import os

from harness import Context, Node, Server, expect, main, wait_until


def stall_output(context: Context, process: Node) -> None:
    """Makes the process write both of its outputs into a pipe that is full from the start."""
    path = context.folder / f"{process.name}.pipe"
    os.mkfifo(path)
    pipe = os.open(path, os.O_RDWR | os.O_NONBLOCK)
    with contextlib.suppress(BlockingIOError):
        while True:
            os.write(pipe, b"\n")
    process.wrapper = ["sh", "-c", 'exec "$@" >"$0" 2>&1', path]


def reader_never_reads(context: Context) -> None:
    """A node and a server start, take writes, and stop at SIGTERM."""
    server = Server(context.program, context.folder, "server", "--log", "trace", data_dir=context.folder / "data")
    node = Node(context.program, context.folder, "node", "--log", "trace", join=[server])
    for process in (server, node):
        stall_output(context, process)
        process.start()
        process.wait_ready()
    expect(node.put("/kv/colour", "red").ok, "the node takes no write")
    wait_until(lambda: node.put("/v1/kv/colour", "red").ok, "the cell takes a write")
    for process in (node, server):
        expect("rumormill_log_lines_lost_total" in process.metrics(), f"{process.name} does not count lost lines")
        expect(process.stop() == 0, f"{process.name} does not stop cleanly")


def error_at_start(context: Context) -> None:
    """A node that cannot start exits, although it cannot print the reason."""
    first = context.node("first")
    second = Node(context.program, context.folder, "second", ports=[first.gossip_port, first.http_port, 0])
    stall_output(context, second)
    second.start()
    expect(second.wait() == 1, "the node has another exit code")


if __name__ == "__main__":
    main(reader_never_reads, error_at_start)
