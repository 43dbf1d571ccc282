#!/usr/bin/env python3
"""Leases run out while a machine is suspended.

During a suspend, CLOCK_BOOTTIME advances while CLOCK_MONOTONIC and all timers stand still. A preloaded library imitates
that: it adds an hour to CLOCK_BOOTTIME as soon as a certain file exists. Needs `cc`, and a dynamically linked program.
"""

from harness import Context, expect, main, require_programs, run, wait_until

LIBRARY = r"""
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int has_slept = clock == CLOCK_BOOTTIME && access(MARKER, F_OK) == 0;
    int result = syscall(SYS_clock_gettime, clock, time);
    time->tv_sec += has_slept ? 3600 : 0;
    return result;
}
"""


def build_library(context: Context) -> dict[str, str]:
    """Returns the environment for a process that is to sleep."""
    require_programs("cc")
    library, marker = context.folder / "suspend.so", context.folder / "slept"
    run("cc", "-std=c23", "-shared", "-fPIC", f'-DMARKER="{marker}"', "-o", library, "-xc", "-", stdin=LIBRARY)
    return {"LD_PRELOAD": str(library)}


def sleep_for_an_hour(context: Context) -> None:
    (context.folder / "slept").touch()


def lock(context: Context) -> None:
    """`kv-demo lock` ends its command when it wakes up after its session has run out."""
    env, started = build_library(context), context.folder / "started"
    server = context.cell(["a"]).start()["a"]
    words = [
        "lock",
        "--http",
        server.http_address,
        "--ttl",
        "600s",
        "job",
        "--",
        "sh",
        "-c",
        f"touch {started}; sleep 60",
    ]
    holder = context.spawn("holder", context.program, *words, env=env)
    wait_until(started.exists, "the command runs")
    sleep_for_an_hour(context)
    expect(holder.wait() != 0 and "the lock is lost" in holder.log(), "the holder has not noticed the loss")


def election(context: Context) -> None:
    """An elected node does not rely on its lease when it wakes up."""
    env, nodes = build_library(context), []
    for name in "abc":
        flags = ["--election", "votes", "--expect", "3"]
        nodes.append(context.node(name, *flags, join=nodes[:1], data_dir=context.folder / name, env=env))

    def leads(node) -> bool:
        return node.get("/leader").json()["leader"] == node.name

    leader = wait_until(lambda: next(filter(leads, nodes), None), "a node leads")
    for node in nodes:
        if node is not leader:
            node.kill()
    sleep_for_an_hour(context)
    expect(not leads(leader), "the node still relies on its lease")


if __name__ == "__main__":
    main(lock, election)
