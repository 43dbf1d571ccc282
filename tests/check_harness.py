#!/usr/bin/env python3
"""The harness itself: other tests prove nothing if it hides a failure, passes a skipped test or leaks a process."""

import os
import sys
from pathlib import Path

from harness import SKIPPED, Context, Metrics, Output, RedisError, enter_namespaces, expect, main, run, wait_until

SCRIPT = """
from harness import *

def passes(context):
    pass

def fails(context):
    process = context.spawn("talker", "sh", "-c", "echo last words; exec sleep 600")
    wait_until(process.log, "the process writes")
    print(process.pid, context.folder)
    wait_until(lambda: False, "pigs fly", timeout=0)

def lacks(context):
    require_programs("no-such-program", need="CLIENTS")

main(passes, fails, lacks)
"""


def verdicts(context: Context) -> None:
    """Exit codes tell passed, failed and skipped scenarios apart, and a failure leaves logs but no process."""
    script = context.folder / "script.py"
    script.write_text(SCRIPT)

    def run_script(*names: str, required: str = "0") -> Output:
        env = {"PYTHONPATH": str(Path(__file__).resolve().parent), "RUMORMILL_REQUIRE_CLIENTS": required}
        return run(sys.executable, script, context.program, *names, env=env, check=False)

    expect(run_script("passes").code == 0, "a scenario cannot pass alone")
    expect(run_script("passes", "lacks").code == SKIPPED, "a missing program is not reported")
    expect(run_script("lacks", required="1").code == 1, "a required test was skipped")
    output = run_script()
    expect(output.code == 1 and "pigs fly" in output.stderr, "the failure is hidden:", output)
    expect("last words" in output.stderr, "the log is not shown:", output)
    pid, folder = output.stdout.splitlines()[1].split()
    expect(not Path(f"/proc/{pid}").exists() and not Path(folder).exists(), "the scenario left something behind")


def cell_and_node(context: Context) -> None:
    """A cell grows, changes its leader and restarts, and a node reaches it."""
    cell = context.cell(["a"]).start()
    cell.put("colour", "red")
    cell.add("b")
    cell.add("c")
    cell.start()
    expect(cell.transfer_leadership("b") is cell.leader(), "the leader is not the chosen one")
    expect(cell.create_session("c"), "the session has no id")
    with cell["c"].redis() as redis:
        replies = redis.pipeline([["SET", "n", 1], ["INCR", "n"], ["MGET", "n", "m"], ["NONSENSE"]])
    expect(replies[:3] == ["OK", 2, [b"2", None]] and isinstance(replies[3], RedisError), "wrong replies:", replies)
    cell["b"].kill()
    expect(cell["b"].get("/readyz").status == 0, "a dead server answers")
    expect(cell.leader().name != "b", "a dead server leads")
    cell["b"].restart()
    cell["b"].wait_ready()
    expect(cell["b"].cli("cell", "status").stdout, "the client command prints nothing")
    node = context.node("n", join=list(cell))
    wait_until(lambda: node.get("/v1/kv/colour?raw").body == b"red", "the node reads from the cell")
    expect(node.metrics().samples and cell["a"].metrics().samples, "there are no metrics")
    expect(node.stop() == 0, "the node did not stop in good order")


def metrics(_: Context) -> None:
    """Samples are found by name and labels."""
    parsed = Metrics('# TYPE a gauge\na 1\nb{name="x \\"}",le="+Inf"} 2.5\nb{name="y"} 3\n')
    expect((parsed.value("a"), parsed.value("b", name='x "}'), len(parsed.select("b"))) == (1, 2.5, 2), "wrong values")
    expect("c" not in parsed, "an absent metric is found")


def namespaces(context: Context) -> None:
    """A scenario gets a network and mounts of its own."""
    enter_namespaces(network=True, mount=True)
    for kind in "net", "mnt":
        expect(os.readlink(f"/proc/self/ns/{kind}") != os.readlink(f"/proc/{os.getppid()}/ns/{kind}"), "shared:", kind)
    disk = context.folder / "disk"
    disk.mkdir()
    run("mount", "-t", "tmpfs", "disk", disk)
    context.node("n", data_dir=disk / "n")


if __name__ == "__main__":
    main(verdicts, cell_and_node, metrics, namespaces)
