#!/usr/bin/env python3
"""A server with `--expect 1` runs no second cell. Most scenarios need root, ip, nsenter, nft and curl."""

import json
import shutil

from harness import Context, Host, expect, expect_throughout, main, make_lan, run, wait_until

# Twice the time for which a server looks for a cell if it need not wait for its seeds.
SEARCH_S = 6


def late_seed(context: Context) -> None:
    """A new server waits for its seed, denies no key meanwhile, and then joins the seed's cell."""
    cell = context.cell("a").start()
    cell.put("colour", "red")
    first, second = cell["a"], cell.add("b")
    first.stop()
    second.start()
    second.wait_listening()
    expect_throughout(lambda: not second.is_ready(), "the new server bootstraps no cell", SEARCH_S)
    wait_until(lambda: "until one of its seeds answers" in second.log(), "the log says why the server waits")
    for response in (
        second.get("/v1/kv/colour"),
        second.get("/v1/kv/colour?stale"),
        second.get("/v1/kv/colour?stale&index=1&wait=1s"),
        second.get("/v1/redis/keys/colour?stale"),
        second.put("/v1/txn?stale", json.dumps([{"KV": {"Verb": "get", "Key": "colour"}}])),
    ):
        expect(response.status == 500 and "does not belong to a cell" in response.text, "a read is served:", response)
    with second.redis() as redis:
        replies = redis.pipeline([["PING"], ["GET", "colour"]])
        expect(all(str(reply).startswith("LOADING") for reply in replies), "a Redis client is served:", replies)
        cell.start()
        expect(redis.call("PING") == "PONG", "the server still loads")
    expect(second.get("/v1/kv/colour?raw").body == b"red", "the new server is not in the seed's cell")


def start_server(host: Host, *flags: str) -> None:
    host.start("--name", f"s{host.number}", "--data-dir", host.data_dir, *flags, role="cell")


def wait_ready(host: Host) -> None:
    wait_until(host.is_ready, f"server {host.number} is ready")


def put_colour(host: Host) -> None:
    host.shell("curl -sf --noproxy '*' -X PUT -d red 127.0.0.1:30500/v1/kv/colour")


def has_colour(host: Host) -> bool:
    return host.get("/v1/kv/colour?raw").stdout == "red"


def set_connected(host: Host, is_connected: bool) -> None:
    run("ip", "link", "set", f"eth0-{host.number}", *(["master", "eth0"] if is_connected else ["nomaster"]))


def first_seed(context: Context) -> None:
    """Of the servers that share one list of seeds, the first bootstraps alone, even if it advertises another address."""
    first, second = make_lan(context)
    first.shell("ip addr add 10.77.0.11/24 dev eth0")
    flags = ("--expect", "1", "--join", "10.77.0.11,10.77.0.2")
    start_server(first, *flags)
    wait_ready(first)
    put_colour(first)
    start_server(second, *flags)
    wait_until(lambda: has_colour(second), "the second server is in the first server's cell")


def grow_cell(context: Context) -> list[Host]:
    """Returns a cell of three voters that has a key. The first server has bootstrapped the cell alone, without seeds."""
    hosts = make_lan(context, 3)
    start_server(hosts[0], "--expect", "1")
    wait_ready(hosts[0])
    put_colour(hosts[0])
    for host in hosts[1:]:
        start_server(host, "--join", "10.77.0.1")

    def knows_three_voters(host: Host) -> bool:
        output = host.get("/v1/operator/raft/configuration")
        return output.ok and sum(server["Voter"] for server in json.loads(output.stdout)["Servers"]) == 3

    wait_until(lambda: all(map(knows_three_voters, hosts)), "three servers vote")
    return hosts


def wiped_founder(context: Context) -> None:
    """The founder loses its disk and bootstraps a second cell. It exits when it meets the first cell, and names the fix."""
    founder, *others = grow_cell(context)
    founder.member.kill()
    shutil.rmtree(founder.data_dir)
    set_connected(founder, False)
    start_server(founder, "--expect", "1")
    wait_ready(founder)
    set_connected(founder, True)
    expect(founder.member.wait(60) != 0, "the founder exits as if all were well")
    last_line = founder.member.log().splitlines()[-1]
    expect("--join instead of --expect" in last_line, "the last line does not name the fix:", last_line)
    wait_until(lambda: all(map(has_colour, others)), "the first cell goes on")

    # A restart must not need the other cell, which may be out of reach or may have replaced its missing voter.
    set_connected(founder, False)
    start_server(founder, "--expect", "1")
    expect(founder.member.wait(60) == 2, "the second cell starts again")
    expect("/second-cell" in founder.member.log().splitlines()[-1], "the last line does not name the file")
    set_connected(founder, True)

    founder.data_dir.rename(context.folder / "second-cell")
    start_server(founder, "--join", "10.77.0.2")
    wait_until(lambda: has_colour(founder), "the founder is back in the first cell")


def recovered_server(context: Context) -> None:
    """A server on which the operator has run `cell recover` goes on when it meets the lost cell, which misses it."""
    survivor, *others = grow_cell(context)
    set_connected(survivor, False)
    survivor.member.kill()
    output = survivor.cli("cell", "recover", "--data-dir", survivor.data_dir, "--lost", "s2,s3")
    expect(output.ok, "the recovery fails:", output.text)
    start_server(survivor)
    wait_until(lambda: all(map(has_colour, [survivor, *others])), "both cells have a leader")
    set_connected(survivor, True)
    wait_until(lambda: survivor.view()["live"] > 1, "the two cells meet", timeout=60)
    expect_throughout(lambda: has_colour(survivor), "the recovered server serves", SEARCH_S)


if __name__ == "__main__":
    main(late_seed, first_seed, wiped_founder, recovered_server)
