#!/usr/bin/env python3
"""A real Prometheus scrapes a real cell, and each alert of `deploy/alerts.yaml` for cells fires at its fault.

Only the rules' durations and windows are shortened. `deploy/alerts.test.yaml` tests the real ones, with a rolling
restart. The scenario `store-fills-up` writes almost 1 GiB, which takes minutes with a debug build.
"""

import json
import os
import re
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from harness import Cell, Context, Server, expect, free_port, main, request, require_programs, wait_until
from sick_disk import SickDisk, cell_in_memory, mount_memory, slow_syncs

DEPLOY = Path(__file__).resolve().parent.parent / "deploy"
FOR_S = 3
WINDOWS = {"[2m]": "[5s]", "[5m]": "[5s]", "[10m]": "[10s]", "[1d]": "[10m]"}


class Prometheus:
    """A Prometheus that scrapes `servers` every second, as the job `cell`. Their names serve as `instance`."""

    def __init__(self, context: Context, servers: Iterable[Server]) -> None:
        require_programs("prometheus", need="IMAGE")
        rules = re.sub(r"(?m)^( +for:) \w+$", rf"\1 {FOR_S}s", (DEPLOY / "alerts.yaml").read_text())
        rules = re.sub(r"\[\d+[mhd]\]", lambda window: WINDOWS[window[0]], rules)
        (context.folder / "alerts.yaml").write_text(rules)
        self._port, self._targets = free_port(), context.folder / "targets.json"
        self.discover(servers)
        config = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "500ms"},
            "rule_files": ["alerts.yaml"],
            "scrape_configs": [{"job_name": "cell", "file_sd_configs": [{"files": [str(self._targets)]}]}],
        }
        # JSON is YAML, too.
        (context.folder / "prometheus.yaml").write_text(json.dumps(config))
        context.spawn(
            "prometheus",
            "prometheus",
            f"--config.file={context.folder}/prometheus.yaml",
            f"--storage.tsdb.path={mount_memory(context.folder / 'tsdb')}",
            f"--web.listen-address=127.0.0.1:{self._port}",
        )

    def discover(self, servers: Iterable[Server]) -> None:
        """Sets the servers that service discovery finds."""
        groups = [{"targets": [server.http_address], "labels": {"instance": server.name}} for server in servers]
        draft = self._targets.with_suffix(".draft")
        draft.write_text(json.dumps(groups))
        draft.replace(self._targets)

    def query(self, expression: str) -> list[dict[str, Any]]:
        path = "/api/v1/query?" + urlencode({"query": expression})
        wait_until(lambda: request("127.0.0.1", self._port, "GET", "/-/ready").ok, "Prometheus is ready")
        return list(request("127.0.0.1", self._port, "GET", path).json()["data"]["result"])

    def alerts(self, expression: str = 'ALERTS{alertstate="firing"}') -> set[str]:
        """Returns alerts without their common prefix and with their server, such as `DiskFull a` or `NoQuorum`."""
        names = set()
        for series in self.query(expression):
            labels = series["metric"]
            server = labels.get("instance") or labels.get("server", "")
            names.add(f"{labels['alertname'].removeprefix('KvDemoCell')} {server}".strip())
        return names

    def wait_for_alerts(self, *names: str, meanwhile: Callable[[], object] = lambda: None) -> None:
        """Waits until exactly these alerts fire."""

        def are_firing() -> bool:
            meanwhile()
            return self.alerts() == set(names)

        wait_until(are_firing, lambda: f"the alerts are {names}, not {self.alerts()}", timeout=120, interval=0.25)
        print("firing:", ", ".join(names) or "nothing")

    def expect_silence(self, cell: Cell) -> None:
        """Writes to a healthy cell for longer than any alert waits, and expects that no alert has ever fired."""
        count = len(cell.running())
        wait_until(lambda: len(self.query("rumormill_cell_has_leader")) == count, "all servers are scraped")
        end = time.monotonic() + FOR_S + 2
        while time.monotonic() < end:
            cell.put("load", "x")
            time.sleep(0.1)
        fired = self.alerts('count_over_time(ALERTS{alertstate="firing"}[10m])')
        expect(not fired, "alerts fire on a healthy cell:", fired)


def expect_dashboard_has_data(prometheus: Prometheus) -> None:
    panels = json.loads((DEPLOY / "grafana.json").read_text())["panels"]
    queries = [target["expr"] for panel in panels for target in panel.get("targets", [])]
    for query in filter(lambda query: "rumormill_cell_" in query, queries):
        filled = query.replace("$job", "cell").replace("$__rate_interval", "1m")
        expect(prometheus.query(f"last_over_time(({filled})[5m:1s])"), "a panel of the dashboard is empty:", query)


def servers_die(context: Context) -> None:
    """The servers are killed one by one, and then vanish from service discovery."""
    cell = cell_in_memory(context).start()
    prometheus = Prometheus(context, cell)
    prometheus.expect_silence(cell)

    cell["c"].kill()
    prometheus.wait_for_alerts("ServerDown c", "ServerUnhealthy c", "NoFailureTolerance")
    cell["b"].kill()
    unhealthy = [f"ServerUnhealthy {server.name}" for server in cell]
    prometheus.wait_for_alerts("NoQuorum", "ServerDown b", "ServerDown c", "NoFailureTolerance", *unhealthy)
    expect_dashboard_has_data(prometheus)
    cell["a"].kill()
    prometheus.wait_for_alerts("NoQuorum", "ServerDown a", "ServerDown b", "ServerDown c")
    prometheus.discover([])
    prometheus.wait_for_alerts("NoQuorum", "ServerDown")


def disk_gets_sick(context: Context) -> None:
    """A follower's disk becomes slow, then stalls, then fills up. The alerts end when the disk is well again."""
    cell = cell_in_memory(context)
    disk = SickDisk(context, cell["c"])
    leader = cell.start().transfer_leadership("a")
    prometheus = Prometheus(context, cell)
    prometheus.expect_silence(cell)

    def write(size: int = 1) -> None:
        leader.put("/v1/kv/load", os.urandom(size))

    def is_disk_slow() -> bool:
        write()
        return "DiskSlow c" in prometheus.alerts()

    # Other alerts may fire, too: on a busy machine a few slow syncs in a row add up to a stall.
    with slow_syncs(context, cell["c"], delay_ms=600):
        wait_until(is_disk_slow, "the alert for a slow disk fires", timeout=60, interval=0.25)
    print("firing: DiskSlow c")
    consequences = "ServerUnhealthy c", "NoFailureTolerance"
    with disk.stalled():
        prometheus.wait_for_alerts("DiskStalled c", *consequences, meanwhile=write)
    with disk.full():
        prometheus.wait_for_alerts("DiskFull c", *consequences, meanwhile=lambda: write(400_000))
    prometheus.wait_for_alerts(meanwhile=write)


def store_fills_up(context: Context) -> None:
    """A cell of one server raises no alert until its store is more than 90 % full."""
    cell = cell_in_memory(context, "a").start()
    prometheus = Prometheus(context, cell)
    value, written = os.urandom(500_000), 0

    def fill(share: float) -> None:
        nonlocal written
        while written * len(value) < share * 2**30:
            cell.put(f"ballast/{written}", value)
            written += 1

    prometheus.expect_silence(cell)
    fill(0.88)
    expect("StoreFull" not in prometheus.alerts("count_over_time(ALERTS[10m])"), "the alert comes too early")
    fill(0.91)
    prometheus.wait_for_alerts("StoreFull")
    expect(cell["a"].request("DELETE", "/v1/kv/ballast/?recurse", timeout=60).ok, "the keys cannot be deleted")
    prometheus.wait_for_alerts()


if __name__ == "__main__":
    main(servers_die, disk_gets_sick, store_fills_up)
