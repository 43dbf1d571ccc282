#!/usr/bin/env python3
"""`kv-demo import` brings all libraries of functions to a cell, or fails and leaves the source open. Needs `redis-server` 7."""

from harness import Context, Output, Redis, Server, expect, free_port, main, require_programs, wait_until

# The maximum number of libraries in a cell.
LIBRARIES = 1024


def load_library(source: Redis, number: int) -> None:
    code = f"#!lua name=lib{number:04}\nredis.register_function('f{number}', function() return {number} end)"
    source.call("FUNCTION", "LOAD", code)


def import_into(context: Context, port: int, server: Server, *flags: str) -> Output:
    return context.cli("import", f"127.0.0.1:{port}", "--to", server.redis_address, "--switch", *flags, timeout=300)


def many_libraries(context: Context) -> None:
    """A cell takes 1024 libraries. One more fails the import, unless `--partial` is given."""
    require_programs("redis-server", need="CLIENTS")
    port = free_port()
    flags = [
        "--bind",
        "127.0.0.1",
        "--port",
        port,
        "--save",
        "",
        "--repl-diskless-sync-delay",
        0,
        "--dir",
        context.folder,
    ]
    process = context.spawn("source", "redis-server", *flags)
    wait_until(lambda: "Ready to accept" in process.log(), "the source listens")
    source, server = Redis("127.0.0.1", port), context.cell(["a"]).start()["a"]
    for number in range(LIBRARIES + 1):
        load_library(source, number)

    refused = import_into(context, port, server)
    expect(not refused.ok and "lib1024" in refused.stderr, "the import hides the loss of a library:", refused)
    expect(source.call("SET", "a", 1) == "OK", "the source is closed")

    partial = import_into(context, port, server, "--partial")
    expect(partial.ok and partial.stdout.count("not imported: lib1024 (") == 2, "the loss is not named twice:", partial)
    target = server.redis()
    results = [target.call("FCALL", f"f{number}", 0) for number in range(LIBRARIES)]
    expect(results == list(range(LIBRARIES)), "functions are missing")


if __name__ == "__main__":
    main(many_libraries)
