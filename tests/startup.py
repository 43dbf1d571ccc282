#!/usr/bin/env python3
"""Long-running commands handle signals while they start, and know of seeds that are host names."""

import errno
import os
import signal
import socket
from pathlib import Path

from harness import Context, Node, Process, Server, expect, free_port, main, wait_until

EXIT_INTERRUPTED = 130


def open_when_read(pipe: Path) -> int:
    """Waits until a process reads a named pipe, and returns the writing end. The reader blocks until that is closed."""

    def try_open() -> int | None:
        try:
            return os.open(pipe, os.O_WRONLY | os.O_NONBLOCK)
        except OSError as error:
            if error.errno != errno.ENXIO:
                raise
            return None

    return wait_until(try_open, f"{pipe.name} is read")


def make_pipe(context: Context, name: str) -> Path:
    os.mkfifo(context.folder / name, 0o600)
    return context.folder / name


def start_blocked(context: Context, kind: type[Node], name: str, flag: str) -> tuple[Node, int]:
    """Starts a node or a server whose start-up blocks on reading the file of `flag`."""
    pipe = make_pipe(context, f"{name}.toml")
    member = kind(context.program, context.folder, name, flag, pipe, data_dir=context.folder / name)
    member.start()
    return member, open_when_read(pipe)


def finish_token(writer: int) -> None:
    os.write(writer, b"s3cret\n")
    os.close(writer)


def expect_exit(process: Process, code: int) -> None:
    expect(process.wait() == code, f"{process.log_path.stem} exits with", process.wait())


def servers_stop(context: Context) -> None:
    """A node or a server that is told to stop while it starts exits with 0, and starts again from the same directory."""
    for kind in Node, Server:
        for number in signal.SIGTERM, signal.SIGINT:
            member, writer = start_blocked(context, kind, f"{kind.subcommand}-{number.name}", "--http-token-file")
            member.send_signal(number)
            finish_token(writer)
            expect_exit(member, 0)
            member.flags = []
            member.start()
            member.wait_listening()
            member.kill()


def stuck_servers_stop(context: Context) -> None:
    """A signal also ends a start-up that never finishes, from the reading of the configuration on."""
    stuck = [
        start_blocked(context, kind, f"{kind.subcommand}{flag}", flag)[0]
        for kind in (Node, Server)
        for flag in ("--config", "--encrypt-key-file", "--http-token-file")
    ]
    for member in stuck:
        member.send_signal(signal.SIGTERM)
    for member in stuck:
        expect_exit(member, 0)


def servers_reload(context: Context) -> None:
    """SIGHUP during the start-up stops neither a node nor a server, and is handled afterwards."""
    for kind in Node, Server:
        member, writer = start_blocked(context, kind, kind.subcommand, "--http-token-file")
        member.send_signal(signal.SIGHUP)
        finish_token(writer)
        member.wait_listening()
        wait_until(lambda member=member: "nothing to reload" in member.log(), f"{member.name} handles SIGHUP")
        expect(member.stop() == 0, f"{member.name} does not stop cleanly")


def commands_stop(context: Context) -> None:
    """Other long-running commands exit as interrupted."""
    unused = f"127.0.0.1:{free_port()}"
    for command in (
        ["chat", "--group", "g", "--encrypt-key-file"],
        ["import", f"redis://{unused}", "--to", unused, "--password-file"],
    ):
        pipe = make_pipe(context, command[0])
        process = context.spawn(command[0], context.program, *command, pipe)
        open_when_read(pipe)
        process.send_signal(signal.SIGTERM)
        expect_exit(process, EXIT_INTERRUPTED)
    for name, *rest in ["top"], ["lock", "key", "--", "true"]:
        with socket.create_server(("127.0.0.1", 0)) as silent:
            silent.settimeout(30)
            process = context.spawn(
                name, context.program, name, "--http", f"127.0.0.1:{silent.getsockname()[1]}", *rest
            )
            with silent.accept()[0]:
                process.send_signal(signal.SIGTERM)
                # `lock` dies by the signal, as its command would.
                expect_exit(process, -signal.SIGTERM if name == "lock" else EXIT_INTERRUPTED)


def named_seeds(context: Context) -> None:
    """Nobody who was given a host name as a seed says that it has no seed."""
    cell = context.cell(["a", "b"])
    wan_ports = [free_port(), free_port()]
    for server, other, own_wan, other_wan in zip(cell, reversed(list(cell)), wan_ports, wan_ports[::-1], strict=True):
        server.join = [f"localhost:{other.gossip_port}"]
        server.flags += ["--wan-bind", f"127.0.0.1:{own_wan}", "--wan-join", f"localhost:{other_wan}"]
    cell.start()
    node = context.node("n", join=[f"localhost:{cell['a'].gossip_port}"])
    node.wait_ready()
    for member in *cell, node:
        expect("no seed" not in member.log(), f"{member.name} logs that it has no seed")
    # The name server does not exist, so the name stays unresolved.
    lost = context.node("lost", "--dns-server", f"127.0.0.1:{free_port()}", join=["_gossip._tcp.seeds.invalid"])
    findings = lost.cli("doctor").text
    expect("no seed has answered" in findings, "the doctor does not know of the seed:", findings)


if __name__ == "__main__":
    main(servers_stop, stuck_servers_stop, servers_reload, commands_stop, named_seeds)
