#!/usr/bin/env python3
"""Answers by the DNS, of a node beside dnsmasq, which has the same names in a file: 10 000 services of 1000 names, told
by ten nodes. Both answer in one thread. What counts is the processor time of that thread, so other work on the machine
does not matter much; they take turns. Needs Debian's dnsperf and dnsmasq-base.

usage: dns.py PATH-TO-KV-DEMO [--runs N] [--seconds N]
"""

import argparse
import json
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

NODES = 10
NAMES = 1000
# Ports below those that systems give away: gossip, HTTP, the DNS of the node, and that of dnsmasq.
GOSSIP, HTTP, NODE, DNSMASQ = 17900, 17920, 17940, 17941


def addr(node, name):
    return f"10.{node}.{name // 250}.{name % 250 + 1}"


def start_node(kv, folder, number):
    services = folder / f"services-{number}"
    services.mkdir()
    all_ = [{"name": f"web{name}", "port": 80, "address": addr(number, name)} for name in range(NAMES)]
    (services / "all.json").write_text(json.dumps({"services": all_}))
    command = [kv, "node", "--in-memory", "--name", f"n{number}", "--bind", f"127.0.0.1:{GOSSIP + number}"]
    command += ["--http", f"127.0.0.1:{HTTP + number}", "--services", services]
    command += ["--dns", f"127.0.0.1:{NODE}"] if number == 0 else ["--join", f"127.0.0.1:{GOSSIP}"]
    with open(folder / f"node-{number}.log", "w") as log:
        return subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=log)


def start_dnsmasq(folder):
    lines = [f"{addr(node, name)} web{name}.service.consul\n" for node in range(NODES) for name in range(NAMES)]
    (folder / "hosts").write_text("".join(lines))
    command = ["dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--port", str(DNSMASQ), "--no-resolv"]
    command += ["--listen-address=127.0.0.1", "--bind-interfaces", "--no-hosts", f"--addn-hosts={folder}/hosts"]
    with open(folder / "dnsmasq.log", "w") as log:
        return subprocess.Popen([*command, "--user=", "--pid-file="], stdout=log, stderr=log)


def wait_for_services():
    """Until the node that is asked has those of all."""
    for _ in range(600):
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{HTTP}/services") as answer:
                found = json.load(answer)
            if len(found) == NAMES and all(it["count"] == NODES for it in found):
                return
        except OSError:
            pass
        time.sleep(0.1)
    sys.exit("the node does not get to know all services")


def spent(pid, thread):
    """The processor time of a thread, in seconds."""
    for task in Path(f"/proc/{pid}/task").iterdir():
        if (task / "comm").read_text().strip() == thread:
            return int((task / "schedstat").read_text().split()[0]) / 1e9
    sys.exit(f"process {pid} has no thread {thread}")


def measure(server, port, questions, seconds):
    """Answers in a second of a core, and in a second."""
    before = spent(*server)
    command = ["dnsperf", "-s", "127.0.0.1", "-p", str(port), "-d", questions, "-l", str(seconds), "-q", "200"]
    said = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    answers = int(re.search(r"NOERROR (\d+) \(100.00%\)", said)[1])
    return answers / (spent(*server) - before), float(re.search(r"Queries per second: +([\d.]+)", said)[1])


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("kv", type=Path)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=3)
    options = parser.parse_args()
    for tool in ["dnsperf", "dnsmasq"]:
        if not shutil.which(tool):
            sys.exit(f"no {tool}: apt-get install dnsperf dnsmasq-base")
    children = []
    with tempfile.TemporaryDirectory() as folder:
        folder = Path(folder)
        questions = folder / "questions"
        questions.write_text("".join(f"web{name}.service.consul A\n" for name in range(NAMES)))
        try:
            children += [start_node(options.kv.resolve(), folder, number) for number in range(NODES)]
            children.append(start_dnsmasq(folder))
            wait_for_services()
            servers = {
                "kv-demo": ((children[0].pid, "dns"), NODE),
                "dnsmasq": ((children[-1].pid, "dnsmasq"), DNSMASQ),
            }
            runs = [
                {name: measure(*server, questions, options.seconds) for name, server in servers.items()}
                for _ in range(options.runs)
            ]
        finally:
            for child in children:
                child.kill()
                child.wait()
    for name in servers:
        of_core, by_clock = (statistics.median(run[name][it] for run in runs) for it in (0, 1))
        print(f"{name}: {of_core:,.0f} answers in a second of a core, {by_clock:,.0f} in a second")


if __name__ == "__main__":
    main()
