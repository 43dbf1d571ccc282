#!/usr/bin/env python3
"""Certificates and authorities are renewed without a restart, and their end is announced."""

import calendar
import socket
import ssl
import time

from harness import Certificate, Context, Node, Server, expect, main, run, use_secure_defaults, wait_until

SIGNER = """[ca]
default_ca = own
[own]
database = {folder}/index
serial = {folder}/serial
new_certs_dir = {folder}
default_md = sha256
unique_subject = no
policy = policy
x509_extensions = extensions
[policy]
CN = supplied
[extensions]
subjectAltName = IP:127.0.0.1
"""


def reissue(certificate: Certificate, days_left: int) -> int:
    """Replaces the certificate by one that is a year old. Returns its end in seconds since the Unix epoch."""
    folder = certificate.cert.parent
    (folder / "signer").write_text(SIGNER.format(folder=folder))
    (folder / "index").touch()
    start, end = (time.gmtime(time.time() + days * 86400) for days in (-365, days_left))
    dates = ["-startdate", time.strftime("%y%m%d%H%M%SZ", start), "-enddate", time.strftime("%y%m%d%H%M%SZ", end)]
    run("openssl", "req", "-new", "-key", certificate.key, "-subj", "/CN=server", "-out", folder / "request")
    issuer = ["-config", folder / "signer", "-rand_serial", "-cert", certificate.ca, "-keyfile", folder / "ca-key.pem"]
    run("openssl", "ca", "-batch", "-notext", *issuer, *dates, "-in", folder / "request", "-out", certificate.cert)
    return calendar.timegm(end)


def expiry_is_announced(context: Context) -> None:
    """The log, `--check`, `doctor` and the metrics of a node and a server report the end, until the renewal."""
    certificate = Certificate(context.folder)
    for kind, days_left, words in (Node, 3, "expires soon"), (Server, -1, "has expired"):
        end = reissue(certificate, days_left)
        name = kind.subcommand
        process = kind(
            context.program, context.folder, name, *certificate.flags("resp"), data_dir=context.folder / name
        )
        warning = f"{certificate.cert} {words}"
        expect(warning in run(*process.command_line(), "--check").text, "--check does not warn")
        process.start()
        process.wait_ready()
        wait_until(lambda process=process, warning=warning: warning in process.log(), "the log warns")
        expect(f"certificate {words}" in process.cli("doctor").text, "doctor does not warn")
        expect(process.metrics().value("rumormill_tls_certificates_expiring") == 1, "the metric does not warn")
        expect(process.metrics().value("rumormill_tls_expiry_timestamp_seconds") == end, "the metric has another end")
        reissue(certificate, 20)
        expect(process.metrics().value("rumormill_tls_certificates_expiring") == 0, "the renewal is not noticed")


def authorities_are_reloaded(context: Context) -> None:
    """A node follows its cell to a new authority."""
    certificate = Certificate(context.folder)
    server = Server(context.program, context.folder, "cell", *certificate.flags("http"), data_dir=context.folder / "d")
    server.start()
    node = context.node("node", "--ca-file", certificate.ca, join=[server])
    wait_until(lambda: node.put("/v1/kv/a", "1").ok, "the node forwards")
    Certificate(context.folder)
    server.restart()
    wait_until(lambda: node.put("/v1/kv/a", "2").ok, "the node trusts the new authority")


def client_certificates_are_always_verified(context: Context) -> None:
    """A port that requires client certificates resumes no session, in either version of TLS."""
    certificate = Certificate(context.folder)
    flags = [*certificate.flags("http"), "--http-tls-client-ca", certificate.ca]
    node = Node(context.program, context.folder, "node", "--dev", *flags)
    node.tls = tls = certificate.client_context()
    tls.load_cert_chain(certificate.cert, certificate.key)
    node.start()
    node.wait_ready()
    for version in (ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2):
        tls.maximum_version = version
        session = None
        for _ in range(2):
            tcp = socket.create_connection((node.host, node.http_port))
            with tls.wrap_socket(tcp, server_hostname=node.host, session=session) as client:
                client.sendall(b"GET /members HTTP/1.1\r\nhost: localhost\r\n\r\n")
                expect(client.recv(12).endswith(b"200") and not client.session_reused, f"{version} is resumed")
                session = client.session


if __name__ == "__main__":
    use_secure_defaults()
    main(expiry_is_announced, authorities_are_reloaded, client_certificates_are_always_verified)
