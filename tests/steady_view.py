#!/usr/bin/env python3
"""Service discovery avoids a sick node while others can serve, and forgets the services of a node's earlier run."""

import json
import socket

from harness import Context, Node, expect, free_port, main, wait_until

# A member is readmitted after 45 probe intervals.
FAST = "[defaults]\nprobe_interval_ms = 400\n"


def offer(node: Node, **fields: object) -> None:
    service = json.dumps({"Name": "web", **fields})
    expect(node.put("/v1/agent/service/register", service).ok, "the service is refused")


def lists_service(node: Node) -> bool:
    """Returns whether the node lists the instance of the node `sick`."""
    return any(it["node"] == "sick" for it in node.get("/services?name=web").json())


def count_dns_answers(port: int, name: str) -> int:
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(10)
        # A header with one question, which asks for SRV records.
        client.sendto(b"id\0\0\0\1" + bytes(6) + labels + b"\0\0\x21\0\1", ("127.0.0.1", port))
        return int.from_bytes(client.recv(512)[6:8], "big")


def expect_last_resort(node: Node, dns_port: int) -> None:
    """Checks that each entrance lists the excluded instance only while no other matching instance passes."""

    def counts() -> list[int]:
        paths = ["/v1/health/service/web?passing", "/v1/catalog/service/web", "/services?name=web"]
        return [count_dns_answers(dns_port, "web.service.consul"), *(len(node.get(it).json()) for it in paths)]

    expect(counts() == [1, 1, 1, 1], "the only instance is hidden:", counts())
    offer(node, Check={"TTL": "10m"})
    expect(counts() == [1, 1, 2, 2] and lists_service(node), "a critical instance hides the other one:", counts())
    offer(node, Check={"TTL": "10m", "Status": "passing"})
    expect(node.put("/v1/agent/check/pass/service:web").ok, "the check is unknown")
    expect(counts() == [1, 1, 1, 1] and not lists_service(node), "the excluded instance is listed:", counts())
    for query in ("tag=primary", "filter=Service.Port==80"):
        found = [it["Node"]["Node"] for it in node.get(f"/v1/health/service/web?passing&{query}").json()]
        expect(found == ["sick"], f"the only instance with {query} is hidden")
    expect(count_dns_answers(dns_port, "primary.web.service.consul") == 1, "DNS hides the only instance with a tag")


def member(node: Node, name: str) -> dict[str, object]:
    return next((it for it in node.get("/members").json()["members"] if it["name"] == name), {})


def wait_for_state(observers: list[Node], name: str, state: str) -> None:
    wait_until(lambda: all(member(it, name).get("state") == state for it in observers), f"{name} is {state}")


def crash_and_return(node: Node, observers: list[Node]) -> None:
    node.kill()
    wait_for_state(observers, node.name, "dead")
    node.start()
    wait_for_state(observers, node.name, "alive")
    node.wait_ready()


def crash_loop(context: Context) -> None:
    """One crash excludes nobody. After the second, the services are a last resort, and the commands say why."""
    config = context.folder / "fast.toml"
    config.write_text(FAST)
    fast = ["--config", config]
    dns_port = free_port()
    steady = context.node("steady", *fast, "--dns", f"127.0.0.1:{dns_port}")
    lenient = context.node("lenient", *fast, "--list-excluded", join=[steady])
    sick = context.node("sick", *fast, "--tag", "run=first", join=[steady, lenient])
    observers = [steady, lenient]
    offer(sick)
    wait_until(lambda: all(map(lists_service, observers)), "the service is listed")
    sick.flags = list(fast)
    crash_and_return(sick, observers)
    expect(not any(map(lists_service, observers)), "the service of the earlier run is back")
    expect("first" not in json.dumps(member(steady, "sick")), "the tag of the earlier run is back")
    expect(not steady.get("/members").json()["excluded"], "one crash has excluded the node")

    crash_and_return(sick, observers)
    offer(sick, Tags=["primary"], Port=80)
    wait_until(lambda: all(map(lists_service, observers)), "the only instance is listed")
    expect_last_resort(steady, dns_port)
    wait_until(lambda: len(lenient.get("/v1/health/service/web?passing").json()) == 2, "--list-excluded lists both")
    for path in ("/members", "/status"):
        expect(steady.get(path).json()["excluded"]["sick"]["reason"] == "flapping", f"{path} has another reason")
    expect("sick has been excluded" in steady.cli("members").text, "members does not name the node")
    expect("excludes sick: it was declared dead again" in steady.cli("doctor").text, "doctor does not name the node")

    def count_views() -> int:
        return len({node.metrics().value("rumormill_steady_view_hash") for node in (steady, lenient, sick)})

    expect(count_views() == 2, "the hashes do not show that the sick node counts itself in")
    wait_until(lambda: lists_service(steady) and count_views() == 1, "the node is readmitted")


if __name__ == "__main__":
    main(crash_loop)
