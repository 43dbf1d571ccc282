#!/usr/bin/env python3
"""Two datacentres of three servers each, 100 ms apart in each direction, and the line between them is cut.

Each datacentre is a network namespace that this script makes and removes. The line is a pair of TUN devices, between which
the script itself carries every packet, of gossip and requests alike: late, or not at all. Keys and locks of the other
datacentre are used by `?dc=`, also when one of its servers has died. While the line is cut, both go on alone and refuse
quickly what is for the other. Then they find each other again.

Needs root, iproute2, curl and /dev/net/tun. Without them it is skipped, unless RUMORMILL_REQUIRE_HOSTS=1 makes
that a failure.

usage: datacenters.py KV-DEMO [--lost]
--lost keeps the line cut until gossip has given up the others on both sides, which takes some minutes.
"""

import argparse
import fcntl
import json
import os
import select
import shutil
import signal
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import skip, wait_until

DELAY = 0.1
TIMEOUT_S = 60
# Until gossip gives somebody up whom nobody on this side can reach, and until it tries the dead again.
LOST_WITHIN = 300
# Some four seconds, and room for a busy machine.
QUICKLY = 10
SERVERS = ("a", "b", "c")
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000


def run(*command):
    subprocess.run(command, check=True)


def until(what, is_so, timeout_s=TIMEOUT_S):
    """Waits, and tells how long."""
    began = time.monotonic()
    wait_until(is_so, what, timeout_s, 0.1)
    return time.monotonic() - began


class Line(threading.Thread):
    """Carries packets between two devices."""

    def __init__(self, names):
        super().__init__(daemon=True)
        self.ends = [os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK) for _ in names]
        for end, name in zip(self.ends, names):
            fcntl.ioctl(end, TUNSETIFF, struct.pack("16sH", name.encode(), IFF_TUN | IFF_NO_PI))
        self.is_cut = False

    def run(self):
        there = dict(zip(self.ends, reversed(self.ends)))
        waiting = deque()
        while True:
            left = waiting[0][0] - time.monotonic() if waiting else 1
            ready = select.select(self.ends, [], [], max(left, 0))[0]
            for end in ready:
                try:
                    packet = os.read(end, 65536)
                except OSError:
                    return  # Its namespace is gone.
                if not self.is_cut:
                    waiting.append((time.monotonic() + DELAY, there[end], packet))
            while waiting and waiting[0][0] <= time.monotonic():
                _, end, packet = waiting.popleft()
                try:
                    os.write(end, packet)
                except OSError:
                    pass  # A device that is full or down loses packets.


class Datacenter:
    def __init__(self, program, folder, number):
        self.program, self.folder = program, folder
        self.name, self.addr = f"dc{number}", f"192.0.2.{number}"
        self.host, self.device = f"rumor{os.getpid()}-{number}", f"rumor{os.getpid()}{number}"
        self.running = {}

    def plug_in(self):
        run("ip", "netns", "add", self.host)
        run("ip", "link", "set", self.device, "netns", self.host)
        run("ip", "-n", self.host, "addr", "add", f"{self.addr}/24", "dev", self.device)
        for device in ("lo", self.device):
            run("ip", "-n", self.host, "link", "set", device, "up")

    def inside(self, *command, **more):
        return subprocess.Popen(["ip", "netns", "exec", self.host, *command], **more)

    def start(self, server):
        place = SERVERS.index(server)
        others = ",".join(f"127.0.0.1:{7201 + n}" for n in range(len(SERVERS)) if n != place)
        command = [self.program, "cell", "--name", server, "--expect", "3", "--data-dir", self.folder / self.name / server]
        command += ["--bind", f"127.0.0.1:{7201 + place}", "--join", others, "--http", f"127.0.0.1:{8501 + place}"]
        command += ["--datacenter", self.name, "--wan-bind", f"{self.addr}:{8302 + place}"]
        # The same list for all.
        command += ["--wan-join", "192.0.2.1:8302,192.0.2.2:8302", "--encrypt-key-file", self.folder / "keys"]
        log = open(self.folder / f"{self.name}-{server}.log", "a")
        self.running[server] = self.inside(*command, stdout=log, stderr=log)

    def ask(self, server, method, path, body=""):
        """The status, what was said, and after which time."""
        url = f"http://127.0.0.1:{8501 + SERVERS.index(server)}/v1/{path}"
        command = ["curl", "-sS", "-m", "20", "-X", method, "--data-binary", body, "-w", "\n%{http_code} %{time_total}", url]
        if method == "GET":
            del command[command.index("--data-binary"):][:2]
        said = self.inside(*command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True).communicate()[0]
        text, _, numbers = said.rpartition("\n")
        status, seconds = numbers.split()
        return int(status), text, float(seconds)

    def knows_others(self):
        """Whether all its servers reach the other datacentre."""
        with ThreadPoolExecutor() as asking:
            answers = asking.map(lambda server: self.ask(server, "GET", f"kv/?keys&dc={self.other.name}"), self.running)
            return all(status == 200 for status, _, _ in answers)

    def has_lost_others(self):
        """Whether gossip has given up all servers of the other one."""
        members = json.loads(self.ask("a", "GET", "agent/members?wan=1")[1])
        return all(member["Status"] == 4 for member in members if member["Tags"].get("dc") == self.other.name)

    def lock(self, *words, **more):
        """Runs a command under a lock of the other datacentre."""
        command = ["lock", "--http", "127.0.0.1:8501", "--datacenter", self.other.name, *words]
        return self.inside(self.program, *command, stdout=subprocess.PIPE, text=True, **more)


def expect(what, found, expected):
    if found != expected:
        sys.exit(f"{what}: {found!r} instead of {expected!r}")


def use_each_other(one, other):
    for here in (one, other):
        there = here.other
        key = f"from-{here.name}"
        expect("a write over there", here.ask("a", "PUT", f"kv/{key}?dc={there.name}", "hello")[:2], (200, "true"))
        expect("what arrived", there.ask("c", "GET", f"kv/{key}?raw")[:2], (200, "hello"))
        expect("what stays here", here.ask("b", "GET", f"kv/{key}")[0], 404)
        times = [here.ask("a", "GET", f"kv/{key}?raw&dc={there.name}")[2] for _ in range(5)]
        print(f"{here.name} reads a key of {there.name} in {min(times) * 1000:.0f} ms")
    holder = one.lock("jobs/backup", "--", "sh", "-c", "echo $LOCK_TOKEN; read end", stdin=subprocess.PIPE)
    token = int(holder.stdout.readline())
    held = json.loads(other.ask("b", "GET", "kv/jobs/backup")[1])[0]
    expect("the token of a lock over there", held["FencingToken"], token)
    late = one.lock("--wait", "0", "jobs/backup", "--", "true", stderr=subprocess.DEVNULL)
    expect("a second one's exit code", late.wait(TIMEOUT_S), 75)
    holder.communicate("end\n")
    expect("the holder's exit code", holder.returncode, 0)
    print(f"{one.name} holds a lock of {other.name}, and nobody else does")


def lose_a_server(one, other):
    other.running.pop("a").kill()
    for server in SERVERS:
        until("the others answer for a dead server", lambda: one.ask(server, "PUT", f"kv/k?dc={other.name}", "v")[1] == "true")
        expect("a read past a dead server", one.ask(server, "GET", f"kv/k?raw&dc={other.name}")[:2], (200, "v"))
    other.start("a")
    until("the dead server comes back", lambda: other.ask("a", "GET", "kv/k")[0] == 200)
    # The server joins the WAN pool in the background. Until then, it does not know the other datacentre's name.
    until("the returned server reaches the other datacentre", other.knows_others)
    print(f"a server of {other.name} died, and the others answered {one.name}")


def cut(line, one, other, until_lost):
    index = json.loads(one.ask("a", "GET", f"kv/k?dc={other.name}")[1])[0]["ModifyIndex"]
    with ThreadPoolExecutor() as waiting:
        watch = waiting.submit(one.ask, "a", "GET", f"kv/k?dc={other.name}&index={index}&wait=5m")
        # It must be on its way, and there is nothing to see of it.
        time.sleep(1)
        expect("a watch without news has ended", watch.done(), False)
        line.is_cut = True
        go_on_alone(one, other)
        status, _, seconds = watch.result()
    expect("a watch over a cut line", status, 500)
    print(f"who watched a key over there is told after {seconds - 1:.1f} s")
    if until_lost:
        lost = until("gossip gives the others up", lambda: one.has_lost_others() and other.has_lost_others(), LOST_WITHIN)
        print(f"after {lost:.0f} s more, gossip has given up the others on both sides")
    line.is_cut = False
    found = until("they find each other again", lambda: one.knows_others() and other.knows_others(), LOST_WITHIN)
    print(f"the line is mended: after {found:.1f} s all servers reach the other datacentre again")


def go_on_alone(one, other):
    slowest = 0
    for here in (one, other):
        for server in SERVERS:
            expect("a write of its own", here.ask(server, "PUT", "kv/alone", server)[:2], (200, "true"))
            status, said, seconds = here.ask(server, "GET", f"kv/alone?dc={here.other.name}")
            expect("what is for the other", (status, said.split(":")[0]), (500, f'No path to datacenter "{here.other.name}"'))
            slowest = max(slowest, seconds)
    if slowest > QUICKLY:
        sys.exit(f"a refusal took {slowest:.1f} s")
    print(f"the line is cut: both go on alone, and refuse after {slowest:.1f} s at most what is for the other")


def main():
    parser = argparse.ArgumentParser(usage=__doc__.rsplit("usage: ", 1)[1])
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--lost", action="store_true")
    args = parser.parse_args()
    # Whoever ends this wants the namespaces gone, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    for tool in ("ip", "curl"):
        shutil.which(tool) or skip("HOSTS", f"no {tool}: apt-get install iproute2 curl")
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        both = one, other = [Datacenter(args.program, folder, number) for number in (1, 2)]
        one.other, other.other = other, one
        try:
            line = Line([datacenter.device for datacenter in both])
        except OSError as error:
            skip("HOSTS", f"no TUN devices: {error}")
        keys = subprocess.run([args.program, "keygen"], check=True, stdout=subprocess.PIPE).stdout
        (folder / "keys").touch(0o600)
        (folder / "keys").write_bytes(keys)
        try:
            for datacenter in both:
                datacenter.plug_in()
            line.start()
            for datacenter in both:
                for server in SERVERS:
                    datacenter.start(server)
            met = until("they meet", lambda: one.knows_others() and other.knows_others())
            print(f"six servers in two datacentres: all reach the other one after {met:.1f} s")
            use_each_other(one, other)
            lose_a_server(one, other)
            cut(line, one, other, args.lost)
        except BaseException:
            for log in sorted(folder.glob("*.log")):
                print(f"{log.name}: {log.read_text()[-1000:]}", file=sys.stderr)
            raise
        finally:
            for datacenter in both:
                for process in datacenter.running.values():
                    process.kill()
                    process.wait()
                subprocess.run(["ip", "netns", "del", datacenter.host], stderr=subprocess.DEVNULL)


if __name__ == "__main__":
    main()
