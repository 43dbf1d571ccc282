#!/usr/bin/env python3
"""programs.py KV-DEMO [--only nomad|patroni]

Nomad and Patroni, unchanged, with a node and a cell in Consul's place. Nomad places a job with a service and a check, and
stops it. Of two members of Patroni the primary stops: the other takes over, and the stopped one's service is gone.

Installs Nomad from conda-forge by micromamba and Patroni from PyPI, once, into ~/.cache/rumormill-servers or the folder
that RUMORMILL_SERVERS names; and as root PostgreSQL by apt. All runs in namespaces of its own, which have only a loopback."""

import argparse
import glob
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True
from agent_api import ask, wait_for  # noqa: E402
from harness import require, require_programs  # noqa: E402

NOMAD = "nomad=1.11.3"
PATRONI = ["patroni==4.1.6", "py-consul==1.9.0", "psycopg2-binary==2.9.13"]
SERVERS = Path(os.environ.get("RUMORMILL_SERVERS") or Path.home() / ".cache/rumormill-servers")
POSTGRESQL = "/usr/lib/postgresql/*/bin/initdb"
NOMAD_PROGRAM = SERVERS / NOMAD / "bin/nomad"
PATRONI_PROGRAM = SERVERS / PATRONI[0] / "bin/patroni"
# Not as root: PostgreSQL refuses that, and Nomad would change the machine's control groups.
NAMESPACES = ["unshare", "--map-user=65534", "--map-group=65534", "--keep-caps", "--net", "--ipc", "--pid", "--fork",
              "--kill-child", "--mount-proc"]
# The first process of a namespace must reap orphans, as a shell does: Patroni waits until its PostgreSQL is gone.
INIT = ["bash", "-c", '"$@"; exit', "init"]
NODE, CELL, NOMAD_HTTP = 8500, 8510, 4646


def install_nomad():
    if not NOMAD_PROGRAM.exists():
        require_programs("micromamba", need="CLIENTS")
        subprocess.run(["micromamba", "create", "-y", "-q", "-p", SERVERS / NOMAD, "-c", "conda-forge", NOMAD],
                       check=True, stdout=subprocess.DEVNULL)


def install_patroni():
    if not glob.glob(POSTGRESQL):
        require(os.getuid() == 0, "CLIENTS", "PostgreSQL is missing: apt-get install postgresql")
        apt = ["apt-get", "install", "-qq", "-y", "--no-install-recommends"]
        quiet = {"check": True, "stdout": subprocess.DEVNULL, "env": {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}}
        subprocess.run(["apt-get", "update", "-qq"], **quiet)
        subprocess.run([*apt, "postgresql-common"], **quiet)
        # Otherwise the package creates a database and starts its server.
        settings = Path("/etc/postgresql-common/createcluster.d/rumormill.conf")
        settings.parent.mkdir(exist_ok=True)
        settings.write_text("create_main_cluster = false\n")
        try:
            subprocess.run([*apt, "postgresql"], **quiet)
        finally:
            settings.unlink()
    if not PATRONI_PROGRAM.exists():
        subprocess.run([sys.executable, "-m", "venv", SERVERS / PATRONI[0]], check=True)
        pip = PATRONI_PROGRAM.with_name("pip")
        subprocess.run([pip, "install", "-q", "--disable-pip-version-check", *PATRONI], check=True)


def start(work, name, command):
    """Starts a process, which ends with the namespace at the latest."""
    with open(work / f"{name}.log", "w") as log:
        environment = {"PATH": os.environ["PATH"], "HOME": work, "LC_ALL": "C.UTF-8"}
        return subprocess.Popen(command, stdout=log, stderr=log, cwd=work, env=environment)


def instances(service, query=""):
    return [entry["Service"] for entry in ask(NODE, f"health/service/{service}?{query}")]


def run_nomad(work):
    (work / "nomad.json").write_text(json.dumps({
        "bind_addr": "127.0.0.1",
        "disable_update_check": True,
        "consul": {"address": f"127.0.0.1:{NODE}"},
        "client": {"network_interface": "lo", "cpu_total_compute": 1000, "options": {
            "driver.allowlist": "raw_exec",
            "fingerprint.denylist": "env_aws,env_azure,env_digitalocean,env_gce",
        }},
    }))
    nomad = start(work, "nomad", [NOMAD_PROGRAM, "agent", "-dev", "-config", "nomad.json"])
    wait_for("Nomad's client is ready", lambda: any(it["Status"] == "ready" for it in ask(NOMAD_HTTP, "nodes")))
    server = [sys.executable, "-m", "http.server", "--bind", "127.0.0.1", "${NOMAD_PORT_http}"]
    check = {"Type": "http", "Path": "/", "Interval": 10**9, "Timeout": 10**10}
    group = {
        "Name": "web",
        "Networks": [{"DynamicPorts": [{"Label": "http"}]}],
        "Services": [{"Name": "web", "PortLabel": "http", "Tags": ["v2"], "Checks": [check]}],
        "Update": {"HealthCheck": "checks", "MinHealthyTime": 10**9},
        "Tasks": [{"Name": "web", "Driver": "raw_exec", "Config": {"command": server[0], "args": server[1:]}}],
    }
    ask(NOMAD_HTTP, "jobs", {"Job": {"ID": "web", "Type": "service", "TaskGroups": [group]}})
    wait_for("the job's service passes its check", lambda: instances("web", "passing&tag=v2"))
    wait_for("Nomad has seen that", lambda: (ask(NOMAD_HTTP, "job/web/deployment") or {}).get("Status") == "successful")
    wait_for("Nomad's own services pass", lambda: len(instances("nomad", "passing")) == 3)
    subprocess.run([NOMAD_PROGRAM, "job", "stop", "-detach", f"-address=http://127.0.0.1:{NOMAD_HTTP}", "web"],
                   check=True, stdout=subprocess.DEVNULL)
    wait_for("the stopped job's service is gone", lambda: not instances("web"))
    nomad.kill()


def write_patroni_config(work, number, consul):
    name, rest, database = f"pg{number}", f"127.0.0.1:{8008 + number}", f"127.0.0.1:{5432 + number}"
    (work / f"{name}.yml").write_text(json.dumps({
        "scope": "shop",
        "name": name,
        "consul": {**consul, "register_service": True, "service_check_interval": "1s"},
        "restapi": {"listen": rest, "connect_address": rest},
        "bootstrap": {"dcs": {"ttl": 60, "loop_wait": 1, "retry_timeout": 20}, "initdb": ["no-sync"]},
        "postgresql": {
            "listen": database,
            "connect_address": database,
            "data_dir": f"{work}/{name}",
            "bin_dir": os.path.dirname(max(glob.glob(POSTGRESQL))),
            "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "postgres"}},
            "parameters": {"unix_socket_directories": "", "fsync": "off"},
            "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
        },
    }))
    return work / f"{name}.yml"


def start_patroni(work, number):
    return start(work, f"pg{number}", [PATRONI_PROGRAM, write_patroni_config(work, number, {"host": f"127.0.0.1:{NODE}"})])


def run_patroni(work):
    def members(query):
        return [service["ID"] for service in instances("shop", query)]

    first = start_patroni(work, 0)
    wait_for("the first member is the primary", lambda: members("passing&tag=primary") == ["shop/pg0"])
    start_patroni(work, 1)
    wait_for("the second is its replica", lambda: members("passing&tag=replica") == ["shop/pg1"])
    first.terminate()
    wait_for("the second has taken over", lambda: members("passing&tag=primary") == ["shop/pg1"])
    wait_for("the stopped member's service is gone", lambda: members("") == ["shop/pg1"])


PROGRAMS = {"nomad": (install_nomad, run_nomad), "patroni": (install_patroni, run_patroni)}


def run_inside(program, work, names):
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    start(work, "cell", [program, "cell", "--name", "cell", "--expect", "1", "--data-dir", "cell", "--bind", "127.0.0.1:7000",
                         "--http", f"127.0.0.1:{CELL}"])
    start(work, "node", [program, "node", "--name", "node", "--bind", "127.0.0.1:7001", "--http", f"127.0.0.1:{NODE}",
                         "--in-memory", "--join", "127.0.0.1:7000"])
    wait_for("the node has found the cell's leader", lambda: ask(NODE, "status/leader"))
    for name in names:
        PROGRAMS[name][1](work)


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--only", choices=PROGRAMS)
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    names = [arguments.only] if arguments.only else list(PROGRAMS)
    if arguments.inside:
        return run_inside(arguments.program, arguments.inside, names)
    with tempfile.TemporaryDirectory() as temporary:
        work = Path(temporary)
        for name in names:
            PROGRAMS[name][0]()
        if subprocess.run([*NAMESPACES, *INIT, sys.executable, *sys.argv, "--inside", work]).returncode != 0:
            for log in sorted(work.glob("*.log")):
                print(f"── {log.name}", *log.read_text(errors="replace").splitlines()[-30:], sep="\n")
            sys.exit(1)


if __name__ == "__main__":
    main()
