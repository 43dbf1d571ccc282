#!/usr/bin/env python3
"""Clients of Redis that come by TLS, at a node and at a cell: redis-cli, and Python's ssl for what is long.

usage: tls.py KV-DEMO
"""

import contextlib
import os
import socket
import ssl
import subprocess
import sys
import tempfile
from pathlib import Path

from servers import TIMEOUT_S, Redis, Refused, free_ports
from harness import wait_until  # Found through the path that `servers` adds.

LONG = "x" * 1_000_000


def certify(folder, name):
    """Makes an authority and a certificate of this name by it. Returns the authority's."""
    def openssl(*words):
        subprocess.run(["openssl", *words], cwd=folder, check=True, capture_output=True)
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2"]
    openssl("req", "-x509", *key, "-subj", f"/CN=authority of {name}", "-addext", "keyUsage=keyCertSign",
            "-keyout", "ca.key", "-out", f"{name}-ca.pem")
    openssl("req", *key[:-2], "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", "request.pem")
    (folder / "names").write_text("subjectAltName=DNS:localhost,IP:127.0.0.1")
    openssl("x509", "-req", "-in", "request.pem", "-CA", f"{name}-ca.pem", "-CAkey", "ca.key", "-CAcreateserial",
            "-days", "2", "-extfile", "names", "-out", f"{name}.pem")
    return folder / f"{name}-ca.pem"


class Sealed(Redis):
    """A connection by TLS, to who has a certificate of this authority."""

    def __init__(self, port, authority):
        context = ssl.create_default_context(cafile=authority)
        plain = socket.create_connection(("127.0.0.1", port), timeout=TIMEOUT_S)
        self.socket = context.wrap_socket(plain, server_hostname="localhost")
        self.lines = self.socket.makefile("rb")


def answered(what, look):
    """What `look` returns, once the server no longer refuses."""
    def found():
        with contextlib.suppress(OSError, Refused):
            return look()

    return wait_until(found, f"the {what} is there")


def check(port, folder, authority):
    """Tries at one port all that TLS could break, and renews its certificate."""
    answered("answer", lambda: Sealed(port, authority).ask("SET", "k", "v"))
    asked = subprocess.run(["redis-cli", "-p", str(port), "--tls", "--cacert", authority, "get", "k"],
                           capture_output=True, text=True, timeout=TIMEOUT_S)
    assert asked.stdout.strip() == "v", asked
    client = Sealed(port, authority)
    assert client.ask("SET", "long", LONG) == "OK"
    # It says more before it reads.
    words = b"*2\r\n$3\r\nGET\r\n$4\r\nlong\r\n"
    client.socket.sendall(50 * words)
    assert all(client.read() == LONG for _ in range(50))
    client.ask("SUBSCRIBE", "news")
    assert answered("listener", lambda: Sealed(port, authority).ask("PUBLISH", "news", "hello"))
    assert client.read()[-1] == "hello"
    # The server refuses the long command while the client is still sending it.
    for command in (["GET", "k"], ["SET", "k", 16 * LONG]):
        try:
            Redis(port).ask(*command)
            sys.exit("a client without TLS was answered")
        except Refused as refused:
            assert "rediss://" in str(refused), refused
    renewed = certify(folder, "renewed")
    for kind in ("key", "pem"):
        (folder / f"renewed.{kind}").replace(folder / f"first.{kind}")
    assert answered("new certificate", lambda: Sealed(port, renewed).ask("GET", "k") == "v")
    # A file that was useless at the first try is read again, although its modification time stays, as after a chmod.
    third, key = certify(folder, "third"), folder / "first.key"
    key.write_text("")
    (folder / "third.pem").replace(folder / "first.pem")
    assert Sealed(port, renewed).ask("GET", "k") == "v"
    tried = key.stat()
    key.write_bytes((folder / "third.key").read_bytes())
    os.utime(key, ns=(tried.st_atime_ns, tried.st_mtime_ns))
    assert Sealed(port, third).ask("GET", "k") == "v"


def check_refusals(start, folder):
    """A key or a certificate that cannot be used is refused with the true reason."""
    subprocess.run(["openssl", "genpkey", "-algorithm", "ed448", "-out", "ed448.key"], cwd=folder, check=True)
    # OpenSSL 3.2 and later write only version 3, so the version number of a certificate is overwritten.
    der = ssl.PEM_cert_to_DER_cert((folder / "first.pem").read_text())
    old = der.replace(bytes.fromhex("a003020102"), bytes.fromhex("a003020100"), 1)
    (folder / "old.pem").write_text(ssl.DER_cert_to_PEM_cert(old))
    (folder / "cut.pem").write_text(ssl.DER_cert_to_PEM_cert(der[:100]))
    for cert, key, reason in (("first.pem", "ca.key", "made together"), ("first.pem", "ed448.key", "unsupported kind"),
                              ("old.pem", "first.key", "version 3"), ("cut.pem", "first.key", "is damaged or cannot")):
        flags = ["--resp-tls-cert", cert, "--resp-tls-key", key]
        wrong = subprocess.run([*start, *flags], cwd=folder, capture_output=True, text=True, timeout=TIMEOUT_S)
        assert wrong.returncode and reason in wrong.stderr, wrong


def main():
    program = Path(sys.argv[1]).resolve()
    commands = {
        "node": ["--dev", "--mode", "classic"],
        "cell": ["--name", "a", "--expect", "1", "--data-dir", "data"],
    }
    for command, flags in commands.items():
        with tempfile.TemporaryDirectory() as folder:
            folder = Path(folder)
            authority = certify(folder, "first")
            gossip, http, resp = free_ports(3)
            listen_flags = ["--bind", f"127.0.0.1:{gossip}", "--http", f"127.0.0.1:{http}", "--resp", f"127.0.0.1:{resp}"]
            start = [program, command, *listen_flags, *flags]
            check_refusals(start, folder)
            start += ["--resp-tls-cert", "first.pem", "--resp-tls-key"]
            with open(folder / "log", "w") as log:
                server = subprocess.Popen([*start, "first.key"], cwd=folder, stdout=log, stderr=log)
            try:
                check(resp, folder, authority)
            except BaseException:
                print((folder / "log").read_text(), file=sys.stderr)
                raise
            finally:
                server.kill()
                server.wait()
            print(f"{command}: clients come by TLS")


if __name__ == "__main__":
    main()
