"""Named tokens and a certificate, made as an operator makes them."""

import ssl
from pathlib import Path

from .commands import Word, run
from .skipping import require_programs


class AccessFile:
    """`access.toml` in `folder`. Each change rewrites the file in place, as many editors do."""

    def __init__(self, program: Path, folder: Path) -> None:
        self.program, self.folder, self.path = program, folder, folder / "access.toml"
        self._entries: dict[str, str] = {}
        self._write()

    @property
    def flags(self) -> list[Word]:
        return ["--access-file", self.path]

    def token_file(self, name: str) -> Path:
        return self.folder / f"{name}.token"

    def create(self, name: str, *rules: Word) -> str:
        """Creates a token with the flags of `kv-demo token create`, in place of any of that name. Returns the token."""
        file = self.token_file(name)
        file.unlink(missing_ok=True)
        self._entries[name] = run(self.program, "token", "create", name, *rules, "--token-file", file).stdout
        self._write()
        return file.read_text().strip()

    def revoke(self, name: str) -> None:
        del self._entries[name]
        self._write()

    def _write(self) -> None:
        self.path.write_text("".join(self._entries.values()))


class Certificate:
    """A certificate for `localhost` and 127.0.0.1 in `folder`, with the authority that has issued it."""

    def __init__(self, folder: Path) -> None:
        require_programs("openssl")
        self.ca, self.cert, self.key = folder / "ca.pem", folder / "cert.pem", folder / "key.pem"
        create = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        ca_key = folder / "ca-key.pem"
        run(*create, "-subj", "/CN=ca", "-addext", "keyUsage=keyCertSign", "-keyout", ca_key, "-out", self.ca)
        extensions = ["-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
        issuer: list[Word] = ["-CA", self.ca, "-CAkey", ca_key]
        run(*create, "-subj", "/CN=server", *extensions, *issuer, "-keyout", self.key, "-out", self.cert)

    def flags(self, port: str) -> list[Word]:
        """Returns the flags that give the certificate to the port `http` or `resp`."""
        return [f"--{port}-tls-cert", self.cert, f"--{port}-tls-key", self.key]

    def client_context(self) -> ssl.SSLContext:
        return ssl.create_default_context(cafile=self.ca)
