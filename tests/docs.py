#!/usr/bin/env python3
"""Runs the shell blocks of README.md, SECURITY.md and docs/, and fails for a command that is unaccounted for.

- A *walk* types the commands of some sections as a reader would, in a network and a folder of its own.
- ELSEWHERE names the test that runs a command, NOT_RUN the reason why none does.
- Every `kv-demo` command, also one inside a sentence, must have subcommands and flags that the program knows.
- docs/reference/diagnosis.md must explain each alert and each verdict of `doctor`, and no other. Its metrics must exist,
  and docs/reference/metrics.md must explain every metric.

Needs user namespaces or root, iproute2, curl, dig, serf, and the program `sim` beside KV-DEMO. Without them it
is skipped, unless RUMORMILL_REQUIRE_HOSTS=1 makes that a failure.

usage: docs.py KV-DEMO [--only WALK,...] [--list]
"""

import argparse
import http.client
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from harness import skip, use_secure_defaults, wait_until

ROOT = Path(__file__).resolve().parents[1]
PAGES = ["README.md", "SECURITY.md", "CHANGELOG.md", *(str(page.relative_to(ROOT)) for page in sorted(ROOT.glob("docs/**/*.md")))]
TIMEOUT_S = 60
WALK_TIMEOUT_S = 400
WALKS_AT_ONCE = 4
# The sections of the benchmarks that a walk measures in small sizes.
SMALL_SECTIONS = ("matching-loses", "deaths", "mass-start", "mass-death", "elections", "multicast")
# The walks that run the program `sim`.
SIM_WALKS = {"simulations", "benchmarks"}

# Page or section, pattern for its commands, and the file that runs them, perhaps with smaller numbers.
ELSEWHERE = [
    ("README.md", r"^cargo (quick|all-tests|test --workspace|run --locked -p kv-lab -- experiment|install cargo-fuzz)|^mkdir -p fuzz/", ".ci/run"),
    ("README.md", r"^cargo install .* --profile light", ".ci/steps/long.sh"),
    ("docs/tutorials/operators.md", r"^cargo install .* --profile light", ".ci/steps/long.sh"),
    ("README.md#link-the-core-into-a-runtime", r"^cargo |^cp ", "tests/rust_tutorial.py"),
    ("docs/tutorials/rust.md", r"", "tests/rust_tutorial.py"),
    ("docs/README.md", r"^mdbook build", "tests/book.py"),
    ("docs/how-to/deploying.md", r"^deploy/image.sh|^sudo install --owner 65532", "deploy/test.sh"),
    ("docs/how-to/deploying.md#packages", r"packages.sh|apt install", "deploy/test-package.sh"),
    ("docs/how-to/experiment.md", r"^kv-demo experiment --hosts", "tests/hosts_ssh.sh"),
    ("docs/how-to/experiment.md#run-a-topology-by-hand", r"^kv-demo topology|kv-demo node --config cube|^curl", "tests/two_hosts.sh"),
    ("docs/validation.md", r"-- fields", "lab/swarm/tests/fields.rs"),
    ("docs/hacking.md", r"^cargo (test|quick|all-tests|build)|^runtime-mio/tests/|^tests/crash.py|sim (mutants|explore)", ".ci/run"),
    ("docs/hacking.md", r"^cd fuzz|^mkdir -p found|fuzz run", ".ci/run"),
    ("docs/how-to/migrating.md", r"^kv-demo import", "tests/redis/import.py"),
]

# Page or section, pattern for its commands, and the reason.
NOT_RUN = [
    ("docs/how-to/deploying.md", r"^docker |^export KV_DEMO_KEYS|^curl 'http://127.0.0.1:3050", "needs a Docker engine; deploy/test.sh runs the image without one"),
    ("docs/how-to/deploying.md", r"^kubectl ", "needs Kubernetes; deploy/check.py gives the manifests' flags to the program"),
    ("docs/how-to/deploying.md", r"sudo |^journalctl|^kv-demo members --token-file token$", "changes this machine's systemd; deploy/check.py verifies the units"),
    ("docs/how-to/upgrading.md", r"^sudo systemctl|^until ", "restarts this machine's systemd units; tests/rolling.py and tests/cell_upgrade.py restart one by one"),
    ("docs/benchmarks.md", r"^lab/benchmarks/run.py(?! --list$)", "a benchmark: minutes of an idle machine, or a build of its own"),
    ("docs/hacking.md", r"^\.ci/run", "runs this script"),
    ("docs/hacking.md", r"^\./(coverage|choose).sh", "needs the finds of a long fuzzing run"),
    ("docs/hacking.md", r"^lab/regressions/", "builds the libraries twice, and is the long part `regressions` of .ci/run"),
    ("docs/hacking.md", r"^lab/mutants/", "changes the sources, and builds the core dozens of times"),
    ("docs/hacking.md", r"^RUMORMILL_REWRITE=1 ", "rewrites committed files; .ci/run runs the same tests without the variable"),
    ("docs/hacking.md", r"suite.py", "needs a checkout of Valkey"),
    ("docs/hacking.md", r"^cargo bench", "a benchmark: minutes of an idle machine"),
]


# ── Reading the pages ────────────────────────────────────────────────────────────────────────────


class Command(NamedTuple):
    page: str
    line: int
    anchor: str
    text: str

    def __str__(self):
        return f"{self.page}:{self.line}: {self.text}"


def read_commands(page):
    """Yields the commands in a page's shell blocks, without comments and with continued lines joined."""
    anchor, language, pending = "", None, ""
    for number, line in enumerate((ROOT / page).read_text().splitlines(), 1):
        line = line.strip()
        if line.startswith("```"):
            assert language is not None or line[3:], f"{page}:{number}: name the block's language"
            language = line[3:] if language is None else None
        elif language is None and re.match(r"#+ ", line):
            anchor = re.sub(r"[^\w-]", "", line.lstrip("# ").lower().replace(" ", "-"))
        elif language in ("sh", "bash", "shell", "console"):
            pending += re.sub(r"(^|\s+)#( .*)?$", "", line)
            if pending.endswith("\\"):
                pending = pending[:-1]
            elif pending:
                yield Command(page, number, anchor, pending)
                pending = ""


COMMANDS = [command for page in PAGES for command in read_commands(page)]


def find_rule(rules, command):
    places = (command.page, f"{command.page}#{command.anchor}")
    return next((rule for rule in rules if rule[0] in places and re.search(rule[1], command.text)), None)


def section(link):
    """Returns the commands below a heading that a walk has to run; without an anchor, those of the whole page."""
    page, _, anchor = link.partition("#")
    found = [it for it in COMMANDS if it.page in (page, f"docs/{page}") and anchor in ("", it.anchor)]
    found = [it for it in found if not find_rule(ELSEWHERE + NOT_RUN, it)]
    assert found, f"{link} has no commands to run"
    return found


# ── Typing commands ──────────────────────────────────────────────────────────────────────────────

# Commands that keep their terminal.
SERVER = re.compile(r"\bkv-demo (node|cell --|chat|watch|kv watch)|--watch|^serf agent")


def http_get(address, path):
    """Returns status and body, or status 0 if nothing answers."""
    connection = http.client.HTTPConnection(address, timeout=5)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()
    except OSError:
        return 0, ""
    finally:
        connection.close()


def has_listeners():
    return bool(subprocess.run(["ss", "-Htuln"], capture_output=True, check=True).stdout)


class Machine:
    """Terminals in one folder. Variables that a command sets are there for the next one."""

    def __init__(self):
        self.done = []
        self.servers = []
        self.groups = []

    def spawn(self, text, **options):
        log = Path(f".log{len(self.groups)}")
        with log.open("wb") as out:
            script = f"set -a -o pipefail; . ./.variables; {text}\nstatus=$?; export -p >.variables; exit $status"
            process = subprocess.Popen(["bash", "-c", script], stdout=out, stderr=out, start_new_session=True, **options)
        self.groups.append(process.pid)
        return process, lambda: log.read_text(errors="replace")

    def run(self, text, shows=""):
        """Repeats a command until it succeeds and its output matches, since clusters take a moment. Returns the output."""
        output = ""

        def succeeds():
            nonlocal output
            self.check_servers()
            process, read = self.spawn(text, stdin=subprocess.DEVNULL)
            status = process.wait(TIMEOUT_S)
            output = read()
            # 2 stands for wrong arguments, 127 for an unknown command: waiting cures neither.
            assert status not in (2, 127), f"{text}\n{output}"
            return status == 0 and re.search(shows, output, re.S)

        wait_until(succeeds, lambda: f"{text}\nshould succeed and show {shows!r}:\n{output}", TIMEOUT_S, 0.2)
        return output

    def start(self, text, shows=""):
        """Starts a command that keeps running, and waits for its HTTP port or else for `shows`. Returns its output."""
        process, read = self.spawn(text, stdin=subprocess.PIPE)
        self.servers.append((text, process, read))
        # A line for a chat; all others ignore their input.
        os.write(process.stdin.fileno(), b"hello\n")
        role = re.search(r"kv-demo (node|cell) ?(?!.*--config)", text)
        port = re.search(r"--http \S+:(\d+)", text)
        address = role and f"127.0.0.1:{port[1] if port else dict(node=30500, cell=8500)[role[1]]}"

        def is_up():
            self.check_servers()
            return http_get(address, "/")[0] if address else re.search(shows, read(), re.S)

        wait_until(is_up, lambda: f"{text}\nshould start and show {shows!r}:\n{read()}", TIMEOUT_S, 0.2)
        return read()

    def check_servers(self):
        for text, process, read in self.servers:
            assert process.poll() is None, f"{text}\nhas ended:\n{read()}"

    def stop(self):
        """Ends all that the commands have started."""
        self.check_servers()
        for group in self.groups:
            try:
                os.killpg(group, signal.SIGKILL)
            except ProcessLookupError:
                pass
        self.servers = []
        wait_until(lambda: not has_listeners(), "ports are free", TIMEOUT_S, 0.2)

    def type(self, commands, shows=(), replace=()):
        """Runs commands of a page, and returns the last one's output.

        `shows` maps a part of a command to a pattern for its output. `replace` maps patterns, such as placeholders, to
        their values.
        """
        commands, shows = section(commands) if isinstance(commands, str) else commands, dict(shows)
        for part in shows:
            assert any(part in command.text for command in commands), f"no command contains {part!r}"
        for command in commands:
            text = command.text
            for pattern, value in dict(replace).items():
                text = re.sub(pattern, value, text)
            pattern = next((shows[part] for part in shows if part in command.text), "")
            is_server = SERVER.search(text) and not re.search(r"&( *done)?$|--check\b(?! http)", text)
            output = (self.start if is_server else self.run)(text, pattern)
            self.done.append(command)
        return output

    def type_each(self, commands, **options):
        """Runs commands that are alternatives, or meant for different machines, each on a fresh machine."""
        for command in section(commands) if isinstance(commands, str) else commands:
            self.type([command], **options)
            self.stop()

    def write_script(self, name, text):
        Path(name).write_text(f"#!/bin/sh\n{text}\n")
        Path(name).chmod(0o755)


# ── Walks ────────────────────────────────────────────────────────────────────────────────────────

WALKS = {}


def walk(function):
    WALKS[function.__name__] = function
    return function


def start_seed(m, flags="--insecure gossip"):
    """Starts the node that the pages call seed.example.org."""
    m.start(f"kv-demo node --dev --name seed --bind 192.0.2.9:7946 --http 127.0.0.1:30599 {flags}")


# Leaves the gossip port of the seed's address to the seed.
BESIDE_SEED = {r"--join seed": "--bind 192.0.2.1:7946 --join seed"}


def read_sample(page, command):
    """Returns the first block of output that follows a command on a page."""
    return re.search(rf"{command}.*?```text\n(.*?)\n```", (ROOT / page).read_text(), re.S)[1]


@walk
def readme(m):
    m.type([it for it in section("README.md#try-it") if it.text.startswith("kv-demo")], shows={"kv get": "^green"})
    m.stop()

    keygen, first, second, put, *reads = section("README.md#run-nodes-on-two-machines")
    # Both nodes share one folder here, so the key needs no copy.
    m.type([keygen], replace={" && scp .*": ""})
    m.type([first, put], replace={"--name one": "--name one --bind 192.0.2.1:7946"})
    m.type([second], replace={"kv-data": "kv-data-two", "$": " --bind 192.0.2.2:7946 --http 127.0.0.1:30502"})
    m.type(reads, shows={"kv get": "^green", "members": "one.*alive.*two.*alive"}, replace={"$": " --http 127.0.0.1:30502"})


def mask_variable_parts(output):
    """Returns the words of a command's output, without the parts that differ from run to run."""
    output = re.sub(r"the lock on .* waits in the queue", "", output)
    # Rules of tables, durations, incarnations and ids, the version, fencing tokens, and the order of the servers.
    variable = r"─+|\b\d+ m?s\b|\b[0-9a-f]{10,}\b|(?<=kv-demo )\S+|(?<=token )\d+|\bs\d\b|:820\d"
    return re.sub(variable, "*", output).split()


@walk
def tutorial(m):
    """Types the blocks of the operator's tutorial into one shell, and compares their output with the page's."""
    page = "docs/tutorials/operators.md"
    shell = subprocess.Popen(["bash"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    log, outputs = Path(".block").resolve(), {}

    def shows(block, sample):
        print(f"{{ {block}\n}} </dev/null >{log} 2>&1; echo $?", file=shell.stdin, flush=True)
        status = int(shell.stdout.readline())
        outputs[block] = log.read_text()
        return status == 0 and (not sample or mask_variable_parts(outputs[block]) == mask_variable_parts(sample))

    for block, sample in re.findall(r"```sh\n(.*?)\n```(?:\n\n```text\n(.*?)\n```)?", (ROOT / page).read_text(), re.S):
        if block.startswith("cargo install"):
            continue
        if not sample:
            assert shows(block, ""), f"{block}\n{outputs[block]}"
            continue
        # Where the page tells the reader to wait, the walk repeats the block.
        wait_until(lambda: shows(block, sample), lambda: f"{block}\nshould show:\n{sample}\nbut shows:\n{outputs[block]}", TIMEOUT_S, 0.2)
        if "critical" in sample:
            dig = next(it for it in outputs if it.startswith("dig "))
            assert shows(dig, "") and not outputs[dig], f"DNS still returns a critical service: {outputs[dig]}"
    first, second = map(int, re.findall(r"start with token (\d+)", "".join(outputs.values())))
    assert first < second, f"the fencing token went from {first} to {second}"
    assert not has_listeners(), "the tutorial leaves a process running"
    m.done += section(page)


@walk
def cells(m):
    m.type("how-to/cells.md#start-a-cell", shows={"status": "leads"})
    m.write_script("backup.sh", "echo token $LOCK_TOKEN")
    m.type("how-to/cells.md#run-something-under-a-lock", shows={"lock": r"token \d+"})
    m.type([it for it in section("how-to/multicast.md") if "--cell" in it.text], shows={"chat": "hello"})
    m.run("curl -X PUT -d green http://127.0.0.1:8501/v1/kv/color", "true")
    m.run("curl 'http://127.0.0.1:8503/v1/kv/color?stale&raw'", "green")

    backup, *recover = section("how-to/cells.md#when-a-majority-is-gone")
    m.type([backup], replace={"backup": "backup --http 127.0.0.1:8503"})
    m.stop()
    # Without --lost it refuses, and says what it found.
    m.type(recover[:1], shows={"recover": "last entry.*--lost a,b"}, replace={"^": "! "})
    m.type(recover[1:])
    m.start("kv-demo cell --name c --data-dir c --bind 127.0.0.1:7203 --http 127.0.0.1:8503")
    m.run("curl 'http://127.0.0.1:8503/v1/kv/color?raw'", "green")

    m.start("kv-demo cell --expect 1 --data-dir kept --bind 127.0.0.1")
    m.type("how-to/cells.md#two-cells-by-accident", replace={"OTHER:8500": "127.0.0.1:8503"})
    m.run("curl 'http://127.0.0.1:8500/v1/kv/color?raw'", "green")


@walk
def cell_by_http(m):
    m.start("kv-demo cell --expect 1 --data-dir a --bind 127.0.0.1")
    m.run("curl -X PUT -d 1 http://127.0.0.1:8500/v1/kv/config/a", "true")
    m.type("reference/cell-http.md", shows={"?acquire": "true", "?release": "true"}, replace={"wait=60s": "wait=1s"})


@walk
def datacentres(m):
    server, *clients = section("how-to/cells.md#several-datacentres")
    m.run("kv-demo keygen > keys")
    m.write_script("backup.sh", "echo token $LOCK_TOKEN")
    m.type([server])
    m.start(
        "kv-demo cell --name x --expect 1 --data-dir x --encrypt-key-file keys --bind 10.2.0.1 --http 127.0.0.1:8600 "
        "--datacenter dc2 --wan-bind 10.2.0.1 --wan-join 10.1.0.1"
    )
    m.run("curl -X PUT -d green http://127.0.0.1:8600/v1/kv/color", "true")
    m.type(clients, shows={"curl": "Z3JlZW4=", "lock": r"token \d+"})


@walk
def chubbygo(m):
    ports = [8900, 8901, 8902]
    Path("client_config.json").write_text(json.dumps({"client_address": [f"localhost:{port}" for port in ports]}))
    server, client = section("how-to/migrating.md#start-the-cell")
    for port in ports:
        others = [f"localhost:{other}" for other in ports if other != port]
        config = {"myport": f":{port}", "servers_address": others, "snapshotfilename": f"{port}.hdb"}
        config["persistencestrategy"] = "always"
        Path("server_config.json").write_text(json.dumps(config))
        m.type([server], shows={"cell": f":{port + 1000}"})
    m.type([client], shows={"status": "leads"})


@walk
def elections(m):
    m.type("how-to/elections.md#start-an-election", shows={"kv-demo leader": "epoch"})
    m.stop()
    m.start("kv-demo node --dev --name ada")
    m.type("how-to/elections.md#ask-who-leads", shows={"leader": "ada"})


@walk
def keys(m):
    keygen, node = section("how-to/encryption.md#encrypt-a-new-cluster")
    m.type([keygen])
    start_seed(m, "--encrypt-key-file cluster.keys")
    m.type([node], replace=BESIDE_SEED)
    m.run("kv-demo members", "seed +.*alive")
    rotation = section("how-to/encryption.md#change-the-key")
    old, new = re.findall(r"\b[0-9a-f]{16}\b", m.type(rotation[:3]))
    m.type(rotation[3:], replace={r"use \w+": f"use {new}", r"remove \w+": f"remove {old}"})
    assert re.findall(r"\b[0-9a-f]{16}\b", m.run("kv-demo keys list")) == [new]
    m.stop()

    start_seed(m, "--encrypt-key-file cluster.keys --label production")
    m.type("how-to/encryption.md#name-the-cluster", replace=BESIDE_SEED)
    m.run("kv-demo members", "seed +.*alive")
    m.type("how-to/deploying.md#create-the-secrets")


@walk
def access(m):
    commands = section("how-to/access.md#set-up-tls-two-teams-and-a-monitoring-token")
    shows = {"kv get": "Permission denied", "/metrics": "rumormill_"}
    m.type(commands, shows=shows, replace={"^kv-demo kv get": "! kv-demo kv get"})
    # Times and ports differ from run to run.
    for line in read_sample("docs/how-to/access.md", "has recorded").splitlines():
        m.run("cat audit.log", re.sub(r"\d+", r"\\d+", re.escape(line)))


@walk
def configuration(m):
    page = "docs/how-to/configuration.md"
    Path("cluster.toml").write_text(re.search(r"```toml\n(.*?)```", (ROOT / page).read_text(), re.S)[1])
    shows = {"kv-demo node": "HTTP on", "kv-demo cell": "the server runs"}
    m.type("how-to/configuration.md#write-one-file-for-all-machines", shows=shows)
    m.run("kv-demo members", r"node1 .* alive .*server1 .* alive")
    printed = read_sample(page, "--name server1 --check").replace("/etc/kv-demo", os.getcwd())
    m.type("how-to/configuration.md#check-the-settings-before-you-start", shows={"--check": re.escape(printed)})


@walk
def serf(m):
    m.type("how-to/interop.md#with-serf", shows={"agent": "agent running", "serf members": r"ours +\S+ +alive"})


@walk
def chat(m):
    ann, bob, job = [it for it in section("how-to/multicast.md") if "--cell" not in it.text]
    port = re.search(r"--join \S+:(\d+)", m.type([ann], shows={"ann": r"--join \S+:\d+"}))[1]
    m.type([bob], shows={"bob": "ann"}, replace={"PORT": port})
    m.write_script("job", "echo done")
    m.run("kv-demo keygen > keys")
    m.type([job], replace={"OWN-ADDRESS|FIRST-HOST": "192.0.2.1"})
    for host in ("192.0.2.2", "192.0.2.9"):
        m.type([job], replace={"OWN-ADDRESS": host, "FIRST-HOST": "192.0.2.1", "all.log": f"{host}.log"})
    m.run("cat all.log", "done.*done.*done")


@walk
def services(m):
    node, *questions = section("how-to/services.md#query-by-dns")
    m.type([node])
    Path("health").write_text("well")
    m.start("python3 -u -m http.server --bind 127.0.0.1 8080")
    m.type("how-to/services.md#discover-services", shows={"kv-demo services": "8080"})
    m.type(questions, shows={"SRV": "8080", "+short web": r"\d+\.\d+\.\d+\.\d+"})


@walk
def operating(m):
    m.run("kv-demo keygen > keys")
    m.type_each("how-to/nodes.md#run-a-node")
    m.type_each("how-to/nodes.md#behind-nat")
    m.type_each("how-to/nodes.md#say-what-runs-where")
    m.type_each("how-to/store.md#the-store")
    m.type_each("how-to/store.md#how-long-deletes-are-remembered")
    m.run("kv-demo node --data-dir /var/lib/kv-demo --encrypt-key-file keys &")
    m.run("curl 'http://127.0.0.1:30500/add?key=color&val=green'")
    m.type("how-to/store.md#back-up-the-store")
    m.stop()

    m.start("kv-demo node --dev")
    m.type("how-to/store.md#read-and-write-keys", shows={"kv get": "green", "kv list": "config/color", "kv watch": "green"})
    for words, output in re.findall(r"^\| `(kv .+)` \| `({.+})` \|$", (ROOT / "docs/reference/clients.md").read_text(), re.M):
        m.run(f"kv-demo {words} --format json", re.escape(output))
    m.run("kv-demo cell --name s1 --expect 1 --data-dir s1 --bind 127.0.0.1:7948 --join 127.0.0.1:7946 &")
    m.run("until curl -sf -X PUT http://127.0.0.1:30500/v1/kv/ready; do sleep 0.2; done")
    m.type("how-to/store.md#choose-a-store", shows={"kv get": "postgres"})
    for words, output in (("members", "s1"), ("lock jobs/report -- true", ""), ("cell status", "leads")):
        m.run(f"KV_DEMO_ADDR=127.0.0.1:30500 kv-demo {words}", output)
    m.stop()

    server, *clients = section("reference/node-http.md#http")
    Path("token").write_text("a-long-secret")
    m.type([server], replace={"/etc/kv-demo/": ""})
    m.type(clients, replace={r"\.\.\.": "a-long-secret"})


@walk
def members(m):
    start_seed(m)
    m.start("kv-demo node --dev --name a --insecure gossip --bind 192.0.2.1:7946 --tag role=web")
    m.start("kv-demo node --dev --name c --insecure gossip --bind 192.0.2.2:7946 --http 127.0.0.1:30502 --join 192.0.2.1")
    m.type("how-to/nodes.md#find-the-cluster")
    m.type("how-to/nodes.md#see-who-is-there", shows={"--watch": "seed", "--tag": "role=web", "doctor": "no problem"})
    m.write_script("reload-proxy", "echo $SERF_EVENT > event")
    m.type("how-to/nodes.md#run-a-command-when-members-change")
    m.run("cat event", "member-join")


@walk
def troubleshooting(m):
    start_seed(m)
    m.start("kv-demo node --dev --insecure gossip --bind 192.0.2.1:7946 --join seed.example.org --resp 127.0.0.1:6379 --dns 127.0.0.1:8600")
    m.start("kv-demo cell --expect 1 --data-dir a --bind 127.0.0.1:7201 --resp 127.0.0.1:6380")
    m.type("how-to/troubleshooting.md", shows={"doctor": "no problem", "members": "seed", "status": "leads"})
    metrics = m.run("curl http://127.0.0.1:30500/metrics") + m.run("curl http://127.0.0.1:8500/metrics")
    names = set(re.findall(r"^# TYPE rumormill_(\w+)", metrics, re.M))
    explained = set(re.findall(r"^\| `(\w+)` \|.*\. \|$", (ROOT / "docs/reference/metrics.md").read_text(), re.M))
    assert names == explained, f"docs/reference/metrics.md: missing {names - explained or None}, unknown {explained - names or None}"
    unknown = read_keys("metrics") - names
    assert not unknown, f"docs/reference/diagnosis.md has advice on unknown metrics: {unknown}"


# The smallest sizes at which a measurement still has all its parts. Its figures are not compared.
SMALL = {
    r"--dim [\d,]+": "--dim 3",
    r"--nodes \d+": "--nodes 16",
    r"--(repeat|seeds|calibrate-rounds) \d+": r"--\1 1",
    r"--runs \d+": "--runs 2 --sites 50",
    r"experiment plumtree$": "experiment plumtree --nodes 50 --cycles 2 --deaths 50 --runs 1",
    r"target/release/": "",
}
MEASUREMENTS = [
    it for it in COMMANDS if re.match(r"kv-demo experiment|(target/release/)?sim ", it.text) and not find_rule(ELSEWHERE, it)
]
SIMULATED = re.compile(r"\bsim\b|experiment [a-z]")


@walk
def simulations(m):
    m.type([it for it in MEASUREMENTS if SIMULATED.search(it.text)], replace=SMALL)


@walk
def benchmarks(m):
    """The runner must understand the programs' flags and reports. It gets programs that shrink every measurement."""
    sizes = [
        r"s/--nodes [0-9]+/--nodes 8/",
        r"s/--repeat [0-9]+/--repeat 2/",
        # Of so few nodes only one would survive, which cannot tell that from its own isolation.
        r"s/--share [0-9]+%/--share 50%/",
        r"s/experiment election/& --runs 1 --members 3/",
        r"s/multicast --members [0-9,]+/multicast --members 3 --rate 1 --loss 0%/",
    ]
    Path("small").mkdir()
    for name in ("kv-demo", "sim"):
        m.write_script(f"small/{name}", f"exec {name} $(echo \"$*\" | sed -E '{';'.join(sizes)}')")
    commands = [it for it in section("benchmarks.md") if it.text.startswith("lab/")]
    m.type(commands, replace={"^": f"{ROOT}/", "$": " --programs small --out figures"})
    for name in SMALL_SECTIONS:
        m.run(f"{ROOT}/lab/benchmarks/run.py {name} --programs small --out figures")


@walk
def experiments(m):
    commands = [it for it in MEASUREMENTS if not SIMULATED.search(it.text)]
    small = {r" --(dim|repeat|window|calibrate-rounds) \S+": "", r"hypercube,ring,bus": "ring"}
    m.type(commands, replace={**small, "$": " --dim 2 --repeat 1 --window 200ms --calibrate-rounds 1"})


@walk
def own_cluster(m):
    folder, node, put, report = section("how-to/experiment.md#measure-your-own-cluster")
    m.run("kv-demo topology bus --nodes 2 > cube.toml")
    m.type("how-to/experiment.md#run-a-topology-by-hand")
    m.type([folder, node], replace={" &$": ""})
    m.type([node], replace={" &$": "", "Node1": "Node2"})
    wait_until(lambda: "2 live" in m.run("kv-demo members"), "both nodes have joined")
    m.type([put, report], shows={"report": "2 of 2"})


@walk
def comparisons(m):
    """The guide's sample must have the headings and the rows that the program prints. Its figures are not compared."""
    sample = read_sample("docs/how-to/experiment.md", "kv-demo compare --runtime sim")
    crossings = re.search(r"(\d+) times\s+with gossip to random.*?(\d+) times.*?(\d+) times", (ROOT / "README.md").read_text(), re.S)
    for row, figure in zip(("random members +at ticks", "relays", "paths"), crossings.groups()):
        columns = re.split(r"  +", re.search(rf"{row}.*", sample)[0])
        assert round(float(columns[4].split()[0])) == int(figure), f"the README and the guide differ in the row {row}"
    table = r"[^a-zB]+".join(re.findall(r"[a-zB]+", sample))
    commands = [it for it in COMMANDS if re.match(r"kv-demo compare|cargo run .* -- compare", it.text)]
    small = {"^cargo run .* -- ": "kv-demo ", r"--nodes \d+": "--nodes 16", "compare$": "compare --nodes 4", "$": " --repeat 2 --broadcasts 1"}
    for command in commands:
        m.type([command], shows={"compare": table if command.page == "README.md" else "Matching"}, replace=small)
    m.run("kv-demo report out/1 --html again.html && cmp out/1/report.html again.html", table)


def run_walk(name, folder):
    """Runs a walk as the first process of new namespaces, and prints the commands that it ran."""
    os.chdir(folder)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["ip", "link", "add", "lan", "up", "type", "veth", "peer", "name", "switch"], check=True)
    subprocess.run(["ip", "link", "set", "switch", "up"], check=True)
    for address in ("192.0.2.1/24", "192.0.2.2/24", "192.0.2.9/24", "10.1.0.1/24", "10.2.0.1/24"):
        subprocess.run(["ip", "address", "add", address, "dev", "lan"], check=True)
    # The pages name these files and folders of the system; the walk gets its own.
    Path("hosts").write_text("127.0.0.1 localhost\n192.0.2.9 seed.example.org\n")
    Path("resolv.conf").write_text("nameserver 127.0.0.1\n")
    Path("lib").mkdir()
    for own, path in (("hosts", "/etc/hosts"), ("resolv.conf", "/etc/resolv.conf"), ("lib", "/var/lib")):
        subprocess.run(["mount", "--bind", own, path], check=True)
    Path(".variables").touch()
    Path(".curlrc").write_text("fail\nsilent\nshow-error\n")
    os.environ["HOME"] = os.environ["TMPDIR"] = folder
    machine = Machine()
    WALKS[name](machine)
    machine.check_servers()
    print(json.dumps(machine.done))


# ── Checks without a cluster ─────────────────────────────────────────────────────────────────────


def read_keys(heading):
    """Returns the code spans in the first column of the tables below a heading of docs/reference/diagnosis.md."""
    text = (ROOT / "docs/reference/diagnosis.md").read_text().lower().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return {key for cell in re.findall(r"^\|([^|]+)\|", text, re.M) for key in re.findall(r"`([^`]+)`", cell)}


def compare(heading, names):
    names, keys = {name.lower() for name in names}, read_keys(heading)
    assert names == keys, f"docs/reference/diagnosis.md, {heading}: missing {names - keys or None}, unknown {keys - names or None}"


def check_alerts():
    compare("alerts", re.findall(r"- alert: (\w+)", (ROOT / "deploy/alerts.yaml").read_text()))


def check_verdicts():
    """The page must quote each verdict in `doctor`'s source, and nothing else."""

    def read_source(path):
        source = re.sub(r"^\s*//.*$", "", path.read_text().split("#[cfg(test)]")[0], flags=re.M)
        return re.sub(r"\\\n\s*", "", source).lower()

    admin = ROOT / "kv-demo/admin/src"
    paths = [*sorted((ROOT / "server/status/src/diagnosis").glob("*.rs")), admin / "doctor.rs"]
    paths.append(admin / "client/release.rs")
    doctor = "\n".join(read_source(path) for path in paths if path.stem != "tests")
    faults = read_source(ROOT / "server/status/src/answers/host_fault.rs")
    shared = read_source(ROOT / "server/status/src/membership/problems.rs")
    # A verdict's text stands in its `Problem::new(..)`, or between that and the previous one of the function.
    verdicts = []
    for function in re.split(r"\n(?:pub\S* )?fn ", doctor):
        ends = [found.end() for found in re.finditer(r'problem::new\((?:"[^"]*"|[^";])*?(?:;|\n})', function)]
        verdicts += [function[start:end] for start, end in zip([0, *ends], ends)]
    verdicts = [text for text in verdicts if re.search(r'"[^"\n]* [^"\n]*"', text)] + re.findall(r'"([^"\n]+: [^"\n]+)"', faults)
    verdicts += re.findall(r'"(the (?:cell|election) [^"\n]+)"', shared)
    keys = read_keys("verdicts of doctor")
    patterns = {key: re.escape(key).replace("…", r"\S+") for key in keys}
    unknown = [key for key in keys if not re.search(patterns[key], doctor + faults + shared)]
    assert not unknown, f"docs/reference/diagnosis.md quotes what `doctor` does not say: {unknown}"
    missing = [text[-300:] for text in verdicts if not any(re.search(pattern, text) for pattern in patterns.values())]
    assert not missing, "docs/reference/diagnosis.md lacks these verdicts:\n" + "\n---\n".join(missing)


def check_flags():
    """The program must know the subcommands and flags of all commands, also of those that no walk runs."""
    texts = {(it.page, it.text) for it in COMMANDS}
    for page in PAGES:
        prose = re.sub(r"```.*?```", "", (ROOT / page).read_text(), flags=re.S)
        texts |= {(page, " ".join(span.split())) for span in re.findall(r"`([^`]+)`", prose)}
    helps, wrong = {}, []

    def read_help(words):
        if words not in helps:
            helps[words] = subprocess.run(["kv-demo", *words, "--help"], capture_output=True, text=True).stdout
        return helps[words]

    for page, text in sorted(texts):
        found = re.search(r"(?:^|; |do |\| |-- )kv-demo ([^;&|>]+)", text)
        words, path = found[1].split(" -- ")[0].split() if found else [], ()
        while words and re.fullmatch(r"[a-z-]+", words[0]) and words[0][0] != "-" and "<COMMAND>" in read_help(path).replace("[COMMAND]", "<COMMAND>"):
            path += (words.pop(0),)
        flags = [word.split("=")[0] for word in words if re.match(r"--\w", word)]
        if not read_help(path) or any(not re.search(rf"{flag}(?![\w-])", read_help(path)) for flag in flags):
            wrong.append(f"{page}: {text}")
    assert not wrong, "the program does not know:\n" + "\n".join(wrong)


def check_example():
    """Each Rust block of the README must be an excerpt of a crate's README, which a doctest runs."""
    excerpts = re.findall(r"```rust\n(.*?)```", (ROOT / "README.md").read_text(), re.S)
    for excerpt, page in zip(excerpts, ("runtime-tokio/README.md", "core/README.md"), strict=True):
        tested = (ROOT / page).read_text()
        strange = [line for line in excerpt.splitlines() if line.strip() not in tested]
        assert not strange, f"{page} lacks these lines of the README: {strange}"


def check_rules():
    """Each rule must apply to a command, and the scripts that rules and commands name must exist."""
    used = {find_rule(ELSEWHERE + NOT_RUN, command) for command in COMMANDS}
    stale = [rule for rule in ELSEWHERE + NOT_RUN if rule not in used]
    assert not stale, f"no command matches {stale}"
    scripts = [rule[2] for rule in ELSEWHERE] + [found[0] for it in COMMANDS if (found := re.match(r"[\w-]+/\S+\.(sh|py)", it.text))]
    missing = [script for script in scripts if not (ROOT / script).exists()]
    assert not missing, f"no such files: {missing}"


# ── The whole ────────────────────────────────────────────────────────────────────────────────────

UNSHARE = ["unshare", *(["--map-root-user"] if os.getuid() else []), "--net", "--mount-proc", "--pid", "--kill-child"]


def find_obstacle(sim, walks):
    for tool in ("unshare", "ip", "ss", "curl", "dig", "serf"):
        if not shutil.which(tool):
            return f"no {tool}: apt-get install iproute2 curl bind9-dnsutils serf"
    if SIM_WALKS.intersection(walks) and not sim.exists():
        return f"no {sim}: cargo build -p kv-swarm"
    return "no namespaces" if subprocess.run([*UNSHARE, "true"]).returncode else None


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path)
    parser.add_argument("--only", type=lambda names: names.split(","), help=", ".join(WALKS))
    parser.add_argument("--list", action="store_true", help="print each command that no walk runs, with its test or reason")
    parser.add_argument("--inside", help=argparse.SUPPRESS)
    args = parser.parse_args()
    use_secure_defaults()
    if args.inside:
        return run_walk(args.only[0], args.inside)

    program = args.program.resolve()
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if obstacle := find_obstacle(program.with_name("sim"), args.only or WALKS):
        skip("HOSTS", obstacle)
    for name in list(os.environ):
        if name.startswith(("KV_DEMO_", "CONSUL_", "SERF_")) or name.lower().endswith("_proxy"):
            del os.environ[name]

    failures, done = [], set()
    with tempfile.TemporaryDirectory() as work:
        for name, target in (("kv-demo", program), ("sim", program.with_name("sim"))):
            Path(work, name).symlink_to(target)
        os.environ["PATH"] = f"{work}:{os.environ['PATH']}"

        def start_walk(name):
            started, folder = time.monotonic(), tempfile.mkdtemp(dir=work)
            command = [*UNSHARE, sys.executable, Path(__file__).resolve(), program, "--only", name, "--inside", folder]
            result = subprocess.run(command, capture_output=True, text=True, timeout=WALK_TIMEOUT_S)
            print(f"{name}: {'FAILED' if result.returncode else 'ok'} after {time.monotonic() - started:.0f} s", flush=True)
            if result.returncode:
                failures.append(f"{name}: {result.stderr}")
            else:
                done.update(Command(*fields) for fields in json.loads(result.stdout))

        # The longest walks are the last ones, and start first.
        with ThreadPoolExecutor(WALKS_AT_ONCE) as pool:
            list(pool.map(start_walk, args.only or reversed(WALKS)))
        for check in (check_rules, check_flags, check_example, check_alerts, check_verdicts):
            try:
                check()
            except AssertionError as error:
                failures.append(str(error))

    rest = [command for command in COMMANDS if command not in done]
    elsewhere, not_run = ([it for it in rest if find_rule(rules, it)] for rules in (ELSEWHERE, NOT_RUN))
    not_run = [it for it in not_run if it not in elsewhere]
    if args.list:
        for command in elsewhere + not_run:
            print(f"{command}\n    {'run by ' if command in elsewhere else ''}{find_rule(ELSEWHERE + NOT_RUN, command)[2]}")
    unaccounted = [str(it) for it in rest if it not in elsewhere + not_run]
    if unaccounted and not args.only:
        failures.append("run these in a walk, or list them in ELSEWHERE or NOT_RUN:\n" + "\n".join(unaccounted))
    print(f"{len(COMMANDS)} commands: {len(done)} run here, {len(elsewhere)} by other tests, {len(not_run)} not run, with a reason")
    sys.exit("\n\n".join(failures) or None)


if __name__ == "__main__":
    main()
