#!/usr/bin/env python3
"""A closed terminal stops a node in its foreground, but a background job with a log file survives it and still reloads."""

import contextlib
import os
import pty
import shlex
import signal
from pathlib import Path

from harness import Context, Node, expect, main, wait_until


class Job:
    """A node that an interactive shell starts. In `template`, `{}` stands for the node's command."""

    def __init__(self, context: Context, template: str) -> None:
        self.audit_log, pid_file = context.folder / "audit.log", context.folder / "pid"
        self.node = Node(context.program, context.folder, "n", "--dev", "--audit-log", self.audit_log)
        command = shlex.join(["sh", "-c", 'echo $$ >"$0"; exec "$@"', *map(str, [pid_file, *self.node.command_line()])])
        (context.folder / "start.sh").write_text(f"{command} >n.log 2>&1 &\nsleep 300\n")
        self.shell, self.terminal = pty.fork()
        if self.shell == 0:
            # A test run in the background may have inherited these signals as ignored.
            for number in signal.SIGINT, signal.SIGQUIT, signal.SIGHUP:
                signal.signal(number, signal.SIG_DFL)
            os.chdir(context.folder)
            os.execvpe("bash", ["bash", "--norc", "-i"], {**os.environ, "HISTFILE": str(context.folder / "history")})
        os.write(self.terminal, f"{template.format(command)}\n".encode())
        wait_until(self.node.is_ready, "the node is ready")
        self.pid = int(pid_file.read_text())
        context.defer(lambda: self.send_signal(signal.SIGKILL))

    def is_running(self) -> bool:
        """The node is not our child, so its id may be reused. Not every build of Python has `os.pidfd_open`."""
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            return bytes(self.audit_log) in Path(f"/proc/{self.pid}/cmdline").read_bytes()
        return False

    def send_signal(self, number: int) -> None:
        if self.is_running():
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def close_terminal(self) -> None:
        os.close(self.terminal)
        os.waitpid(self.shell, 0)

    def expect_reload(self) -> None:
        self.audit_log.unlink()
        self.send_signal(signal.SIGHUP)
        wait_until(self.audit_log.exists, "the node opens its audit log again")
        expect(self.node.is_ready(), "the signal has made the node leave")

    def expect_end(self) -> None:
        wait_until(lambda: not self.is_running(), "the node ends with its terminal")


def foreground(context: Context) -> None:
    """A node in the foreground reloads while its terminal is open, and ends with the terminal, even with a log file."""
    job = Job(context, "{} >n.log 2>&1")
    job.expect_reload()
    job.close_terminal()
    job.expect_end()


def foreground_that_ignores_keys(context: Context) -> None:
    """A node in the foreground ends with its terminal, even if it ignores the same signals as a script's background job."""
    job = Job(context, "trap '' INT QUIT; {} >n.log 2>&1")
    job.close_terminal()
    job.expect_end()


def foreground_without_input(context: Context) -> None:
    """The same holds for a node that ignores only Ctrl-C, and does not read from its terminal."""
    job = Job(context, "trap '' INT; {} </dev/null >n.log 2>&1")
    job.close_terminal()
    job.expect_end()


def background_on_screen(context: Context) -> None:
    """A background job that writes to its terminal ends with the terminal."""
    job = Job(context, "{} &")
    job.close_terminal()
    job.expect_end()


def background_with_log(context: Context) -> None:
    """A background job with a log file survives its terminal, and reloads afterwards."""
    job = Job(context, "{} >n.log 2>&1 &")
    job.close_terminal()
    job.expect_reload()


def background_of_script(context: Context) -> None:
    """The same holds for the background job of a script that runs in the foreground."""
    job = Job(context, "sh start.sh")
    job.close_terminal()
    job.expect_reload()


if __name__ == "__main__":
    main(
        foreground,
        foreground_that_ignores_keys,
        foreground_without_input,
        background_on_screen,
        background_with_log,
        background_of_script,
    )
