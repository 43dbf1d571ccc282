#!/usr/bin/env python3
"""Every setting reads its secret by the same rules, and no file that the program writes is readable by other users."""

import json
import os
import re
import shlex
import shutil
import stat
from collections.abc import Iterator, Mapping
from pathlib import Path

from harness import (
    Certificate,
    Context,
    Node,
    Output,
    Server,
    expect,
    main,
    require_root,
    run,
    use_secure_defaults,
    wait_until,
)
from harness.commands import Word

# This text is a valid gossip key, token and password.
SECRET = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s="
CLEAN = {
    "plain": SECRET,
    "header": f"#\n# This file is generated.\n#\n\n{SECRET}\n# The end.\n",
    "blanks": f"\n  {SECRET} \r\n\r\n",
}
REFUSED = {"comments": "#\n# only\n", "heading": f"the secret\n{SECRET}\n", "two": f"{SECRET}\nanother\n"}
# The secrets of a member, each with its flag and its variable.
SETTINGS = {
    "--encrypt-key-file": "KV_DEMO_ENCRYPT_KEY",
    "--http-token-file": "KV_DEMO_HTTP_TOKEN",
    "--resp-password-file": "KV_DEMO_RESP_PASSWORD",
}
USER = 61001

Source = tuple[list[Word], dict[str, str]]


def write(path: Path, content: bytes) -> Path:
    path.touch(0o600)
    path.write_bytes(content)
    return path


def list_sources(context: Context, settings: Mapping[str, str], texts: Mapping[str, str]) -> Iterator[Source]:
    """Yields the flags and the variables that give each text to all these settings."""
    for name, text in texts.items():
        yield [], dict.fromkeys(settings.values(), text)
        for encoding in "utf-8", "utf-16":
            path = write(context.folder / f"{name}.{encoding}", text.encode(encoding))
            yield [word for flag in settings for word in (flag, path)], {}


def check(context: Context, kind: str, *flags: Word, env: Mapping[str, str] | None = None) -> Output:
    ports = ["--bind", "127.0.0.1", "--resp", "127.0.0.1"]
    return context.cli(kind, "--check", "--data-dir", context.folder / "unused", *ports, *flags, env=env)


def one_reader(context: Context) -> None:
    """Nodes, servers and commands find the same secret in each clean text, and refuse each ambiguous one."""
    client = {"--token-file": "KV_DEMO_HTTP_TOKEN"}
    importer = {"--password-file": "KV_DEMO_IMPORT_PASSWORD", "--to-password-file": "KV_DEMO_RESP_PASSWORD"}
    for number, (flags, env) in enumerate(list_sources(context, SETTINGS, CLEAN)):
        for kind in Node, Server:
            name = f"{kind.subcommand}{number}"
            member = kind(context.program, context.folder, name, *flags, data_dir=context.folder / name, env=env)
            member.start("--require-token")
            member.wait_listening()
            for token, is_right in (SECRET, True), ("", False):
                response = member.request("GET", "/keys", None, {"kv-demo-operator": "1", "X-Consul-Token": token})
                expect(response.ok == is_right, f"{flags} {env}: the token {token!r} gets", response)
            with member.redis() as redis:
                expect(redis.call("AUTH", SECRET) == "OK", f"{flags} {env}: the password is another")
            member.kill()
    node = context.node("n", "--dev", "--require-token", env=dict.fromkeys(SETTINGS.values(), SECRET))
    for flags, env in list_sources(context, client, CLEAN):
        run(context.program, "members", "--http", node.http_address, *flags, env=env)
    commands = [(kind, dict([setting])) for kind in ("node", "cell") for setting in SETTINGS.items()]
    commands += [("members", client), *(("import", dict([setting])) for setting in importer.items())]
    for command, setting in commands:
        for flags, env in list_sources(context, setting, REFUSED):
            if command in ("node", "cell"):
                output = check(context, command, *flags, env=env)
                expect(output.code == 2, f"{command} {flags} {env} exits with", output)
            else:
                target = ["--http"] if command == "members" else [node.redis_address, "--to"]
                output = context.cli(command, *target, node.http_address, *flags, env=env)
            has_cause = re.search("no secret|second secret|base64", output.stderr)
            expect(has_cause and not output.ok, f"{command} {flags} {env} is not refused for its text:", output)
            expect(SECRET not in output.text and "keygen" not in output.text, "the error is harmful:", output)


def missing_secrets(context: Context) -> None:
    """A secret's file is found among systemd's credentials, and otherwise ends the start with the code 2."""
    credentials = context.folder / "credentials"
    credentials.mkdir()
    certificate = Certificate(credentials)
    write(credentials / "secret", SECRET.encode())
    settings: list[list[Word]] = [[flag, "secret"] for flag in SETTINGS]
    settings += [[f"--{port}-tls-cert", certificate.cert, f"--{port}-tls-key", "key.pem"] for port in ("http", "resp")]
    for kind in "node", "cell":
        for flags in settings:
            output = check(context, kind, *flags, env={"CREDENTIALS_DIRECTORY": str(credentials)})
            expect(output.ok and str(credentials) in output.stdout, f"{kind} {flags} finds no credential:", output)
        for flags in *settings, ["--access-file", "secret"]:
            expect((output := check(context, kind, *flags)).code == 2, f"{kind} {flags} exits with", output)
        variables = "KV_DEMO_HTTP_TOKEN", "RUMORMILL_HTTP_TOKEN_FILE", "KV_DEMO_RESP_PASSWORD", "KV_DEMO_ENCRYPT_KEY"
        for name, value in *((name, "") for name in variables), ("KV_DEMO_TOKEN_FILE", "token"):
            warnings = re.findall(f"this member has no .*{name}", check(context, kind, env={name: value}).text)
            expect(len(warnings) == 1, f"{kind} warns of {name}={value} with", warnings)
        refused = check(context, kind, "--http", "0.0.0.0", "--insecure", "dns", env={"KV_DEMO_HTTP_TOKEN": ""})
        expect(refused.code == 2 and "KV_DEMO_HTTP_TOKEN is empty" in refused.stderr, "the refusal is", refused)


def one_writer(context: Context) -> None:
    """Under the usual umask, only the owner can read what nodes, servers and commands write."""
    os.umask(0o022)
    out = context.folder / "out"
    out.mkdir(0o700)

    def shell(line: str) -> None:
        run("sh", "-ec", f'cd "$0"; kv() {{ {shlex.quote(str(context.program))} "$@"; }}; {line}', out)

    shell("kv keygen > node.keys; kv keygen > new.key; cp node.keys cell.keys")
    shell(
        "kv token create a --metrics --token-file a.token > access.toml; kv token create b --metrics > b.toml 2> b.token"
    )
    members: list[Node] = []
    for kind in Node, Server:
        name = kind.subcommand
        flags = ["--encrypt-key-file", out / f"{name}.keys", "--audit-log", out / f"{name}.audit"]
        members.append(kind(context.program, context.folder, name, *flags, data_dir=out / name))
        members[-1].start()
    for member, command, path in zip(members, ["backup", "cell backup"], ["/kv/k", "/v1/kv/k"], strict=True):
        member.wait_ready()
        expect(member.put(path, "v").ok, f"{member.name} refuses a write")
        backup, name = f"kv {command} --http {member.http_address}", member.name
        shell(
            f"{backup} {name}.1; {backup} - > {name}.2; {backup} /dev/stdout > {name}.3; {backup} /dev/fd/3 3> {name}.4"
        )
        shell(f"kv keys install new.key --http {member.http_address}")
    shell(f"kv service add web --http {members[0].http_address}")
    for member in members:
        member.stop()
        # A restore by `cp` leaves such modes.
        for path in (out / member.name).glob("*.redb"):
            path.chmod(0o644)
        member.start()
        member.wait_listening()
    modes = {str(path.relative_to(out)): stat.S_IMODE(path.stat().st_mode) for path in sorted(out.rglob("*"))}
    print(*(f"{mode:o} {name}" for name, mode in modes.items()), sep="\n")
    some = {"node/store.redb", "node/services.json", "node/gossip.fingerprints", "cell/cell.redb", "cell/gossip.keys"}
    expect(some <= modes.keys(), "these files are missing:", some - modes.keys())
    expect(not (public := [name for name, mode in modes.items() if mode & 0o077]), "others can read", public)


def rewritten_key_file(context: Context) -> None:
    """A key file keeps its owner, group and mode. A member that may not keep them leaves the file as it is."""
    require_root()
    context.folder.chmod(0o777)
    program, new = shutil.copy(context.program, context.folder), context.cli("keygen").stdout
    for name, user, owner in ("root", None, (USER, USER + 1)), ("other", USER, (0, USER)):
        path = write(context.folder / f"{name}.keys", SECRET.encode())
        os.chown(path, *owner)
        path.chmod(0o660)
        node = Node(
            program, context.folder, name, "--encrypt-key-file", path, data_dir=context.folder / name, user=user
        )
        node.start()
        node.wait_listening()
        expect((output := node.cli("keys", "install", "-", stdin=new)).ok, "the key is not installed:", output)
        after = path.stat()
        expect((after.st_uid, after.st_gid, stat.S_IMODE(after.st_mode)) == (*owner, 0o660), f"{name} leaves", after)
        expect((new in path.read_text()) == (user is None), f"{name} has the wrong keys in its file")
        expect(new in (context.folder / name / "gossip.keys").read_text(), f"{name} has not saved the key")


def another_clusters_store(context: Context) -> None:
    """A store with content starts under other gossip keys only after a rotation, or with the operator's consent."""
    first, second, third, fourth = (context.cli("keygen").stdout for _ in range(4))
    node = Node(context.program, context.folder, "n", data_dir=context.folder / "data")

    def run_under(key: str, *flags: Word) -> None:
        node.env = {"KV_DEMO_ENCRYPT_KEY": key}
        node.start(*flags)
        node.wait_listening()

    run_under(first)
    node.stop()
    # The store is still empty, so any key will do.
    run_under(second)
    node.wait_ready()
    expect(node.put("/kv/k", "v").ok, "the node refuses a write")
    keys = [context.program, "keys", "--http", node.http_address]
    old, new = re.findall(r"^ +(\w{16})", run(*keys, "install", "-", stdin=third, env=node.env).stdout, re.MULTILINE)
    run(*keys, "use", new, env=node.env)
    run(*keys, "remove", old, env=node.env)
    node.stop()
    for key in second, third:
        run_under(key)
        node.stop()
    node.env = {"KV_DEMO_ENCRYPT_KEY": fourth}
    expect(run(*node.command_line(), "--check", env=node.env, check=False).code == 2, "the check takes another key")
    node.start("--accept-key", new)
    expect(node.wait() == 2 and "empty --data-dir" in node.log(latest_run=True), "the node takes another key")
    consent = re.findall(r"--accept-key \w+", node.log(latest_run=True))[0].split()
    for key, flags in (fourth, consent), (fourth, []), ("", []), (first, []):
        run_under(key, *flags)
        wait_until(lambda: node.get("/kv/k").text == "v", "the node has its store")
        node.stop()


def key_stays_private(context: Context) -> None:
    """No child process inherits the gossip key, and no command sends a key to another machine in clear."""
    use_secure_defaults()
    env = {"KV_DEMO_ENCRYPT_KEY": SECRET, "RUMORMILL_ENCRYPT_KEY": SECRET}
    seen = context.folder / "seen"
    dump = ["sh", "-c", f"env > {seen}.new; mv {seen}.new {seen}"]
    services = context.folder / "services"
    services.mkdir()
    (services / "web.json").write_text(
        json.dumps({"service": {"name": "web", "check": {"args": dump, "interval": "1s"}}})
    )
    server = context.cell(["s"])["s"]
    server.env = env
    server.start()
    node = context.node("n", "--dev", "--services", services, "--script-checks", env=env)
    wait_until(seen.exists, "the check has run")
    outputs = [seen.read_text()]
    server.wait_ready()
    for words in ["lock", "k", "--http", server.http_address], ["run", "job", "--http", node.http_address]:
        outputs.append(run(context.program, *words, "--", "env", env=env).stdout)
    expect(all("PATH=" in it and SECRET not in it for it in outputs), "a child has inherited the key")
    # A name under `.invalid` never resolves, so a command that tried to send would fail with another error.
    for words, reason in (["install", "-"], "in clear"), (["use", SECRET], "not a fingerprint"):
        output = context.cli("keys", *words, "--http", "member.invalid:30500", stdin=SECRET)
        expect(not output.ok and reason in output.stderr, f"keys {words[0]} answers", output)


if __name__ == "__main__":
    main(one_reader, missing_secrets, one_writer, rewritten_key_file, another_clusters_store, key_stays_private)
