#!/usr/bin/env python3
"""The Rust tutorial and the README's section on linking the core work when they are followed literally.

The test reads the commands, the listings and the expected output from the pages. The paragraph before a code block says
what to do with the block, so the tutorial must keep these phrases:

    rust block    a file name such as `src/main.rs`    writes the file
    sh block      "in terminal 1"                      starts the command there; without the phrase, runs it to its end
    text block    "Type this line into terminal 1"     sends the block to the standard input of that terminal
    text block    "Terminals 1 and 2 print"            waits until their new output consists of these lines
    text block    "The command prints"                 compares the output of the last command
    no block      "Press Ctrl-C in terminal 1"         sends SIGINT, and waits for the exit

Only the ports differ from the pages: the test replaces them by free ports. It needs Cargo and access to crates.io, but
does not use the program that it is given.
"""

import argparse
import os
import re
import shlex
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from harness import (
    TIMEOUT_S,
    Context,
    Failure,
    expect,
    free_port,
    main,
    require_programs,
    run,
    use_secure_defaults,
    wait_until,
)

ROOT = Path(__file__).resolve().parents[1]
# A build at the lowest priority may have to share two cores with the rest of CI.
BUILD_TIMEOUT_S = 3600
TERMINALS = r"[Tt]erminals? (\d(?: and \d)?)"


class Paragraph(NamedTuple):
    """A paragraph of a page, with the code block that follows it, if there is one."""

    text: str
    language: str | None
    code: str | None


def read_paragraphs(page: str) -> Iterator[Paragraph]:
    ports = {port: str(free_port()) for port in set(re.findall(r"127\.0\.0\.1:([1-9]\d*)", page))}
    page = re.sub(r"(?<=127\.0\.0\.1:)[1-9]\d*", lambda found: ports[found[0]], page)
    count = 0
    for found in re.finditer(r"((?:^.+\n)+)(?:\n```(\w+)\n((?s:.*?))^```\n)?", page, re.M):
        count += found[2] is not None
        yield Paragraph(" ".join(found[1].split()), found[2], found[3])
    expect(2 * count == page.count("```"), "a code block has no paragraph before it, or no language")


def find_terminals(pattern: str, text: str) -> list[str]:
    found = re.search(pattern, text)
    return found[1].split(" and ") if found else []


def normalize(output: str) -> set[str]:
    """Returns the lines without durations. Members may be met in any order, and a watch may repeat a value."""
    return set(re.sub(r"finished in [\d.]+s", "finished", output).splitlines()) - {""}


class Shell:
    """The reader's working directory and environment."""

    def __init__(self, context: Context, directory: Path) -> None:
        self.context, self.directory = context, directory
        # All projects share one unoptimised build of their dependencies.
        target = context.args.target_dir or context.folder / "target"
        self.env = {"CARGO_TARGET_DIR": str(target), "CARGO_PROFILE_DEV_DEBUG": "0", "CARGO_TERM_COLOR": "never"}

    def command_line(self, command: str) -> list[str]:
        return ["bash", "-c", f"cd {shlex.quote(str(self.directory))} && {command}"]

    def run(self, command: str) -> str:
        if command.startswith("cd "):
            self.directory = (self.directory / command.removeprefix("cd ")).resolve(strict=True)
            return ""
        return run(*self.command_line(command), env=self.env, timeout=BUILD_TIMEOUT_S).text


class Terminal:
    """A command that keeps running, with a pipe as its keyboard."""

    def __init__(self, shell: Shell, name: str, command: str) -> None:
        self.name, self.compared_len = name, 0
        path = shell.context.folder / f"{name}.in"
        if not path.exists():
            os.mkfifo(path)
        # A pipe that is open for reading too never blocks its opener.
        self.keyboard = os.open(path, os.O_RDWR)
        shell.context.defer(lambda: os.close(self.keyboard))
        # Cargo replaces itself by the program, so signals reach the program.
        words = shell.command_line(f"exec {command} <{shlex.quote(str(path))}")
        self.process = shell.context.spawn(name, *words, env=shell.env)
        wait_until(self.has_finished_build, f"{name} has built its program", BUILD_TIMEOUT_S)

    def has_finished_build(self) -> bool:
        expect(self.process.is_running, f"{self.name} has exited:", self.output())
        return Path(f"/proc/{self.process.pid}/exe").resolve().parent.name == "debug"

    def output(self) -> str:
        return self.process.log(latest_run=True)

    def type(self, text: str) -> None:
        os.write(self.keyboard, text.encode())

    def expect_output(self, expected: str) -> None:
        """Waits until the output since the last comparison consists of the expected lines."""

        def matching_output() -> str | None:
            output = self.output()[self.compared_len :]
            return output if normalize(output) == normalize(expected) else None

        output = wait_until(matching_output, f"{self.name} prints {expected!r} and nothing else", 2 * TIMEOUT_S)
        self.compared_len += len(output)

    def wait_for_line(self, pattern: str) -> None:
        wait_until(lambda: re.search(pattern, self.output(), re.M), f"{self.name} prints {pattern}")

    def press_ctrl_c(self) -> None:
        expect(self.process.is_running, f"{self.name} has exited too early")
        self.process.send_signal(signal.SIGINT)
        code = self.process.wait()
        expect(code in (0, -signal.SIGINT), f"{self.name} exited with", code)


def follow_tutorial(shell: Shell) -> None:
    terminals: dict[str, Terminal] = {}
    last_output = ""
    for text, language, code in read_paragraphs((ROOT / "docs/tutorials/rust.md").read_text()):
        for number in find_terminals(f"Press Ctrl-C in {TERMINALS}", text):
            terminals[number].press_ctrl_c()
        if code is None:
            continue
        if language == "rust" and (path := re.search(r"`(\w+/\w+\.rs)`", text)):
            (shell.directory / path[1]).write_text(code)
        elif language == "sh" and (numbers := find_terminals(f"in {TERMINALS}", text)):
            terminals[numbers[0]] = Terminal(shell, f"terminal-{numbers[0]}", code.strip())
        elif language == "sh":
            for command in code.splitlines():
                last_output = shell.run(command)
        elif numbers := find_terminals(f"Type this line into {TERMINALS}", text):
            terminals[numbers[0]].type(code)
        elif numbers := find_terminals(f"{TERMINALS} print", text):
            for number in numbers:
                terminals[number].expect_output(code)
        elif "The command prints" in text:
            expect(normalize(last_output) == normalize(code), "the page shows", code, "instead of", last_output)
        else:
            raise Failure(f"this paragraph does not say what to do with its code block: {text}")
    expect(terminals, "the tutorial starts no member")
    expect(not any(it.process.is_running for it in terminals.values()), "the tutorial leaves a member running")


def follow_readme(shell: Shell) -> None:
    section = (ROOT / "README.md").read_text().split("\n## Link the core into a runtime\n")[1].split("\n## ")[0]
    blocks = [paragraph.code or "" for paragraph in read_paragraphs(section) if paragraph.language == "sh"]
    members: list[Terminal] = []
    for command in "".join(blocks).splitlines():
        if command.startswith("cargo run"):
            members.append(Terminal(shell, f"member-{len(members) + 1}", command))
            members[-1].wait_for_line(" joined at ")
        else:
            shell.run(command)
    ada, bob = members
    ada.wait_for_line("^bob joined")
    bob.wait_for_line("^ada joined")
    for name, sender, receiver in (("ada", ada, bob), ("bob", bob, ada)):
        sender.type(f"hello from {name}\n")
        receiver.wait_for_line(f"^{name}: hello from {name}")


def copy_repository(clone: Path) -> None:
    """The pages create projects beside the clone, so the test needs a clone in its scratch folder."""
    listing = run("git", "-C", ROOT, "ls-files", "-z", "--cached", "--others", "--exclude-standard").stdout
    for name in listing.split("\0"):
        if (ROOT / name).is_file():
            (clone / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, clone / name)


def follow_pages(context: Context) -> None:
    """Follows both pages in one scenario, so that they share a target directory."""
    require_programs("cargo", "git")
    clone = context.folder / "rumormill"
    copy_repository(clone)
    follow_tutorial(Shell(context, clone))
    follow_readme(Shell(context, clone))


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--target-dir", type=os.path.abspath, help="keeps the build here, to speed up the next run")


if __name__ == "__main__":
    use_secure_defaults()
    main(follow_pages, add_arguments=add_arguments)
