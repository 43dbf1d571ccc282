#!/usr/bin/env python3
"""Service discovery omits a sick node until it is well, and forgets the services of a node's earlier run."""

import json

from harness import Context, Node, expect, main, wait_until

# A member is readmitted after 45 probe intervals.
FAST = "[defaults]\nprobe_interval_ms = 400\n"


def offer(node: Node) -> None:
    expect(node.put("/v1/agent/service/register", '{"Name": "web"}').ok, "the service is refused")


def lists_service(node: Node) -> bool:
    return bool(node.get("/services?name=web").json())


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
    """One crash excludes nobody. After the second, the services are gone for a while, and the commands say why."""
    config = context.folder / "fast.toml"
    config.write_text(FAST)
    fast = ["--config", config]
    steady = context.node("steady", *fast)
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
    offer(sick)
    wait_until(lambda: lists_service(lenient), "--list-excluded lists the service")
    expect(not lists_service(steady), "the service of an excluded node is listed")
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
