#!/usr/bin/env python3
"""tls_and_terminal.py KV-DEMO

Checks over TLS, against a server of another implementation. Then SIGHUP: it reloads a node that runs in a terminal, and
the node leaves when that terminal closes. Needs openssl."""

import http.server
import os
import pty
import re
import signal
import ssl
import subprocess
import sys
import tempfile
import threading

sys.dont_write_bytecode = True
from agent_api import ask, wait_for  # noqa: E402

NODE = [sys.argv[1], "node", "--dev", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]


class Site(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


def start_site(folder, name):
    """Starts a server with a new certificate for `db.example`, and returns its address."""
    cert, key = f"{folder}/{name}.crt", f"{folder}/{name}.key"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", f"/CN={name}", "-addext", "subjectAltName=DNS:db.example",
                    "-addext", "basicConstraints=critical,CA:FALSE", "-keyout", key, "-out", cert],
                   check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cert, key)
    site = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Site)
    site.socket = context.wrap_socket(site.socket, server_side=True, do_handshake_on_connect=False)
    site.handle_error = lambda *_: None
    threading.Thread(target=site.serve_forever, daemon=True).start()
    return f"127.0.0.1:{site.server_port}"


def read_until(lines, pattern):
    return next(found for line in lines if (found := re.search(pattern, line)))


def check_tls(folder):
    trusted, unknown = start_site(folder, "trusted"), start_site(folder, "unknown")
    name = {"TLSServerName": "db.example"}
    checks = {
        "trusted": ("passing", {"HTTP": f"https://{trusted}/", **name}),
        "other name": ("critical", {"HTTP": f"https://{trusted}/"}),
        "unknown": ("critical", {"HTTP": f"https://{unknown}/", **name}),
        "not verified": ("passing", {"HTTP": f"https://{unknown}/", "TLSSkipVerify": True}),
        "tcp, trusted": ("passing", {"TCP": trusted, "TCPUseTLS": True, **name}),
        "tcp, unknown": ("critical", {"TCP": unknown, "TCPUseTLS": True, **name}),
    }
    environment = {**os.environ, "SSL_CERT_FILE": f"{folder}/trusted.crt"}
    node = subprocess.Popen(NODE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, env=environment)
    try:
        port = read_until(node.stdout, r"HTTP on http://127.0.0.1:(\d+)")[1]
        for check, (_, definition) in checks.items():
            ask(port, "agent/check/register", {"Name": check, "Timeout": "1m", **definition})
        wait_for("all checks have run", lambda: all(it["Output"] for it in ask(port, "agent/checks").values()))
        for check, found in ask(port, "agent/checks").items():
            names_the_fix = found["Status"] == "passing" or "tls_skip_verify" in found["Output"]
            assert found["Status"] == checks[check][0] and names_the_fix, found
    finally:
        node.kill()
        node.wait()


def check_terminal(folder):
    os.mkdir(f"{folder}/services")
    pid, terminal = pty.fork()
    if pid == 0:
        signal.signal(signal.SIGHUP, signal.SIG_DFL)
        os.execv(NODE[0], [*NODE, "--services", f"{folder}/services"])
    try:
        with open(terminal) as lines:
            read_until(lines, "HTTP on")
            os.kill(pid, signal.SIGHUP)
            read_until(lines, "reloaded")
        wait_for("the node has left with its terminal", lambda: os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT))
    finally:
        os.kill(pid, signal.SIGKILL)
        status = os.waitpid(pid, 0)[1]
    assert status == 0, status


with tempfile.TemporaryDirectory() as temporary:
    check_terminal(temporary)
    check_tls(temporary)
