"""A stand-in for Kubernetes, which runs the StatefulSets of the manifests as processes in network namespaces.

Commands, variables, probes and pauses all come from the manifests and the Containerfile. A pod keeps its name and its
volume, and gets a new address at each start. A DNS server answers for the headless Services, with a delay.

The stand-in has no cluster IPs, users, resource limits or liveness probes, and restarts no process by itself. Call
`enter_namespaces(network=True, mount=True)` before you create it.
"""

import itertools
import json
import os
import re
import shutil
import signal
import socket
import struct
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import yaml

from harness import Output, Process, Response, expect, request, run, wait_until

DEPLOY = Path(__file__).resolve().parent.parent / "deploy"
DOMAIN = "default.svc.cluster.local"
# The address of the DNS server and of the test's clients.
GATEWAY = "10.94.0.1"
READY_WITHIN_S = 120


class NameServer(threading.Thread):
    """Answers queries for A records with the addresses that a name had `lag_s` ago, as a cache does."""

    def __init__(self, lag_s: float) -> None:
        super().__init__(daemon=True)
        self.lag_s = lag_s
        self.history: list[tuple[float, dict[str, list[str]]]] = [(float("-inf"), {})]
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((GATEWAY, 53))
        self.start()

    def publish(self, records: dict[str, list[str]]) -> None:
        self.history.append((time.monotonic(), records))

    def run(self) -> None:
        while True:
            query, client = self.socket.recvfrom(512)
            self.socket.sendto(self.answer(query), client)

    def answer(self, query: bytes) -> bytes:
        labels, at = [], 12
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode().lower())
            at += 1 + length
        records = next(it for since, it in reversed(self.history) if since <= time.monotonic() - self.lag_s)
        addresses = records.get(".".join(labels), [])
        # A headless Service without pods has no name, which the code NXDOMAIN reports.
        flags = 0x8580 if addresses else 0x8583
        if query[at + 1 : at + 3] != b"\0\1":
            addresses = []
        answers = [struct.pack("!HHHIH", 0xC00C, 1, 1, 5, 4) + socket.inet_aton(it) for it in addresses]
        return query[:2] + struct.pack("!5H", flags, 1, len(answers), 0, 0) + query[12 : at + 5] + b"".join(answers)


class Pod:
    """One run of a pod, at one address. The log is `NAME.log`, and has all runs of that name."""

    def __init__(self, cluster: Kubernetes, owner: StatefulSet, name: str) -> None:
        self.cluster, self.name, self.program = cluster, name, owner.program
        self.template = owner.spec["template"]
        (self.container,) = self.template["spec"]["containers"]
        number = next(cluster.numbers)
        self.address, self.link = f"10.94.{1 + number // 250}.{1 + number % 250}", f"pod{number}"
        self.probe = self.container["readinessProbe"]["httpGet"]
        self.port = next(it["containerPort"] for it in self.container["ports"] if it["name"] == self.probe["port"])
        self.mounts = {it["mountPath"]: self.find_volume(owner, it["name"]) for it in self.container["volumeMounts"]}
        self.create_network()
        variables = [f"{name}={value}" for name, value in self.read_variables().items()]
        self.inside = ["nsenter", f"--target={self.sandbox.pid}", "--net", shutil.which("env"), "-i", *variables]
        words = [*self.container.get("command", cluster.entrypoint)[1:], *self.container["args"]]
        command = [self.program, *map(self.map_paths, words)]
        self.process = Process(command, cluster.folder / f"{name}.log", wrapper=self.inside)
        self.process.start()

    def __repr__(self) -> str:
        return f"{self.name} at {self.address}"

    def create_network(self) -> None:
        self.sandbox = Process(["unshare", "--net", "sleep", "infinity"], self.cluster.folder / "sandboxes.log")
        self.sandbox.start()
        pid, own = self.sandbox.pid, os.readlink("/proc/self/ns/net")
        wait_until(lambda: os.readlink(f"/proc/{pid}/ns/net") != own, "the pod has a network", interval=0.005)
        run("ip", "link", "add", self.link, "up", "master", "pods", "type", "veth", "peer", "eth0", "netns", pid)
        self.set_isolated(self.cluster.is_network_down)
        commands = (
            f"link set lo up\naddr add {self.address}/16 dev eth0\nlink set eth0 up\nroute add default via {GATEWAY}\n"
        )
        run("nsenter", f"--target={pid}", "--net", "ip", "-batch", "-", stdin=commands)

    def set_isolated(self, is_isolated: bool) -> None:
        """Isolated pods reach the DNS server and the test's clients, but not each other."""
        run("ip", "link", "set", self.link, "type", "bridge_slave", "isolated", "on" if is_isolated else "off")

    def find_volume(self, owner: StatefulSet, name: str) -> Path:
        if any(claim["metadata"]["name"] == name for claim in owner.spec["volumeClaimTemplates"]):
            path = self.cluster.folder / "claims" / f"{name}-{self.name}"
            path.mkdir(parents=True, exist_ok=True)
            return path
        (volume,) = [it for it in self.template["spec"]["volumes"] if it["name"] == name]
        return self.cluster.folder / "secrets" / volume["secret"]["secretName"]

    def map_paths(self, word: str) -> str:
        """Replaces the path of a mount by the directory that stands for its volume."""
        return re.sub(r"(?:^|(?<==))/\w+", lambda found: str(self.mounts[found[0]]), word)

    def read_variables(self) -> dict[str, str]:
        variables = {name: self.map_paths(value) for name, value in self.cluster.image_variables.items()}
        for entry in self.container["env"]:
            if "value" in entry:
                value = self.map_paths(entry["value"])
                variables[entry["name"]] = re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], value)
            elif (value := self.read_reference(entry["valueFrom"])) is not None:
                # A secret is no path, although one generated token in 64 begins with a slash.
                variables[entry["name"]] = value
        return variables

    def read_reference(self, source: dict) -> str | None:
        if field := source.get("fieldRef"):
            return {"metadata.name": self.name, "status.podIP": self.address}[field["fieldPath"]]
        if secret := source.get("secretKeyRef"):
            return (self.cluster.folder / "secrets" / secret["name"] / secret["key"]).read_text()
        reference = source["configMapKeyRef"]
        value = self.cluster.config_maps.get(reference["name"], {}).get(reference["key"])
        expect(value is not None or reference.get("optional"), f"{self.name} cannot start without", reference)
        return value

    def request(self, method: str, path: str, body: str | None = None, timeout: float = 30) -> Response:
        return request(self.address, self.port, method, path, body, self.cluster.headers, timeout)

    def execute(self, *words: str) -> Output:
        """Runs `kv-demo WORDS` as `kubectl exec` does."""
        return run(*self.inside, self.program, *words, check=False)

    def wait_ready(self) -> None:
        def probe() -> Response:
            expect(self.process.is_running, f"{self} exited with", self.process.popen.returncode)
            return request(self.address, self.port, "GET", self.probe["path"], timeout=2)

        wait_until(lambda: probe().ok, lambda: f"{self} is ready: {probe()}", READY_WITHIN_S, interval=0.2)

    @property
    def pre_stop_s(self) -> float:
        return self.container["lifecycle"]["preStop"]["sleep"]["seconds"] if "lifecycle" in self.container else 0

    @property
    def grace_period_s(self) -> float:
        return self.template["spec"].get("terminationGracePeriodSeconds", 30)

    def destroy(self) -> None:
        """Removes the network before the process, so that peers see silence, as after the loss of a machine."""
        run("ip", "link", "del", self.link)
        self.process.kill()
        self.sandbox.kill()


class StatefulSet:
    """The pods of one manifest. A change of `spec` or `program` takes effect when a pod is created."""

    def __init__(self, cluster: Kubernetes, name: str) -> None:
        self.cluster, self.name = cluster, name
        self.spec: dict = {}
        self.program = Path()
        self.by_ordinal: dict[int, Pod] = {}

    @property
    def pods(self) -> list[Pod]:
        return [pod for _, pod in sorted(self.by_ordinal.items())]

    def create_pods(self, replicas: int) -> list[Pod]:
        """Starts the missing pods at the same time, and returns them without waiting."""
        expect(self.spec["podManagementPolicy"] == "Parallel", "the stand-in knows only the policy Parallel")
        missing = [ordinal for ordinal in range(replicas) if ordinal not in self.by_ordinal]
        for ordinal in missing:
            self.by_ordinal[ordinal] = Pod(self.cluster, self, f"{self.name}-{ordinal}")
            self.cluster.publish_names()
        return [self.by_ordinal[ordinal] for ordinal in missing]

    def delete_pods(self, pods: Sequence[Pod], before_signal: Callable[[], object] = lambda: None) -> None:
        """Stops pods at the same time. Fails unless each exits cleanly within its grace period."""
        if not self.cluster.skips_pauses:
            time.sleep(pods[0].pre_stop_s)
        before_signal()
        deadline = time.monotonic() + pods[0].grace_period_s - pods[0].pre_stop_s
        running = [pod for pod in pods if pod.process.is_running]
        for pod in running:
            pod.process.send_signal(signal.SIGTERM)
        for pod in running:
            code = pod.process.wait(max(0, deadline - time.monotonic()))
            expect(code == 0, f"{pod} stops with the exit code {code}")
        self.destroy_pods(pods)

    def destroy_pods(self, pods: Sequence[Pod]) -> None:
        for pod in pods:
            pod.destroy()
        self.by_ordinal = {ordinal: pod for ordinal, pod in self.by_ordinal.items() if pod not in pods}
        self.cluster.publish_names()

    def delete_claims(self, pod: Pod) -> None:
        for claim in self.spec["volumeClaimTemplates"]:
            shutil.rmtree(self.cluster.folder / "claims" / f"{claim['metadata']['name']}-{pod.name}")


class Kubernetes:
    """The network, the DNS server, and the secret that the guide creates."""

    def __init__(self, folder: Path, program: Path, dns_lag_s: float, skips_pauses: bool) -> None:
        self.folder, self.skips_pauses = folder, skips_pauses
        self.is_network_down = False
        self.numbers = itertools.count()
        self.sets: dict[str, StatefulSet] = {}
        self.services: dict[str, dict] = {}
        self.config_maps: dict[str, dict[str, str]] = {}

        image = (DEPLOY / "Containerfile").read_text()
        self.entrypoint = json.loads(re.findall(r"^ENTRYPOINT (.*)", image, re.M)[0])
        self.image_variables = dict(re.findall(r"(KV_DEMO_\w+)=(\S+)", image))

        secret = folder / "secrets" / "kv-demo"
        secret.mkdir(parents=True)
        for key in ("keys", "token"):
            (secret / key).write_text(run(program, "keygen").stdout)
            (secret / key).chmod(0o440)
        self.headers = {"Authorization": f"Bearer {(secret / 'token').read_text().strip()}"}

        # Without an address of its own, a bridge takes that of a port, and changes it when that port is removed.
        run("ip", "link", "add", "pods", "address", "02:00:00:00:00:01", "up", "type", "bridge")
        run("ip", "addr", "add", f"{GATEWAY}/16", "dev", "pods")
        resolver = folder / "resolv.conf"
        resolver.write_text(f"nameserver {GATEWAY}\nsearch {DOMAIN} svc.cluster.local cluster.local\noptions ndots:5\n")
        run("mount", "--bind", resolver, "/etc/resolv.conf")
        self.name_server = NameServer(dns_lag_s)

    def apply(self, manifest: str, program: Path) -> StatefulSet:
        """Stores the objects of a manifest, whose image has `program`. Starts and restarts no pod."""
        objects = list(yaml.safe_load_all(manifest))
        self.services |= {it["metadata"]["name"]: it["spec"] for it in objects if it["kind"] == "Service"}
        (found,) = [it for it in objects if it["kind"] == "StatefulSet"]
        name = found["metadata"]["name"]
        applied = self.sets.setdefault(name, StatefulSet(self, name))
        applied.spec, applied.program = found["spec"], program
        return applied

    @property
    def pods(self) -> list[Pod]:
        return [pod for it in self.sets.values() for pod in it.pods]

    def set_network_down(self, is_down: bool) -> None:
        self.is_network_down = is_down
        for pod in self.pods:
            pod.set_isolated(is_down)

    def publish_names(self) -> None:
        records = {}
        for name, service in self.services.items():
            if service.get("clusterIP") == "None":
                expect(service.get("publishNotReadyAddresses"), f"{name} would not list the pods that are starting")
                selector = service["selector"].items()
                selected = [pod for pod in self.pods if selector <= pod.template["metadata"]["labels"].items()]
                records[f"{name}.{DOMAIN}"] = [pod.address for pod in selected]
        self.name_server.publish(records)
