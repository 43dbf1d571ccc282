#!/usr/bin/env python3
"""Runs Valkey's own tests of data, transactions, scripts and messages at a cell and at a real redis-server, and compares.

Prints how many tests each passes, and the names of those that only one does, with the reasons in `only_redis.txt`. It
fetches nothing: VALKEY is a checkout of https://github.com/valkey-io/valkey, best of version 7.2, which is near
redis-server's.

Needs Debian's redis-server and tcl.

usage: suite.py VALKEY KV-DEMO [--servers N] [--units NAME,...] [--least PERCENT] [--details]
"""

import argparse
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from servers import free_ports, redis_server, serving

UNITS = (
    "type/string type/incr type/hash type/list type/set type/zset type/stream type/stream-cgroups"
    " expire scan keyspace multi scripting bitops bitfield sort protocol pubsub dump geo hyperloglog functions"
)
# Tests that need another server, the insides of one, another limit while it runs, or much memory.
TAGS = "-needs:debug -needs:repl -needs:config-maxmemory -needs:pfdebug -large-memory -slow"
# How long a unit may take.
RUN_TIMEOUT_S = 3600

# Scripts are run under a name that redis-server does not know, too.
CHANGED = {
    "foreach script_compatibility_api {server redis}": "foreach script_compatibility_api {redis}",
}

# A cell is set by flags. Most tests change settings before they come to what they are about.
MANNERS = """
proc ::redis::__method__config {id fd args} {
    ::redis::redis_write $fd "*[expr {[llength $args]+1}]\\r\\n\\$6\\r\\nCONFIG\\r\\n"
    foreach word $args { ::redis::redis_write $fd "\\$[string length $word]\\r\\n$word\\r\\n" }
    flush $fd
    if {$::redis::deferred($id)} { return }
    if {[catch {::redis::redis_read_reply $id $fd} said] && ![string match "*flags of*" $said]} { error $said }
    return $said
}
"""


def reasons():
    """Why only redis-server passes some tests: each reason stands before their names."""
    found, reason = {}, None
    for line in Path(__file__).with_name("only_redis.txt").read_text().splitlines():
        if line.startswith("  "):
            found[line.strip()] = reason
        else:
            reason = line
    return found


def run(checkout, unit, port):
    """Returns how often tests of each name passed, and what was said of the others."""
    command = ["tclsh", "tests/test_helper.tcl", "--host", "127.0.0.1", "--port", str(port), "--single", f"unit/{unit}"]
    command += ["--durable", "--ignore-encoding", "--ignore-digest", "--clients", "1", "--tags", TAGS]
    # By default all runs on a machine talk to the first one.
    command += ["--baseport", str(free_ports(1)[0])]
    env = {**os.environ, "TERM": "dumb"}
    log = checkout / "log"
    with open(log, "w") as out:
        # In a session of its own, so that all its processes end with it.
        tests = subprocess.Popen(command, cwd=checkout, env=env, stdout=out, start_new_session=True)
        timer = threading.Timer(RUN_TIMEOUT_S, os.killpg, (tests.pid, signal.SIGKILL))
        timer.start()
        tests.wait()
        timer.cancel()
    said = log.read_text(errors="replace")
    if tests.returncode < 0:
        said += f"\n[exception]: {unit} takes too long"
    passed = Counter(re.findall(r"^\[ok\]: (.*?)(?: \(\d+ ms\))?$", said, re.M))
    others = re.findall(r"^\[(?:err|exception)\]: .*(?:\n(?!\[|\d).*){0,6}", said, re.M)
    return passed, others


def main():
    parser = argparse.ArgumentParser(usage=__doc__.split("usage: ")[1])
    parser.add_argument("valkey", type=Path)
    parser.add_argument("program")
    parser.add_argument("--servers", type=int, default=1)
    parser.add_argument("--units", default=UNITS.replace(" ", ","))
    parser.add_argument("--least", type=float, default=97)
    parser.add_argument("--details", action="store_true", help="what was expected, and what came")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        folder = Path(folder)
        checkouts = [folder / "redis", folder / "cell"]
        for checkout in checkouts:
            shutil.copytree(args.valkey / "tests", checkout / "tests")
            scripts = checkout / "tests/unit/scripting.tcl"
            text = scripts.read_text()
            for before, after in CHANGED.items():
                text = text.replace(before, after)
            scripts.write_text(text)
        with open(checkouts[1] / "tests/support/util.tcl", "a") as file:
            file.write(MANNERS)
        # Tests are about answers, and redis-server keeps nothing on a disk here.
        cell = serving(args.program, folder, "abcde"[: args.servers], ["--fsync", "everysec"])
        with redis_server(folder) as (port, _), cell as cell:
            is_enough = compare(args, checkouts, [port, cell["a"].redis_port])
    sys.exit(not is_enough)


def compare(args, checkouts, ports):
    both, wanted, unexplained, why = 0, 0, 0, reasons()
    for unit in args.units.split(","):
        with ThreadPoolExecutor() as both_at_once:
            (theirs, _), (ours, details) = both_at_once.map(run, checkouts, [unit] * 2, ports)
        common = (theirs & ours).total()
        both, wanted = both + common, wanted + theirs.total()
        print(f"{unit}: redis-server passes {theirs.total()}, both {common}", flush=True)
        for name in (theirs - ours).elements():
            print(f"  only redis-server: {name}: {why.get(name, 'WITHOUT A REASON')}")
            unexplained += name not in why
        for name in (ours - theirs).elements():
            print(f"  only the cell: {name}")
        if args.details:
            print("\n".join(details), flush=True)
    share = 100 * both / max(wanted, 1)
    print(f"of {wanted} tests that redis-server passes, the cell passes {both}: {share:.1f} %")
    print(f"{unexplained} of the others are without a reason")
    return wanted > 0 and share >= args.least and unexplained == 0


if __name__ == "__main__":
    main()
