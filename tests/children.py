#!/usr/bin/env python3
"""A command behaves under `lock`, `run`, `watch --exec` and a script check as it does alone, and never outlasts its lock.

Each situation runs first without this program, which shows that the expected result is the shell's own. Needs bash.
"""

import contextlib
import json
import os
import pty
import select
import shlex
import signal
import subprocess
import sys
import time
from pathlib import Path

from harness import (
    TIMEOUT_S,
    Context,
    Failure,
    expect,
    expect_throughout,
    main,
    require_programs,
    require_root,
    wait_until,
)

EXIT_BUSY = 75
# A job that writes the name of each signal that it receives, and ends at SIGTERM.
RECORDER = f"""#!{sys.executable}
import os, signal
names = ["SIGINT", "SIGQUIT", "SIGHUP", "SIGUSR1", "SIGUSR2", "SIGALRM", "SIGWINCH", "SIGTERM"]
numbers = [getattr(signal, name) for name in names]
signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
print(os.getpid(), file=open("started", "w"), flush=True)
while (info := signal.sigtimedwait(numbers, 60)) and info.si_signo != signal.SIGTERM:
    print(signal.Signals(info.si_signo).name, file=open("signals", "a"), flush=True)
"""


def state(pid: int) -> str:
    """Returns the kernel's letter for the state of a process, and `Z` for any process that has ended."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0]
    except OSError:
        return "Z"


class Trial:
    """One run of a situation, in a folder of its own. `wrapper` is the words before the command."""

    def __init__(self, context: Context, name: str, wrapper: list[str]) -> None:
        self.context, self.wrapper = context, wrapper
        self.folder = context.folder / name
        self.folder.mkdir()
        self.screen = ""
        self.terminal = None

    def write(self, name: str, script: str) -> None:
        (self.folder / name).write_text(script if script.startswith("#!") else f"#!/bin/bash\n{script}\n")
        (self.folder / name).chmod(0o700)

    def read(self, name: str) -> str:
        path = self.folder / name
        return path.read_text() if path.exists() else ""

    def wait_for(self, name: str) -> str:
        """Waits until a file has a complete line, and returns the file's text."""
        wait_until(lambda: self.read(name).endswith("\n"), lambda: f"`{name}` is written; {self.look()!r}")
        return self.read(name).strip()

    def line(self, command: str = "./job") -> str:
        """Returns the shell's words for a command under the wrapper."""
        return shlex.join([*self.wrapper, command])

    def start(self, *command: str, **options) -> subprocess.Popen:
        """Starts a command under the wrapper, without a terminal."""
        words = [*self.wrapper, *(command or ["./job"])]
        process = subprocess.Popen(words, cwd=self.folder, stdin=subprocess.DEVNULL, start_new_session=True, **options)
        self.context.defer(process.kill)
        return process

    def open_terminal(self, *command: str) -> None:
        """Starts an interactive shell, or another command, as the leader of a terminal's session."""
        leader, self.terminal = pty.fork()
        if leader == 0:
            # A test run in the background may have inherited these signals as ignored.
            for number in signal.SIGINT, signal.SIGQUIT, signal.SIGHUP, signal.SIGPIPE:
                signal.signal(number, signal.SIG_DFL)
            os.chdir(self.folder)
            words = command or ["bash", "--norc", "-i"]
            os.execvpe(words[0], words, {**os.environ, "HISTFILE": "history", "PS1": "ready> "})
        self.context.defer(self.close_terminal)

    def close_terminal(self) -> None:
        if self.terminal is not None:
            os.close(self.terminal)
            self.terminal = None

    def type(self, keys: str) -> None:
        if self.terminal is None:
            self.open_terminal()
        os.write(self.terminal, keys.encode())

    def look(self) -> str:
        """Returns all that the terminal has shown."""
        with contextlib.suppress(OSError):
            while self.terminal is not None and select.select([self.terminal], [], [], 0)[0]:
                self.screen += os.read(self.terminal, 4096).decode(errors="replace")
        return self.screen

    def wait_for_screen(self, text: str, count: int = 1) -> None:
        wait_until(lambda: self.look().count(text) >= count, lambda: f"{text!r} is in {self.screen!r}")


def expect_end(*pids: int | str) -> None:
    wait_until(lambda: all(state(int(pid)) == "Z" for pid in pids), f"the processes {pids} have ended")


def pager(trial: Trial) -> None:
    """A pager behind the command reads from the terminal while the command runs."""
    trial.write("job", "echo page; for _ in {1..600}; do [ -s key ] && break; sleep 0.05; done")
    trial.write("pager", "read -r line; echo $line >shown; read -r key </dev/tty; echo $key >key; cat")
    trial.type(f"{trial.line()} | ./pager; echo ${{PIPESTATUS[*]}} >status\n")
    trial.wait_for("shown")
    trial.type("q\n")
    expect(trial.wait_for("status") == "0 0" and trial.read("key") == "q\n", "the pager has failed:", trial.look())


def prompt(trial: Trial) -> None:
    """The command reads a password from the terminal."""
    trial.write("job", "read -rs -p 'password? ' word </dev/tty; echo $word >answer")
    trial.type(f"{trial.line()}\n")
    trial.wait_for_screen("password? ")
    trial.type("sesame\n")
    expect(trial.wait_for("answer") == "sesame", "the command has read something else")


def prompt_under_timeout(trial: Trial) -> None:
    """A prompt works in the process group that `timeout` creates."""
    trial.write("job", "echo >started; read -r word; echo $word >answer; exit 7")
    trial.type(f"{shlex.join(trial.wrapper)} timeout 60 ./job; echo $? >status\n")
    trial.wait_for("started")
    trial.type("sesame\n")
    expect(trial.wait_for("status") == "7" and trial.read("answer") == "sesame\n", "no answer:", trial.look())


def interrupted_script(trial: Trial) -> None:
    """Ctrl-C ends the script that has called the command."""
    trial.write("job", "echo >started; exec sleep 2")
    interrupt_script(trial, lambda: trial.wait_for("started"))


def interrupted_prompt(trial: Trial) -> None:
    """Ctrl-C at the command's prompt ends the calling script too."""
    trial.write("job", "read -r first </dev/tty; echo >started; exec cat /dev/tty")
    interrupt_script(trial, lambda: (trial.type("yes\n"), trial.wait_for("started")))


def interrupt_script(trial: Trial, wait_for_start) -> None:
    trial.write("script", f"echo >called\n{trial.line()}\ntouch went-on")
    trial.type("./script\n")
    trial.wait_for("called")
    wait_for_start()
    trial.type("\x03")
    trial.wait_for_screen("ready> ", 2)
    expect(not (trial.folder / "went-on").exists(), "the script has gone on after Ctrl-C")


def handled_keys(trial: Trial) -> None:
    """A command that handles Ctrl-C gets each signal once and goes on, even if its input is not the terminal."""
    trial.write("job", RECORDER)
    trial.type(f"{trial.line()} </dev/null; echo $? >status\n")
    job = int(trial.wait_for("started"))
    for count, key in enumerate("\x03\x03\x1c", 1):
        trial.type(key)
        wait_until(lambda count=count: trial.read("signals").count("\n") >= count, "the signal has arrived")
    time.sleep(0.2)
    os.kill(job, signal.SIGTERM)
    expect(trial.wait_for("status") == "0", "the exit code is", trial.read("status"))
    expect(trial.read("signals").split() == ["SIGINT", "SIGINT", "SIGQUIT"], "the job got", trial.read("signals"))


def suspension(trial: Trial) -> None:
    """Ctrl-Z stops the command and returns to the shell, and `fg` resumes the command with its terminal."""
    trial.write("job", "echo $$ >started; read -r word; echo $word >answer; exit 7")
    trial.type(f"{trial.line()}\n")
    job = int(trial.wait_for("started"))
    trial.type("\x1a")
    trial.wait_for_screen("Stopped")
    wait_until(lambda: state(job) == "T", "the command is stopped")
    trial.type("fg; echo $? >status\n")
    wait_until(lambda: state(job) != "T", "the command is resumed")
    trial.type("again\n")
    expect(trial.wait_for("status") == "7" and trial.read("answer") == "again\n", "`fg` has failed:", trial.look())


def hangup(trial: Trial) -> None:
    """The command ends with a terminal that has no shell, as under `ssh -t HOST COMMAND`."""
    trial.write("job", "echo $$ >started; exec sleep 60")
    trial.open_terminal(*trial.wrapper, "./job")
    job = trial.wait_for("started")
    trial.close_terminal()
    expect_end(job)


def suspension_without_shell(trial: Trial) -> None:
    """Ctrl-Z has no effect on a terminal without a shell, where nobody could resume the command."""
    trial.write("job", "echo >started; read -r word; echo $word >answer")
    trial.open_terminal(*trial.wrapper, "./job")
    trial.wait_for("started")
    trial.type("\x1a")
    trial.wait_for_screen("^Z")
    trial.type("on\n")
    expect(trial.wait_for("answer") == "on", "the command has read something else")


def killed_shell(trial: Trial) -> None:
    """A suspended command ends when its shell is killed."""
    trial.write("job", "echo $$ >started; exec sleep 60")
    trial.type(f"echo $$ >shell; {trial.line()}\n")
    job = trial.wait_for("started")
    trial.type("\x1a")
    trial.wait_for_screen("Stopped")
    # The keeper of `lock` needs a moment to notice the stop.
    time.sleep(1)
    os.kill(int(trial.read("shell")), signal.SIGKILL)
    expect_end(job)


def user_signals(trial: Trial, names: tuple[str, ...] = ("SIGHUP", "SIGINT", "SIGQUIT")) -> None:
    """A signal for the process that the caller has started reaches the command as the same signal."""
    trial.write("job", RECORDER)
    process, sent = trial.start(), []
    job = int(trial.wait_for("started"))
    for name in "SIGUSR1", "SIGUSR2", "SIGALRM", "SIGWINCH", *names:
        process.send_signal(getattr(signal, name))
        sent.append(name)
        wait_until(lambda: trial.read("signals").split() == sent, f"{name} has arrived")
    if names:
        process.terminate()
        expect(process.wait(TIMEOUT_S) == 0, "the exit status is", process.returncode)
    else:
        os.kill(job, signal.SIGTERM)


def exit_statuses(trial: Trial) -> None:
    """The caller sees the command's exit code, or its death by a signal."""
    deaths = [(f"ulimit -c 0; kill -{n} $$", -n) for n in (signal.SIGINT, signal.SIGKILL, signal.SIGSEGV)]
    for script, status in ("exit 0", 0), ("exit 130", 130), *deaths:
        found = trial.start("sh", "-c", script).wait(TIMEOUT_S)
        expect(found == status, f"`{script}` ends with", found)


def inheritance(trial: Trial) -> None:
    """The command inherits the ignored signals, the blocked signals and the open files of the caller, and no others."""

    def prepare() -> None:
        for number in signal.SIGHUP, signal.SIGUSR2:
            signal.signal(number, signal.SIG_IGN)
        signal.pthread_sigmask(signal.SIG_SETMASK, [signal.SIGUSR1, signal.SIGURG])

    def inspect(wrapper: list[str]) -> list[object]:
        def output(*command: str) -> list[str]:
            options = {"preexec_fn": prepare, "pass_fds": [extra.fileno()], "timeout": TIMEOUT_S}
            return subprocess.check_output([*wrapper, *command], text=True, **options).split()

        # The C library keeps the signals above 31 for itself.
        masks = output("grep", "-E", "^Sig(Blk|Ign)", "/proc/self/status")[1::2]
        return [[int(mask, 16) & 0x7FFFFFFF for mask in masks], output("ls", "/proc/self/fd")]

    with open(os.devnull) as extra:
        found, alone = inspect(trial.wrapper), inspect([])
    expect(found == alone, "the command has inherited", found, "instead of", alone)
    careless = trial.start("false", preexec_fn=lambda: signal.signal(signal.SIGCHLD, signal.SIG_IGN))
    expect(careless.wait(TIMEOUT_S) == 1 and trial.start("true").wait(TIMEOUT_S) == 0, "an exit code is lost")


def daemon(trial: Trial) -> None:
    """A process that a successful command leaves in the background goes on, and delays nobody."""
    trial.write("job", "sleep 60 & echo $! >started")
    expect(trial.start().wait(TIMEOUT_S) == 0, "the command has failed")
    sleeper = int(trial.wait_for("started"))
    expect_throughout(lambda: state(sleeper) != "Z", "the daemon runs", 0.2, 0.05)
    os.kill(sleeper, signal.SIGKILL)


def log_of_failure(trial: Trial) -> None:
    """The process that writes the log of a failed command may finish."""
    trial.write("job", "exec > >(sleep 0.2; cat >log); echo why; exit 1")
    expect(trial.start().wait(TIMEOUT_S) == 1 and trial.wait_for("log") == "why", "the log is", trial.read("log"))


SITUATIONS = [
    pager,
    prompt,
    prompt_under_timeout,
    interrupted_script,
    interrupted_prompt,
    handled_keys,
    suspension,
    hangup,
    suspension_without_shell,
    killed_shell,
    user_signals,
    exit_statuses,
    inheritance,
    daemon,
    log_of_failure,
]


def try_all(context: Context, wrapper_for, situations=SITUATIONS) -> None:
    """Runs the situations under the wrapper that `wrapper_for` returns for the name of each."""
    failures = []
    for situation in situations:
        trial = Trial(context, situation.__name__, wrapper_for(situation.__name__))
        try:
            situation(trial)
        except Failure as failure:
            failures.append(f"{situation.__name__}: {failure}")
        trial.close_terminal()
    expect(not failures, "\n".join(failures))


def alone(context: Context) -> None:
    """The situations describe how a command behaves without this program."""
    try_all(context, lambda _: [])


def lock_words(context: Context, address: str, key: str, *flags: str) -> list[str]:
    return [str(context.program), "lock", "--http", address, *flags, key, "--"]


def lock(context: Context) -> None:
    """All situations hold under `lock`."""
    server = context.cell(["a"]).start()["a"]
    try_all(context, lambda name: lock_words(context, server.http_address, name))


def run(context: Context) -> None:
    """All situations hold under `run`."""
    node = context.node("n", "--dev")
    node.wait_ready()
    try_all(context, lambda name: [str(context.program), "run", "job", "--http", node.http_address, "--"])


def watch(context: Context) -> None:
    """The situations that concern a single call hold for a handler of `watch --exec`."""

    def handler_signals(trial: Trial) -> None:
        # The handler's shell must replace itself, as the signals are for the process that the watch has started.
        trial.wrapper = ["sh", "-c", f'exec {shlex.join(trial.wrapper)} "exec $0"']
        user_signals(trial, ())

    def time_limit(trial: Trial) -> None:
        trial.write("job", "timeout 60 sleep 60 & echo $$ $! >started; wait")
        trial.wrapper = [*words[:-1], "--timeout", "1s", "--exec"]
        trial.start(stderr=subprocess.DEVNULL)
        expect_end(*trial.wait_for("started").split())

    node = context.node("n", "--dev")
    node.wait_ready()
    words = [str(context.program), "watch", "--http", node.http_address, "--exec"]
    try_all(context, lambda _: words, [prompt, interrupted_script, interrupted_prompt, handler_signals, time_limit])


def checks(context: Context) -> None:
    """A check is judged by its exit code, and its child processes end with it, at a timeout and when the node stops.

    A daemon that is just leaving the check's session survives.
    """
    trial = Trial(context, "checks", [])
    scripts = {
        "quick": ("30s", "sleep 60 & echo $! >$0.pids; echo fine"),
        "late": ("1s", "timeout 60 sleep 60 & a=$!; sleep 60 & echo $a $! >$0.pids; wait"),
        "daemon": ("30s", "(sleep 0.04; exec setsid sh -c 'sleep 0.5; echo >$0.pids' $0) >/dev/null 2>&1 &"),
        "running": ("60s", "sleep 60 & echo $! $$ >$0.pids; wait"),
    }
    for name, (timeout, script) in scripts.items():
        trial.write(name, script)
        check = {"args": [str(trial.folder / name)], "interval": "60s", "timeout": timeout}
        (context.folder / "services").mkdir(exist_ok=True)
        (context.folder / "services" / f"{name}.json").write_text(
            json.dumps({"service": {"name": name, "check": check}})
        )
    node = context.node("n", "--dev", "--services", context.folder / "services", "--script-checks")
    pids = {name: trial.wait_for(f"{name}.pids").split() for name in scripts}
    expect_end(*pids["quick"], *pids["late"])

    def has_passed() -> bool:
        found = node.get("/v1/agent/checks").json().values()
        return any((check["Status"], check["Output"].strip()) == ("passing", "fine") for check in found)

    wait_until(has_passed, "the quick check passes", timeout=10)
    node.stop()
    expect_end(*pids["running"])


def handled_interrupt(context: Context) -> None:
    """If a command exits with 0 after Ctrl-C, `lock` ends the command's workers, and `--hold` keeps the lock."""
    server = context.cell(["a"]).start()["a"]
    trial = Trial(context, "job", lock_words(context, server.http_address, "job", "--hold", "5m"))
    trial.write("job", "trap 'exit 0' INT; (trap '' INT; echo $BASHPID >started; exec sleep 60) & wait")
    trial.type(f"{trial.line()}\n")
    worker = trial.wait_for("started")
    trial.type("\x03")
    expect_end(worker)
    trial.wait_for_screen("the lock is kept")
    expect("Session" in server.get("/v1/kv/job").json()[0], "the lock was released")


def other_user(context: Context) -> None:
    """`lock` reports a command that it may not signal, instead of claiming to have ended it."""
    require_root()
    require_programs("setpriv")
    server = context.cell(["a"]).start()["a"]
    words = ["setpriv", "--bounding-set", "-kill", *lock_words(context, server.http_address, "job")]
    trial = Trial(context, "job", words)
    with (trial.folder / "output").open("w") as output:
        script = "echo $$; exec sleep 60"
        process = trial.start("setpriv", "--reuid", "65534", "sh", "-c", script, stdout=output, stderr=output)
    job = int(trial.wait_for("output"))
    context.defer(lambda: os.kill(job, signal.SIGKILL))
    server.request("DELETE", "/v1/kv/job")
    expect(process.wait(TIMEOUT_S) == 1 and "may still run" in trial.read("output"), trial.read("output"))


def stopped_holder(context: Context) -> None:
    """A stopped `lock` keeps its lock. If the lock is lost all the same, the command ends while `lock` is still stopped."""
    server = context.cell(["a"]).start()["a"]
    holders = {}
    for number in signal.SIGSTOP, signal.SIGTSTP, signal.SIGTTIN:
        trial = Trial(context, number.name, lock_words(context, server.http_address, number.name, "--ttl", "3s"))
        trial.write("job", "trap '' TSTP TTIN; setsid sleep 60 & echo $$ $! >started; wait")
        # The kernel ignores the terminal's stop signals in a group that has no parent in its session.
        process = subprocess.Popen(
            [*trial.wrapper, "./job"], cwd=trial.folder, process_group=0, stderr=subprocess.DEVNULL
        )
        context.defer(process.kill)
        holders[number] = process, trial.wait_for("started").split()
        os.killpg(process.pid, number)
        wait_until(lambda process=process: state(process.pid) == "T", "`lock` is stopped")

    def all_are_held() -> bool:
        return all("Session" in server.get(f"/v1/kv/{number.name}").json()[0] for number in holders)

    expect_throughout(all_are_held, "the locks are held", 4.5)
    expect(all(state(int(pid)) != "Z" for _, pids in holders.values() for pid in pids), "a command was ended")
    resumed, pids = holders.pop(signal.SIGSTOP)
    os.killpg(resumed.pid, signal.SIGCONT)
    rival = context.cli(*lock_words(context, server.http_address, "SIGSTOP", "--wait", "0")[1:], "true")
    expect(rival.code == EXIT_BUSY and resumed.poll() is None, "the resumed holder has lost its lock")
    # One signal kills both `lock` and its command, but not the process that has left the group.
    os.killpg(resumed.pid, signal.SIGKILL)
    expect_end(*pids)

    # `killall -STOP` would stop the helper processes too.
    for process, _ in holders.values():
        for helper in Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split():
            os.kill(int(helper), signal.SIGSTOP)
    server.request("DELETE", "/v1/kv/SIGTSTP")
    expect_end(*holders[signal.SIGTSTP][1])
    server.kill()
    expect_end(*holders[signal.SIGTTIN][1])
    for process, _ in holders.values():
        os.killpg(process.pid, signal.SIGCONT)
        expect(process.wait(TIMEOUT_S) == 1, "a holder that has lost its lock exits with", process.returncode)


def unread_errors(context: Context) -> None:
    """The command ends with its lock even if nobody reads standard error, as when a pager waits for a key."""
    server = context.cell(["a"]).start()["a"]
    trial = Trial(context, "full", lock_words(context, server.http_address, "job"))
    trial.write("job", "echo $$ >started; exec cat /dev/zero >&2")
    trial.start(stderr=subprocess.PIPE)
    job = trial.wait_for("started")
    server.request("DELETE", "/v1/kv/job")
    expect_end(job)


if __name__ == "__main__":
    main(alone, lock, run, watch, checks, handled_interrupt, other_user, stopped_holder, unread_errors)
