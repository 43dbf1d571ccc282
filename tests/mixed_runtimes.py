#!/usr/bin/env python3
"""Members on tokio, mio, smol and the standard library's sockets form one cluster, also with a member of the latest release.

Pass the path of the example `flags` instead of the path of kv-demo. The example `flags_member` must lie beside it:

    cargo build -p rumormill-cluster -p rumormill-tokio --example flags --example flags_member
    tests/mixed_runtimes.py target/debug/examples/flags

`RUMORMILL_WHOLE=1 .ci/run runtimes` also builds the program for `--released`.
"""

import argparse
import os
import re
import signal
from pathlib import Path

from harness import Context, Process, expect, free_port, main, wait_until

RUNTIMES = ["mio", "smol", "std"]
OLD_KEY, NEW_KEY = "the first secret", "second-secret-16"
# Members do not broadcast a value of this length. The others must fetch it while its writer still runs.
LARGE_VALUE = "x" * 100_000


class Member:
    """A process with a named pipe as its standard input."""

    def __init__(self, context: Context, name: str, command: list[Path | str], voters: int) -> None:
        self.name, self.address = name, f"127.0.0.1:{free_port()}"
        pipe = context.folder / f"{name}.input"
        os.mkfifo(pipe)
        self.input = os.open(pipe, os.O_RDWR)
        (context.folder / name).mkdir()
        self.process = Process(
            [*command, name, self.address],
            context.folder / f"{name}.log",
            wrapper=["sh", "-c", 'exec "$@" <"$0"', pipe],
            env={"GOSSIP_KEY": OLD_KEY, "VOTERS": str(voters), "DATA_DIR": str(context.folder / name)},
        )

    def start(self, *seeds: Member) -> None:
        self.process.start(*(seed.address for seed in seeds))
        self.wait_for("joined")

    def enter(self, line: str) -> None:
        os.write(self.input, f"{line}\n".encode())

    def lines(self) -> list[str]:
        return self.process.log(latest_run=True).splitlines()

    def wait_for(self, line: str, times: int = 1) -> None:
        wait_until(lambda: self.lines().count(line) >= times, f"{self.name} prints {line[:60]!r}")

    def leader(self) -> str:
        return ["none", *re.findall(r"^leader: (.+)$", self.process.log(latest_run=True), re.MULTILINE)][-1]


def share_a_map(members: list[Member]) -> None:
    for member in members:
        member.enter(f"set {member.name} of-{member.name}")
    for reader in members:
        for writer in members:
            reader.wait_for(f"{writer.name} = of-{writer.name}")


def answer_each_other(members: list[Member]) -> None:
    for caller in members:
        for other in members:
            caller.enter(f"ask {other.name} {other.name}")
        caller.enter(f"ask-all {caller.name}")
    for caller in members:
        for other in members:
            caller.wait_for(f"answer: of-{other.name}")
            caller.wait_for(f"answer of {other.name}: of-{caller.name}")


def wait_for_one_leader(members: list[Member]) -> None:
    def agree() -> bool:
        leaders = {member.leader() for member in members}
        return len(leaders) == 1 and leaders <= {member.name for member in members}

    wait_until(agree, lambda: f"all know one leader, but they name {[member.leader() for member in members]}")


def rotate_key(members: list[Member], coordinator: Member) -> None:
    coordinator.enter(f"rotate {NEW_KEY}")
    coordinator.wait_for("rotated")
    for member in members:
        member.wait_for("keys stored: 1")


def hand_over_and_return(member: Member, others: list[Member]) -> None:
    """The member leaves right after a write. It can return only with the rotated key that it has stored."""
    member.enter(f"set last-of-{member.name} {LARGE_VALUE}\nleave")
    expect(member.process.wait() == 0, f"{member.name} did not leave cleanly")
    member.start(others[0])
    for reader in [*others, member]:
        reader.wait_for(f"last-of-{member.name} = {LARGE_VALUE}")


def one_cluster(context: Context) -> None:
    """All share a map, answer each other, elect one leader, rotate their key, hand their last writes over, and leave."""
    commands: dict[str, list[Path | str]] = {runtime: [context.program, runtime] for runtime in RUNTIMES}
    commands["tokio"] = [context.program.with_name("flags_member")]
    if context.args.released:
        commands["released"] = [context.args.released]
    by_name = {name: Member(context, name, command, len(commands)) for name, command in commands.items()}
    members = list(by_name.values())
    # Each member is the seed of the next one.
    for index, member in enumerate(members):
        member.start(*members[:index][-1:])

    share_a_map(members)
    answer_each_other(members)
    wait_for_one_leader(members)
    rotate_key(members, by_name["smol"])
    for member in members:
        hand_over_and_return(member, [other for other in members if other is not member])
    wait_for_one_leader(members)

    for index, number in enumerate([signal.SIGTERM, signal.SIGINT, signal.SIGTERM]):
        member, witnesses = members[index], members[index + 1 : len(RUNTIMES)]
        counts = [witness.lines().count(f"{member.name} has left") for witness in witnesses]
        member.process.send_signal(number)
        expect(member.process.wait() == 0, f"{member.name} did not leave cleanly on {number.name}")
        for witness, count in zip(witnesses, counts, strict=True):
            witness.wait_for(f"{member.name} has left", count + 1)


def errors_name_the_fix(context: Context) -> None:
    """On each runtime, a member that cannot run says what to change, and fails."""
    first = Member(context, "ada", [context.program, "mio"], 1)
    first.start()
    for runtime in RUNTIMES:
        for words, advice in [
            (["bob", first.address], "another port"),
            (["bob", "127.0.0.1:0", "nonsense"], "HOST:PORT"),
        ]:
            output = context.cli(runtime, *words, env={"DATA_DIR": str(context.folder / "unused")})
            expect(output.code == 1 and advice in output.stderr, f"the error lacks {advice!r}:", output)
        twin = Member(context, runtime, [context.program, runtime], 3)
        twin.process.command[2] = first.name
        twin.process.start(first.address)
        expect(twin.process.wait() == 1 and "choose another name" in twin.process.log(), "a taken name is no error")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--released", type=Path, help="the example `flags_member`, built against the latest release")


if __name__ == "__main__":
    main(one_cluster, errors_name_the_fix, add_arguments=add_arguments)
