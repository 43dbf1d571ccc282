"""`kv-demo doctor` and the status page name the cause of a fault, and never say that all is well while the fault lasts.

Three hosts in network namespaces each run a node and a cell's server, from the configuration file of the manual. The script
and the browser run on the first host. Needs root, iproute2, nftables and a browser, so start it through diagnosis.sh.
"""

import json
import re
import time
from pathlib import Path

from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys

from harness import (
    Context,
    Output,
    Process,
    enter_namespaces,
    expect,
    main,
    require_programs,
    run,
    use_secure_defaults,
    wait_until,
)
from page import start_browser

MANUAL = Path(__file__).resolve().parent.parent / "docs/how-to/configuration.md"
HOSTS = (1, 2, 3)
NODE = "127.0.0.1:30500"
SERVER = "127.0.0.1:8500"
# Time within which a fault must be reported. Gossip needs longest, because it waits for a suspicion to expire.
NOTICE_S = 90
# Time for which the script then keeps asking. It spans several probes, so that a verdict that flaps is found.
HOLD_S = 12


class Cluster:
    """The hosts, their processes, and a browser on the first host."""

    def __init__(self, context: Context) -> None:
        require_programs("nft")
        enter_namespaces(network=True, mount=True)
        self.context = context
        self.processes: dict[str, Process] = {}
        self.config = context.folder / "cluster.toml"
        self.config.write_text(MANUAL.read_text().split("```toml\n")[1].split("```")[0])
        for name in ("keys", "token", "wrong"):
            (context.folder / name).touch(0o600)
            (context.folder / name).write_text(context.cli("keygen").stdout)
        self.connect_hosts()
        self.browser = start_browser()
        context.defer(self.browser.quit)

    def connect_hosts(self) -> None:
        # The names of the namespaces live in this directory, which the new mount hides from the machine.
        Path("/run/netns").mkdir(exist_ok=True)
        run("mount", "-t", "tmpfs", "none", "/run/netns")
        run("ip", "link", "add", "lan", "up", "type", "bridge")
        run("ip", "addr", "add", "192.0.2.1/24", "dev", "lan")
        for host in HOSTS[1:]:
            run("ip", "netns", "add", f"h{host}")
            run("ip", "link", "add", f"to{host}", "type", "veth", "peer", "name", "lan", "netns", f"h{host}")
            run("ip", "link", "set", f"to{host}", "master", "lan", "up")
            run(*on(host), "ip", "addr", "add", f"192.0.2.{host}/24", "dev", "lan")
            for link in ("lo", "lan"):
                run(*on(host), "ip", "link", "set", link, "up")

    def start(self) -> None:
        for host in HOSTS:
            folder = self.context.folder / f"host{host}"
            folder.mkdir(mode=0o700)
            run("cp", "-p", self.config, *(self.context.folder / name for name in ("keys", "token")), folder)
            for command, name in (("node", f"node{host}"), ("cell", f"server{host}")):
                words = (command, "--config", folder / "cluster.toml", "--name", name)
                self.processes[name] = self.context.spawn(name, self.context.program, *words, wrapper=on(host))

    def start_healthy(self) -> None:
        """Starts the cluster, and shows that both can say that all is well."""
        self.start()

        def is_well() -> bool:
            text = self.doctor().text
            return "6 live" in text and "3 of 3 voters" in text and "no problem found" in text

        wait_until(is_well, lambda: f"the cluster is well: {self.doctor().text}", NOTICE_S, 0.5)
        self.open_page()
        wait_until(lambda: self.banner().startswith("healthy"), lambda: f"the page is healthy: {self.banner()}")

    def doctor(self, http: str = NODE, token: str | None = "token", host: int = 1) -> Output:
        flags = ["--token-file", str(self.context.folder / token)] if token else []
        return run(*on(host), self.context.program, "doctor", "--http", http, *flags, check=False)

    def open_page(self, http: str = NODE, token: str | None = "token") -> None:
        """Opens the page of a node, and enters the cell's token when the page asks for it."""
        wait_until(lambda: self.context.cli("members", "--http", http).ok, "the node listens", interval=0.5)
        self.browser.get(f"http://{http}/")
        if token:
            field = self.browser.find_element(By.ID, "token")
            wait_until(field.is_displayed, lambda: f"the page asks for the token: {self.banner()}", NOTICE_S, 0.2)
            field.send_keys((self.context.folder / token).read_text().strip(), Keys.ENTER)

    def banner(self) -> str:
        return " ".join(self.browser.find_element(By.ID, "banner").text.lower().split())

    def expect_cause(self, cause: str, *, http: str = NODE, token: str | None = "token", code: int = 1) -> None:
        """Waits until `doctor` and the open page both match the pattern `cause`, and then keeps asking both."""
        began = time.monotonic()

        def is_named() -> Output | None:
            output = self.doctor(http, token)
            texts = (" ".join(output.text.lower().split()), self.banner())
            return output if output.code == code and all(re.search(cause, text) for text in texts) else None

        def describe() -> str:
            return f"both name `{cause}`:\n{self.doctor(http, token).text}\npage: {self.banner()}"

        output = wait_until(is_named, describe, NOTICE_S, 0.5)
        print(f"after {time.monotonic() - began:.0f} s:\n{output.text}page: {self.banner()}\n", flush=True)
        end = time.monotonic() + HOLD_S
        while time.monotonic() < end:
            output = self.doctor(http, token)
            expect(output.code == code and "no problem" not in output.text, "doctor is content again:", output.text)
            expect(not self.banner().startswith("healthy"), "the page is content again:", self.banner())
            time.sleep(0.5)

    def expect_elsewhere(self, cause: str, http: str, host: int) -> None:
        """Waits until `doctor` matches the pattern `cause` at another process than the one whose page is open."""

        def ask() -> str:
            return self.doctor(http, host=host).text

        wait_until(lambda: re.search(cause, ask().lower()), lambda: f"doctor names `{cause}`: {ask()}", NOTICE_S, 0.5)
        print(f"on host {host}, at {http}:\n{ask()}", flush=True)


def on(host: int) -> list[str]:
    """Returns the words that run a command on a host."""
    return [] if host == 1 else ["ip", "netns", "exec", f"h{host}"]


def block(ports: str, *hosts: int) -> None:
    """Drops all that arrives at these ports, as a firewall does."""
    rule = f"type filter hook input priority 0; meta l4proto {{ tcp, udp }} th dport {{ {ports} }} drop;"
    for host in hosts:
        run(*on(host), "nft", "-f", "-", stdin=f"table inet wall {{\nchain input {{\n{rule}\n}}\n}}\n")


def gossip_port(context: Context) -> None:
    """A firewall closes the gossip ports of one host."""
    cluster = Cluster(context)
    cluster.start_healthy()
    block("7946, 7947", 3)
    cluster.expect_cause(r"192\.0\.2\.3:794[67]")
    cluster.expect_elsewhere("udp", NODE, 3)


def gossip_port_from_start(context: Context) -> None:
    """The gossip ports of all hosts were never opened."""
    cluster = Cluster(context)
    block("7946, 7947", *HOSTS)
    cluster.start()
    cluster.open_page(token=None)
    cluster.expect_cause(r"192\.0\.2\.\d:7946 does not answer.*firewalls")
    cluster.expect_elsewhere(r"192\.0\.2\.\d:7946 does not answer", SERVER, 3)


def raft_port(context: Context) -> None:
    """A firewall closes the Raft port of one server. Gossip shows that, also without the cell's token."""
    cluster = Cluster(context)
    cluster.start_healthy()
    block("8947", 3)
    cluster.expect_cause(r"192\.0\.2\.3:8947")
    cluster.open_page(token=None)
    cluster.expect_cause(r"192\.0\.2\.3:8947", token=None)
    cluster.expect_elsewhere(r"server3 does not hear the leader\s.*192\.0\.2\.3:8947", SERVER, 3)


def all_raft_ports(context: Context) -> None:
    """Firewalls close the Raft ports of all servers."""
    cluster = Cluster(context)
    cluster.start_healthy()
    block("8947", *HOSTS)
    cluster.expect_cause(r"writes and locks fail.*192\.0\.2\.3:8947")
    cluster.expect_elsewhere(r":8947", SERVER, 3)


def raft_port_from_start(context: Context) -> None:
    """The Raft ports were never opened."""
    cluster = Cluster(context)
    block("8947", *HOSTS)
    cluster.start()
    cluster.open_page(token=None)
    cluster.expect_cause(r"writes and locks fail.*192\.0\.2\.3:8947", token=None)
    cluster.expect_elsewhere(r":8947", SERVER, 3)


def http_port(context: Context) -> None:
    """Firewalls close the HTTP ports of the servers."""
    cluster = Cluster(context)
    cluster.start_healthy()
    block("8500", *HOSTS)
    cluster.expect_cause(r"the cell cannot be reached.*192\.0\.2\.3:8500")


def wrong_key(context: Context) -> None:
    """A node with another gossip key tries to join. Its seed and the node itself both say so."""
    cluster = Cluster(context)
    cluster.start_healthy()
    http = "127.0.0.1:30501"
    words = ("--bind", "192.0.2.1:7950", "--http", http, "--join", "192.0.2.1", "--label", "production")
    words += ("--in-memory", "--encrypt-key-file", context.folder / "wrong")
    context.spawn("stranger", context.program, "node", *words)
    cluster.expect_cause("none of the keys can decrypt.*--encrypt-key-file")
    cluster.open_page(http, token=None)
    cluster.expect_cause("refuses this node.*--encrypt-key-file", http=http, token=None)


def wrong_token(context: Context) -> None:
    """The cell rejects the reader's token. The node works, so the exit code there stays 0."""
    cluster = Cluster(context)
    cluster.start_healthy()
    cluster.open_page(token="wrong")
    cluster.expect_cause("(not examined|not visible).*token", token="wrong", code=0)
    output = cluster.doctor(SERVER, "wrong")
    expect(not output.ok and "token" in output.text, "doctor does not blame the token at a server:", output.text)


def lost_quorum(context: Context) -> None:
    """Two of the three servers crash."""
    cluster = Cluster(context)
    cluster.start_healthy()
    for name in ("server2", "server3"):
        cluster.processes[name].kill()
    cluster.expect_cause("lost its quorum.*server2.*server3")
    cluster.open_page(token=None)
    cluster.expect_cause("lost its quorum.*server2, server3", token=None)
    cluster.expect_elsewhere("lost its quorum", SERVER, 1)


def failing_service(context: Context) -> None:
    """The only instance of a service fails its check. Health checks rely on the exit code, which stays 0."""
    cluster = Cluster(context)
    cluster.start_healthy()
    run(*on(2), context.program, "service", "add", "web", "--check", "127.0.0.1:8080")
    cluster.expect_cause("the service web has no healthy instance", code=0)
    report = json.loads(context.cli("doctor", "--format", "json").stdout)
    expect("web has no healthy instance" in report["notes"][0], "the JSON lacks the service:", report)


if __name__ == "__main__":
    use_secure_defaults()
    main(
        gossip_port,
        gossip_port_from_start,
        raft_port,
        all_raft_ports,
        raft_port_from_start,
        http_port,
        wrong_key,
        wrong_token,
        lost_quorum,
        failing_service,
    )
