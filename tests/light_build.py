#!/usr/bin/env python3
"""The light build, which is the first argument, has the commands of the optimised build and works beside it."""

import re
from pathlib import Path

from harness import Cell, Context, Node, expect, main, run, wait_until

ADVICE = "`cargo install --locked --path kv-demo`"


def read_help(program: Path, *command: str) -> dict[tuple[str, ...], str]:
    """Returns the help of a command, and that of all commands below it."""
    text = run(program, *command, "--help").stdout
    pages = {command: text}
    for name in re.findall(r"^  ([a-z][a-z-]*)  +[A-Z]", text, re.MULTILINE):
        if name != "help" and run(program, *command, name, "--help", check=False).stdout not in ("", text):
            pages |= read_help(program, *command, name)
    return pages


def same_help(context: Context) -> None:
    """Every command has the same help in both builds."""
    light, optimised = read_help(context.program), read_help(context.args.optimised)
    expect({("node",), ("compare",), ("cell", "backup")} <= set(light), "commands are missing in", list(light))
    different = [command for command in light | optimised if light.get(command) != optimised.get(command)]
    expect(not different, "the help differs for", different)


def mixed_nodes(context: Context) -> None:
    """A light and an optimised node share their writes, and only the light node logs the advice."""
    light = context.node("light")
    optimised = Node(context.args.optimised, context.folder, "optimised", join=[light])
    optimised.start()
    for writer, reader in (light, optimised), (optimised, light):
        writer.wait_ready()
        expect(writer.cli("kv", "put", writer.name, "green").ok, "the write is refused")
        wait_until(lambda key=writer.name, at=reader: "green" in at.cli("kv", "get", key).stdout, "the write arrives")
    expect([node.log().count(ADVICE) for node in (light, optimised)] == [1, 0], "the wrong nodes give the advice")


def server_gives_advice(context: Context) -> None:
    """Only a light server logs the advice."""
    for name, program, count in ("light", context.program, 1), ("optimised", context.args.optimised, 0):
        server = Cell(program, context.folder, [name]).start()[name]
        expect(server.log().count(ADVICE) == count, f"the {name} server logs", server.log())


def add_arguments(parser) -> None:
    parser.add_argument("--optimised", type=Path, required=True, help="the program of the plain installation")


if __name__ == "__main__":
    main(same_help, mixed_nodes, server_gives_advice, add_arguments=add_arguments)
