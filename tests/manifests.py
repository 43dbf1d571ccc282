#!/usr/bin/env python3
"""The Kubernetes manifests in `deploy/` make one system, which serves its clients through restarts, power cuts and scaling.

The pods run on the stand-in in `mock_kubernetes.py`. Each node has clients from when it is ready until a step takes it
away. They write to the cell and to the store, hold two locks, and look up the services of the other nodes. Whenever a
pod stops, one node also gets 500 writes at once.

A request to the cell may fail only while a step has stopped all servers. No write may be lost or applied twice, no holder
may lose its lock, and no service of a node that stays may be empty. The test goes on after a violation, and prints it
below its step, with the time in UTC that the pods' logs use too. Needs root, and PyYAML from `python.sh`.

Up to eleven pods run at once. On a busy machine, requests time out, so use an optimised program or an idle machine.
"""

import argparse
import http.client
import itertools
import json
import os
import random
import resource
import shutil
import sys
import threading
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from harness import Context, Response, enter_namespaces, expect, main, require_programs, run, skip, wait_until

try:
    from mock_kubernetes import DEPLOY, Kubernetes, Pod, StatefulSet
except ModuleNotFoundError as error:
    skip("HOSTS", f"{error}: run this script with tests/python.sh")

MANIFESTS = ("kubernetes.yaml", "kubernetes-cell.yaml")
BURST = 500
# Longer than any time for which a node retries, so that the test sees the node's own verdict.
REQUEST_TIMEOUT_S = 60


def format_now() -> str:
    return datetime.now(UTC).strftime("%H:%M:%S.%f")[:-3]


def describe(response: Response, began: float) -> str:
    outcome = f"{response.status} {response.text.strip()[:200]!r}" if response.status else response.error
    return f"{outcome} after {time.monotonic() - began:.1f} s"


class Write(NamedTuple):
    """A `PUT` of a new key, in a form that shows a second application. Setting the same value again would not show."""

    key: str
    path: str
    body: str

    @classmethod
    def creation(cls, key: str) -> Write:
        """A second application answers `false`."""
        return cls(key, f"/v1/kv/{key}?cas=0", "x")

    @classmethod
    def transaction(cls, key: str) -> Write:
        """Sets two values in turn, so a second application raises the key's modify index above its create index."""
        operations = [{"KV": {"Verb": "set", "Key": key, "Value": value}} for value in ("YQ==", "Yg==")]
        return cls(key, "/v1/txn", json.dumps(operations))


class Ledger:
    """Records what the clients were told, and which promises were broken. All client threads share one ledger."""

    def __init__(self) -> None:
        self.step = 0
        self.numbers = itertools.count()
        self.acknowledged: list[str] = []
        self.excused: list[str] = []
        # The time until which the cell has lacked a quorum: infinite during an outage.
        self.outage_until = float("-inf")
        self.violations: dict[tuple[int, str], list[str]] = {}
        self.reported_keys: set[str] = set()

    def report(self, kind: str, detail: str) -> None:
        self.violations.setdefault((self.step, kind), []).append(f"{format_now()} {detail}")

    def report_failure(self, kind: str, subject: str, response: Response, began: float) -> None:
        """Reports a failed request to the cell, unless the request overlapped an outage."""
        if began < self.outage_until:
            self.excused.append(subject)
        else:
            self.report(kind, f"{subject}: {describe(response, began)}")

    def draw_write(self) -> Write:
        number = next(self.numbers)
        return (Write.transaction, Write.creation)[number % 2](f"writes/{self.step}/{number}")

    def record_write(self, node: Pod, write: Write, response: Response, began: float) -> None:
        if not response.ok:
            self.report_failure("a write failed", f"{write.key} at {node}", response, began)
        elif response.json() is False:
            self.report("a write was applied twice", f"{write.key} at {node} found its own key")
        else:
            self.acknowledged.append(write.key)

    def check_writes(self, server: Pod, prefix: str) -> None:
        owed = [key for key in self.acknowledged.copy() if key.startswith(prefix)]

        def read() -> Response | None:
            response = server.request("GET", f"/v1/kv/{prefix}?recurse")
            return response if response.status in (200, 404) else None

        response = wait_until(read, f"{server} lists {prefix}")
        stored = {it["Key"]: it for it in response.json()} if response.ok else {}
        lost = {key for key in owed if key not in stored}
        twice = {key for key, it in stored.items() if it["CreateIndex"] != it["ModifyIndex"]}
        for key in sorted(lost - self.reported_keys):
            self.report("an acknowledged write is lost", key)
        for key in sorted(twice - self.reported_keys):
            self.report("a write was applied twice", str(stored[key]))
        self.reported_keys |= lost | twice

    def print_step(self) -> None:
        for (step, kind), details in self.violations.copy().items():
            if step == self.step:
                shown = details if len(details) <= 3 else [*details[:2], "...", details[-1]]
                print(f"  VIOLATION: {kind} ({len(details)} times)", *shown, sep="\n    ", flush=True)

    def summarize(self) -> str:
        steps: dict[str, list[int]] = {}
        for step, kind in self.violations:
            steps.setdefault(kind, []).append(step)
        return "; ".join(f"{kind} in the steps {numbers}" for kind, numbers in steps.items())


class Clients:
    """The programs beside one node."""

    def __init__(self, node: Pod, ledger: Ledger, offering: list[Pod]) -> None:
        self.node, self.ledger, self.offering = node, ledger, offering
        self.is_over = threading.Event()
        self.threads: list[threading.Thread] = []
        self.lookups = itertools.count()
        self.sessions: dict[str, str] = {}
        # A session without a TTL lives as long as its node. The other session lives as long as it is renewed.
        self.locks = {f"locks/{node.address}/of-node": {}, f"locks/{node.address}/renewed": {"TTL": "30s"}}
        for key in self.locks:
            self.acquire(key)
            self.repeat(lambda key=key: self.watch_lock(key), 0.1)
        self.repeat(self.renew_session, 3)
        self.repeat(self.write_to_cell, 0.2)
        self.repeat(self.write_to_store, 1)
        self.repeat(self.look_up_next_service, 0.4)

    def repeat(self, action: Callable[[], None], interval_s: float) -> None:
        def loop() -> None:
            while not self.is_over.wait(interval_s):
                try:
                    action()
                except Exception as error:
                    self.ledger.report("a client crashed", f"at {self.node}: {error!r}")

        self.threads.append(threading.Thread(target=loop, daemon=True))
        self.threads[-1].start()

    def stop(self) -> None:
        self.is_over.set()
        for thread in self.threads:
            thread.join()

    def request(self, method: str, path: str, body: str | None = None) -> tuple[Response, float]:
        began = time.monotonic()
        return self.node.request(method, path, body, REQUEST_TIMEOUT_S), began

    def acquire(self, key: str) -> None:
        created = self.node.request("PUT", "/v1/session/create", json.dumps(self.locks[key])).json()
        acquired = self.node.request("PUT", f"/v1/kv/{key}?acquire={created['ID']}")
        expect(acquired.json() is True, f"{self.node} does not get the free lock {key}")
        self.sessions[key] = created["ID"]

    def watch_lock(self, key: str) -> None:
        """Watches a lock as Consul's clients do, which give the lock up at the first error."""
        if key not in self.sessions:
            return
        response, began = self.request("GET", f"/v1/kv/{key}")
        if response.ok:
            response, began = self.request("GET", f"/v1/kv/{key}?wait=3s&index={response.headers['x-consul-index']}")
        if response.status not in (200, 404):
            self.ledger.report_failure("a holder's watch failed", f"{key} at {self.node}", response, began)
        elif not response.ok or response.json()[0].get("Session") != self.sessions[key]:
            self.ledger.report("a live holder lost its lock", f"{key} at {self.node}, session {self.sessions.pop(key)}")

    def renew_session(self) -> None:
        for key, session in self.sessions.copy().items():
            if "TTL" in self.locks[key]:
                response, began = self.request("PUT", f"/v1/session/renew/{session}")
                if not response.ok:
                    self.ledger.report_failure("a renewal failed", f"{key} at {self.node}", response, began)

    def write_to_cell(self) -> None:
        write = self.ledger.draw_write()
        self.ledger.record_write(self.node, write, *self.request("PUT", write.path, write.body))

    def write_to_store(self) -> None:
        response, began = self.request("PUT", f"/kv/{self.node.name}", format_now())
        if not response.ok:
            self.ledger.report("a write to the store failed", f"at {self.node}: {describe(response, began)}")

    def look_up_next_service(self) -> None:
        if owners := self.offering.copy():
            owner = owners[next(self.lookups) % len(owners)]
            response, began = self.request("GET", f"/v1/health/service/on-{owner.name}?passing")
            if not (response.ok and response.json()) and owner in self.offering:
                self.ledger.report("a healthy service is empty", f"{owner}, {self.node}: {describe(response, began)}")


class System:
    """Nodes and a cell under clients, and the operator's steps. Every step ends with all pods ready."""

    def __init__(self, context: Context) -> None:
        enter_namespaces(network=True, mount=True)
        require_programs("nsenter", "mount")
        _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
        self.context, self.args = context, context.args
        self.cluster = Kubernetes(context.folder, context.program, self.args.dns_lag, self.args.hurry)
        self.random = random.Random(self.args.seed)
        self.ledger = Ledger()
        self.clients: dict[Pod, Clients] = {}
        # The nodes whose services must be found.
        self.offering: list[Pod] = []
        self.bursts: list[threading.Thread] = []
        self.nodes, self.servers = self.apply()
        if self.args.logs:
            context.defer(self.keep_logs)

    def keep_logs(self) -> None:
        self.args.logs.mkdir(parents=True, exist_ok=True)
        for log in self.context.folder.glob("kv-demo*.log"):
            shutil.copy(log, self.args.logs)

    def apply(self) -> list[StatefulSet]:
        return [self.cluster.apply((DEPLOY / name).read_text(), self.context.program) for name in MANIFESTS]

    def start(self) -> None:
        for pods in (self.nodes, self.servers):
            pods.create_pods(pods.spec["replicas"])
        for pod in self.cluster.pods:
            pod.wait_ready()

    def note(self, text: str) -> None:
        print(f"  {format_now()} {text}", flush=True)

    # ── Clients ──

    def add_clients(self, nodes: Sequence[Pod]) -> None:
        for node in nodes:
            # A node that has just become ready may still wait for the other nodes' services.
            wait_until(lambda node=node: node.request("GET", "/v1/catalog/services").ok, f"{node} has the catalog")
            # In a new cluster, gossip needs a moment to tell the nodes that the cell has formed.
            wait_until(lambda node=node: node.request("GET", "/v1/session/list").ok, f"{node} reaches the cell")
            self.clients[node] = Clients(node, self.ledger, self.offering)
            registered = node.request("PUT", "/v1/agent/service/register", json.dumps({"Name": f"on-{node.name}"}))
            expect(registered.ok, f"{node} refuses a service:", registered)
        for node in nodes:
            self.wait_for_service(node)
            self.offering.append(node)

    def wait_for_service(self, owner: Pod) -> None:
        def lacking() -> list[Pod]:
            path = f"/v1/health/service/on-{owner.name}?passing"
            return [node for node in self.clients if owner.address not in node.request("GET", path).text]

        wait_until(lambda: not lacking(), lambda: f"{lacking()} list the service of {owner}", 60, interval=0.2)

    def remove_clients(self, pods: Sequence[Pod]) -> None:
        self.wait_for_bursts()
        for pod in pods:
            if pod in self.clients:
                self.offering.remove(pod)
                self.clients.pop(pod).stop()

    def send_burst(self) -> None:
        """Sends many writes to one node, each on its own connection, and reads the answers in the background."""
        if not self.clients:
            return
        node, began = self.random.choice(list(self.clients)), time.monotonic()
        connections = {
            self.ledger.draw_write(): http.client.HTTPConnection(node.address, node.port, timeout=REQUEST_TIMEOUT_S)
            for _ in range(BURST)
        }
        for write, connection in connections.items():
            connection.request("PUT", write.path, write.body.encode(), self.cluster.headers)
        self.note(f"sent {BURST} writes to {node}")

        def read_answers() -> None:
            for write, connection in connections.items():
                try:
                    answer = connection.getresponse()
                    response = Response(answer.status, answer.read())
                except (OSError, http.client.HTTPException) as error:
                    response = Response(0, error=repr(error))
                connection.close()
                self.ledger.record_write(node, write, response, began)
            self.note(f"the {BURST} writes were answered within {time.monotonic() - began:.1f} s")

        self.bursts.append(threading.Thread(target=read_answers, daemon=True))
        self.bursts[-1].start()

    def wait_for_bursts(self) -> None:
        while self.bursts:
            self.bursts.pop().join()

    # ── Pods ──

    def stop(self, owner: StatefulSet, pods: Sequence[Pod]) -> None:
        self.remove_clients(pods)

        def before_signal() -> None:
            self.send_burst()
            if pods == self.servers.pods:
                self.ledger.outage_until = float("inf")
            self.note(f"stopping {pods}")

        owner.delete_pods(pods, before_signal)

    def fill(self, owner: StatefulSet, replicas: int) -> None:
        """Creates the missing pods, and waits until they are ready."""
        created = owner.create_pods(replicas)
        self.note(f"started {created}")
        for pod in created:
            pod.wait_ready()
        self.ledger.outage_until = min(self.ledger.outage_until, time.monotonic())
        self.note("ready")
        if owner is self.nodes and self.clients:
            self.add_clients(created)

    def restart(self, owner: StatefulSet, pods: Sequence[Pod]) -> None:
        replicas = len(owner.pods)
        self.stop(owner, pods)
        self.fill(owner, replicas)

    def lose(self, owner: StatefulSet, pod: Pod) -> None:
        """Takes a pod's machine away without a signal, and starts the pod elsewhere."""
        replicas, is_burst_first = len(owner.pods), self.random.choice([True, False])
        self.remove_clients([pod])
        if is_burst_first:
            self.send_burst()
        owner.destroy_pods([pod])
        self.note(f"{pod} has vanished")
        if not is_burst_first:
            self.send_burst()
        # The pod returns either before or after gossip has declared it dead.
        time.sleep(self.random.choice([0, 3, 15]))
        self.fill(owner, replicas)

    def roll(self, owner: StatefulSet) -> None:
        """Restarts pod after pod. Like some versions of Kubernetes, it ignores `minReadySeconds`."""
        for pod in reversed(owner.pods):
            self.restart(owner, [pod])

    def destroy_all(self) -> tuple[int, int]:
        """Cuts the power of all pods and of their clients. Returns the numbers of nodes and of servers."""
        counts = len(self.nodes.pods), len(self.servers.pods)
        self.remove_clients(self.nodes.pods)
        for owner in (self.servers, self.nodes):
            owner.destroy_pods(owner.pods)
        self.note("the power has failed")
        return counts

    def resume_clients(self) -> None:
        for pod in self.cluster.pods:
            pod.wait_ready()
        self.wait_for_cell()
        self.wait_for_members(self.cluster.pods)
        self.note("the cluster is whole")
        self.add_clients(self.nodes.pods)

    def wait_for_cell(self) -> dict:
        """Waits until all servers are healthy voters, and returns the cell's status."""
        outputs = []

        def read_status() -> dict | None:
            # An upgrade begins with the last pod, and only an upgraded pod has the token in its environment.
            outputs.append(self.servers.pods[-1].execute("cell", "status", "--format", "json"))
            status = json.loads(outputs[-1].stdout) if outputs[-1].ok else None
            return status if status and status["voters"] == len(self.servers.pods) else None

        return wait_until(read_status, lambda: f"the cell is healthy: {outputs[-1].text}", 60, interval=0.5)

    def wait_for_members(self, pods: Sequence[Pod]) -> None:
        def list_missing() -> dict[str, set[str]]:
            missing = {}
            for pod in pods:
                members = pod.request("GET", "/members").json()["members"]
                if names := {it.name for it in pods} - {it["name"] for it in members if it["state"] == "alive"}:
                    missing[pod.name] = names
            return missing

        wait_until(lambda: not list_missing(), lambda: f"these list each other: {list_missing()}", 60, interval=0.5)

    def draw_server(self) -> Pod:
        """Returns the leader half of the time, and otherwise a follower."""
        name = self.wait_for_cell()["leader"]
        (leader,) = [pod for pod in self.servers.pods if pod.name == name]
        followers = [pod for pod in self.servers.pods if pod is not leader]
        self.note(f"{leader} leads")
        return self.random.choice([leader, self.random.choice(followers)])

    # ── Steps ──

    def restart_server(self) -> None:
        self.restart(self.servers, [self.draw_server()])

    def lose_server(self) -> None:
        self.lose(self.servers, self.draw_server())

    def roll_servers(self) -> None:
        self.roll(self.servers)

    def restart_all_servers(self) -> None:
        self.restart(self.servers, self.servers.pods)

    def scale_servers(self) -> None:
        """Grows the cell to five servers, or shrinks it to three as the guide says."""
        if len(self.servers.pods) == 3:
            self.send_burst()
            self.fill(self.servers, 5)
            return
        for pod in reversed(self.servers.pods[3:]):
            self.wait_for_bursts()
            self.wait_for_cell()
            self.send_burst()
            self.note(f"removing {pod}")
            removed = self.servers.pods[0].execute("cell", "remove", pod.name)
            expect(removed.ok, f"{pod} is not removed:", removed)
            pod.process.wait()
            self.servers.destroy_pods([pod])
            self.servers.delete_claims(pod)

    def restart_node(self) -> None:
        self.restart(self.nodes, [self.random.choice(self.nodes.pods)])

    def lose_node(self) -> None:
        self.lose(self.nodes, self.random.choice(self.nodes.pods))

    def roll_nodes(self) -> None:
        self.roll(self.nodes)

    def scale_nodes(self) -> None:
        replicas = self.random.choice([count for count in range(2, 7) if count != len(self.nodes.pods)])
        if surplus := self.nodes.pods[replicas:]:
            self.stop(self.nodes, surplus)
        else:
            self.send_burst()
            self.fill(self.nodes, replicas)

    def cut_power(self) -> None:
        """The nodes return after the cell, without their programs, whose locks must then become free."""
        held = [f"locks/{node.address}/of-node" for node in self.nodes.pods]
        nodes, servers = self.destroy_all()
        self.fill(self.servers, servers)
        time.sleep(self.random.choice([10, 20]))
        self.fill(self.nodes, nodes)
        self.resume_clients()
        deadline = time.monotonic() + 20
        while held and time.monotonic() < deadline:
            time.sleep(1)
            held = [
                key for key in held if self.servers.pods[0].request("GET", f"/v1/kv/{key}").json()[0].get("Session")
            ]
        for key in held:
            self.ledger.report("a dead program keeps its lock", key)

    def boot_before_network(self) -> None:
        """After a power cut, all machines are back before their switch."""
        nodes, servers = self.destroy_all()
        self.cluster.set_network_down(True)
        self.nodes.create_pods(nodes)
        self.servers.create_pods(servers)
        time.sleep(self.random.choice([5, 15, 35]))
        self.cluster.set_network_down(False)
        self.note("the network is back")
        self.resume_clients()

    def take_step(self, name: str, action: Callable[[], object]) -> None:
        self.ledger.step += 1
        print(f"step {self.ledger.step}: {name} (load average {os.getloadavg()[0]:.1f})", flush=True)
        try:
            action()
            self.wait_for_bursts()
            self.wait_for_cell()
            self.wait_for_members(self.cluster.pods)
            self.ledger.check_writes(self.servers.pods[0], f"writes/{self.ledger.step}/")
        finally:
            self.ledger.print_step()

    def finish(self) -> None:
        def check_everything() -> None:
            # A session ends some seconds after the cell has missed its node.
            time.sleep(10)
            self.remove_clients(self.nodes.pods)
            self.ledger.check_writes(self.servers.pods[0], "writes/")

        self.take_step("check all writes again", check_everything)
        ledger = self.ledger
        print(f"{len(ledger.acknowledged)} writes acknowledged; {len(ledger.excused)} requests failed without a quorum")
        expect(ledger.acknowledged, "no write was acknowledged")
        expect(not ledger.violations, ledger.summarize())


STEPS = {
    step.__name__.replace("_", "-"): step
    for step in (
        System.restart_server,
        System.lose_server,
        System.roll_servers,
        System.restart_all_servers,
        System.scale_servers,
        System.restart_node,
        System.lose_node,
        System.roll_nodes,
        System.scale_nodes,
        System.cut_power,
        System.boot_before_network,
    )
}


def check_detection(server: Pod) -> None:
    """Makes sure that the ledger notices a write that is applied twice, and a write that is lost."""
    ledger = Ledger()
    ledger.acknowledged.append("control/lost")
    for write in [Write.creation("control/created"), Write.transaction("control/twice")] * 2:
        ledger.record_write(server, write, server.request("PUT", write.path, write.body), time.monotonic())
    ledger.check_writes(server, "control/")
    found = {kind: len(details) for (_, kind), details in ledger.violations.items()}
    expect(found == {"a write was applied twice": 2, "an acknowledged write is lost": 1}, "the test is blind:", found)


def drawn_steps(context: Context) -> None:
    """A new cluster with a label goes through the restarts and the scaling that the seed draws."""
    system = System(context)
    system.cluster.config_maps["kv-demo"] = {"label": "production"}
    system.start()
    system.wait_for_members(system.cluster.pods)
    check_detection(system.servers.pods[0])
    system.add_clients(system.nodes.pods)
    # The steps are dealt like cards, so that every kind occurs once before any kind is repeated.
    kinds, names = context.args.only or list(STEPS), []
    while len(names) < context.args.steps:
        names += system.random.sample(kinds, len(kinds))
    for name in names[: context.args.steps]:
        system.take_step(name, lambda name=name: STEPS[name](system))
    system.finish()


def add_label(context: Context) -> None:
    """A running cluster gets its label in the guide's three rounds."""
    system = System(context)
    system.start()
    system.wait_for_members(system.cluster.pods)
    system.add_clients(system.nodes.pods)
    for incoming, outgoing in (("off", "off"), ("off", "on"), ("on", "on")):
        switches = {"label-incoming": incoming, "label-outgoing": outgoing}
        system.cluster.config_maps["kv-demo"] = {"label": "production", **switches}
        system.take_step(f"roll the nodes with {switches}", system.roll_nodes)
        system.take_step(f"roll the servers with {switches}", system.roll_servers)
    system.finish()
    # The label is in force if a pod without it is turned away.
    system.cluster.config_maps.clear()
    (stranger,) = system.nodes.create_pods(len(system.nodes.pods) + 1)
    wait_until(lambda: "--label" in stranger.process.log(), "a node without the label is refused")
    expect(stranger.name not in system.nodes.pods[0].request("GET", "/members").text, "the stranger has joined")


def upgrade(context: Context) -> None:
    """The manifests are applied over those of an earlier release."""
    expect(context.args.from_commit, "--from needs --from-commit")
    system = System(context)
    for name in MANIFESTS:
        manifest = run("git", "-C", DEPLOY, "show", f"{context.args.from_commit}:deploy/{name}").stdout
        system.cluster.apply(manifest, context.args.released)
    system.start()
    expect(system.nodes.pods[0].request("PUT", "/kv/old", "x").ok, "the store refuses a write")
    expect(system.servers.pods[0].request("PUT", "/v1/kv/old", "x").ok, "the cell refuses a write")
    system.apply()
    # Kubernetes rolls both sets at the same time.
    for node, server in zip(reversed(system.nodes.pods), reversed(system.servers.pods), strict=True):
        for owner, pod in ((system.nodes, node), (system.servers, server)):
            system.restart(owner, [pod])
            system.wait_for_members(owner.pods)
        system.wait_for_cell()
    system.wait_for_members(system.cluster.pods)
    for node, path in itertools.product(system.nodes.pods, ("/kv/old", "/v1/kv/old")):
        expect(node.request("GET", path).ok, f"{node} lacks {path}")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--seed", type=int, default=1, help="decides the steps (default: 1)")
    parser.add_argument("--steps", type=int, default=30, help="the number of drawn steps (default: 30)")
    parser.add_argument("--only", action="append", choices=STEPS, help="draw only this kind of step; may be repeated")
    parser.add_argument("--hurry", action="store_true", help="skip the manifests' pause before a stop")
    parser.add_argument("--dns-lag", type=float, default=2, help="the age of DNS answers in seconds (default: 2)")
    parser.add_argument("--logs", type=Path, help="a directory that gets the pods' logs at the end")
    parser.add_argument("--from", dest="released", type=Path, help="an earlier release; adds the scenario upgrade")
    parser.add_argument("--from-commit", help="the commit of that release, which has its manifests")


if __name__ == "__main__":
    main(drawn_steps, add_label, *[upgrade] * ("--from" in sys.argv), add_arguments=add_arguments)
