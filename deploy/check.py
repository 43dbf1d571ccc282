#!/usr/bin/env python3
"""Whether the files beside this one fit the program: their flags and variables are known to it, and nodes and cells
have the figures that dashboard and alerts ask for. Needs PyYAML, promtool, systemd-analyze, setpriv and namespaces.

usage: check.py PATH-TO-KV-DEMO FILE-WITH-WHAT-/metrics-ANSWERS
"""

import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

import yaml

here = Path(__file__).resolve().parent
program, metrics = Path(sys.argv[1]).resolve(), Path(sys.argv[2]).read_text()
work = tempfile.TemporaryDirectory()
folder = Path(work.name)
POD_IP = "192.0.2.7"
# The files must work with the program's own defaults.
os.environ.pop("KV_DEMO_INSECURE", None)


def run(*command, **more):
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, **more)
    if done.returncode != 0:
        sys.exit(f"{shlex.join(map(str, command))}\n{done.stdout}{done.stderr}".strip())
    return done.stdout + done.stderr


for secret in ("keys", "token"):
    (folder / secret).write_text(run(program, "keygen"))


def start_cell(arguments, environment):
    """Runs a server until it has opened its ports, in a network namespace of its own."""
    network = f"ip link set lo up && ip addr add {POD_IP}/24 dev lo && ip route add default dev lo src {POD_IP}"
    isolated = ["unshare", "--map-root-user", "--net", "sh", "-c", f'{network} && exec "$@"', "sh"]
    environment = {**environment, "KV_DEMO_DATA_DIR": tempfile.mkdtemp(dir=folder)}
    with subprocess.Popen([*isolated, program, "cell", *arguments], env=environment, stderr=subprocess.PIPE, text=True) as server:
        log = ""
        for line in server.stderr:
            log += line
            if "the server runs" in line:
                return server.kill()
    sys.exit(f"the server does not start:\n{log}")


def check(name, command, arguments, variables):
    """Checks that a node or a cell's server starts with these flags and variables, and keeps its data on disk."""
    flags = re.findall(r"^ +--([\w-]+)", run(program, command, "--help"), re.MULTILINE)
    known = {"KV_DEMO_" + flag.replace("-", "_").upper() for flag in flags} | {"KV_DEMO_HTTP_TOKEN"}
    if strange := variables.keys() - known:
        sys.exit(f"{name}: the program knows no {', '.join(sorted(strange))}")
    if not variables.get("KV_DEMO_DATA_DIR"):
        sys.exit(f"{name}: KV_DEMO_DATA_DIR is not set, so the data would not survive a restart")
    if "insecure" in " ".join([*arguments, *variables]).lower():
        sys.exit(f"{name}: give the member its secrets instead of --insecure")
    run(program, command, "--check", *arguments, env={**os.environ, **variables})
    if command == "cell":
        start_cell(arguments, {**os.environ, **variables})
    print(f"{name}: its flags and variables are right")


def check_dns_port(unit: Path) -> None:
    """Checks that a node can bind port 53 with the privileges that systemd gives it, in a network namespace of its own."""
    settings = dict(re.findall(r"^(\w+)=(.*)$", unit.read_text(), re.M))

    def capabilities(setting: str) -> str:
        return ",".join(["-all", *(f"+{name.removeprefix('CAP_').lower()}" for name in settings.get(setting, "").split())])

    command = ["unshare", "--map-root-user", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    if settings.get("PrivateUsers", "no") != "no":
        command += ["unshare", "--map-root-user"]
    # With `noroot`, user 0 gets no capabilities for being root, just like the unit's dynamic user.
    command += ["setpriv", "--no-new-privs", "--securebits=+noroot", f"--bounding-set={capabilities('CapabilityBoundingSet')}"]
    command += [f"--{flag}={capabilities('AmbientCapabilities')}" for flag in ("inh-caps", "ambient-caps")]
    command += [str(program), "node", "--in-memory", "--bind", "127.0.0.1:7946"]
    environment = {**os.environ, "KV_DEMO_DNS": "127.0.0.1:53"}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as node:
        log = ""
        for line in node.stdout or []:
            log += line
            if line.startswith("DNS on 127.0.0.1:53"):
                node.kill()
                print(f"{unit.name}: its node can serve port 53")
                return
    sys.exit(f"{unit.name}: its node cannot serve port 53:\n{log}")


# ── What starts nodes and cells ──────────────────────────────────────────────────────────────────
# The platforms fill in paths, names and addresses.

for file in sorted(here.glob("*.service")):
    unit = file.read_text()
    path, command, *arguments = re.search(r"^ExecStart=(.+)$", unit, re.M)[1].split()
    variables = dict(re.findall(r"^Environment=(\w+)=(.+)$", unit, re.M))
    filled = {name: value.replace("%S", work.name) for name, value in variables.items()}
    arguments = [word.replace("${CREDENTIALS_DIRECTORY}", work.name) for word in arguments]
    check(file.name, command, arguments, filled)
    if command == "node":
        check_dns_port(file)
    # systemd 249 leaves out a line with a specifier that it does not know, such as %d, and only logs that.
    if strange := set(re.findall(r"^[^#\n]*?(%[^S])", unit, re.M)):
        sys.exit(f"{file.name}: systemd 249 may not know {', '.join(strange)}")
    (folder / file.name).write_text(unit.replace(path, str(program)))
    # It only warns of keys that it does not know, and also says what is wrong with other units of this machine.
    said = run("systemd-analyze", "verify", folder / file.name).splitlines()
    if wrong := [line for line in said if file.name in line]:
        sys.exit("\n".join(wrong))

image = dict(re.findall(r"(KV_DEMO_\w+)=(\S+)", (here / "Containerfile").read_text()))
user = re.search(r"^USER (\d+)", (here / "Containerfile").read_text(), re.M)[1]
composed, secrets = {}, {}
for file in (here / "compose.yaml", here / "compose-cell.yaml", here / "compose-both.yaml"):
    text = re.sub(r"\$\{KV_DEMO_HTTP_TOKEN.*?\}", "s3cret", file.read_text())
    project = yaml.safe_load(text)
    for name, service in project["services"].items():
        # Compose merges a service with the service of the same name in an earlier file.
        earlier = composed.get(name, {"environment": {}})
        service = composed[name] = {**earlier, **service, "environment": earlier["environment"] | service["environment"]}
        command = service.get("entrypoint", ["node"])[-1]
        secrets |= project.get("secrets", {})
        variables = {**image, **service["environment"]}
        for secret in service["secrets"]:
            if secret["uid"] != user or "environment" not in secrets[secret["source"]]:
                sys.exit(f"{file.name}, {name}: the image's user cannot read the secret {secret['source']}")
            mounted = {f"/run/secrets/{secret['source']}": str(folder / secret["source"])}
            variables = {variable: mounted.get(value, value) for variable, value in variables.items()}
        check(f"{file.name}, {name}", command, service["command"], variables)


def referenced(source: dict[str, dict[str, str]], fields: dict[str, str]) -> str:
    """Returns the value of a variable that Kubernetes takes from the secret, the ConfigMap or a field of the pod."""
    if "secretKeyRef" in source:
        return (folder / source["secretKeyRef"]["key"]).read_text()
    if "configMapKeyRef" in source:
        return {"label": "production", "label-incoming": "off", "label-outgoing": "on"}[source["configMapKeyRef"]["key"]]
    return fields[source["fieldRef"]["fieldPath"]]


for file in sorted(here.glob("kubernetes*.yaml")):
    (pods,) = [thing for thing in yaml.safe_load_all(file.read_text()) if thing["kind"] == "StatefulSet"]
    (container,) = pods["spec"]["template"]["spec"]["containers"]
    command = container.get("command", ["node"])[-1]
    fields = {"metadata.name": "kv-demo-0", "status.podIP": POD_IP}
    variables = {
        one["name"]: one.get("value") or referenced(one["valueFrom"], fields)
        for one in container["env"]
    }
    filled = {
        name: re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], value)
        for name, value in variables.items()
        if name.startswith("KV_DEMO_")
    }
    arguments = [word.replace("/secrets/", f"{work.name}/") for word in container["args"]]
    check(file.name, command, arguments, {**image, **filled})

# ── What watches them ────────────────────────────────────────────────────────────────────────────

panels = json.loads((here / "grafana.json").read_text())["panels"]
asked = [target["expr"] for panel in panels for target in panel.get("targets", [])]
rules = [{"record": f"panel:{n}", "expr": expr.replace("$__rate_interval", "1m")} for n, expr in enumerate(asked)]
# JSON is YAML, too.
(folder / "panels.yaml").write_text(json.dumps({"groups": [{"name": "panels", "rules": rules}]}))
run("promtool", "check", "rules", folder / "panels.yaml", here / "alerts.yaml")
run("promtool", "test", "rules", here / "alerts.test.yaml")

figures = set(re.findall(r"^# TYPE (\w+)", metrics, re.M))
# A histogram has no series of its own name, but three others.
for histogram in re.findall(r"^# TYPE (\w+) histogram$", metrics, re.M):
    figures = figures - {histogram} | {f"{histogram}_{suffix}" for suffix in ("bucket", "sum", "count")}
for name in ("grafana.json", "alerts.yaml"):
    if strange := set(re.findall(r"rumormill_\w+", (here / name).read_text())) - figures:
        sys.exit(f"{name}: nodes and cells have no {', '.join(sorted(strange))}")
    print(f"{name}: nodes and cells have its figures")
