"""Writes a Cargo package with the examples and the Rust listings of a release, which depends on today's libraries.

The step `released-examples` type-checks that package. Each program becomes one of its tests, because a test needs no
function `main`. An example is named by its path in the release, and a listing by its page and the line of its opening
fence. A comment such as `<!-- breaks docs/tutorials/rust.md:30 -->` in the changelog's entry for a break leaves that
program out.
"""

import argparse
import json
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
# The fuzzer's example is a tool of ours. The example `quic` is a package of its own, and would build all of quinn.
EXAMPLE = re.compile(r"(?!fuzz/)(.*/examples/(?!quic/)[^/]+)(?:\.rs|/(.+\.rs))")
LISTING = re.compile(r"((?:^.+\n)*)\n*^```rust\b.*\n((?s:.*?))^```$", re.MULTILINE)
# A README that is also a crate's documentation marks the lines that rustdoc compiles but does not show.
HIDDEN_LINE_MARK = re.compile(r"^#( |$)", re.MULTILINE)

# The Rust tutorial calls its package `flags`, and its programs import that name.
MANIFEST = """\
[workspace]
[package]
name = "flags"
edition = "2024"
[profile.dev]
debug = false
[lints.rust]
unused = "allow"
unexpected_cfgs = "allow"
[dependencies]
bytes = "1"
ctrlc = { version = "3", features = ["termination"] }
dhat = "0.3"
nix = { version = "0.32", features = ["poll"] }
proptest = { version = "1", default-features = false, features = ["std"] }
smol = "2"
tempfile = "3"
tokio = { version = "1", features = ["io-std", "io-util", "macros", "rt-multi-thread", "signal", "time"] }
kv-store = { package = "rumormill-store", path = <rumormill-store> }
rumormill = { path = <rumormill> }
rumormill-cluster = { path = <rumormill-cluster> }
rumormill-coord = { path = <rumormill-coord> }
rumormill-group = { path = <rumormill-group> }
rumormill-lock = { path = <rumormill-lock> }
rumormill-mio = { path = <rumormill-mio> }
rumormill-net = { path = <rumormill-net> }
rumormill-redis = { path = <rumormill-redis> }
rumormill-sim = { path = <rumormill-sim> }
rumormill-tokio = { path = <rumormill-tokio>, features = ["simulation"] }
[patch.crates-io]
protobuf = { path = <protobuf> }
raft-proto = { path = <raft-proto> }
"""

# A listing without a function goes into this one, which declares the names that the pages leave to their readers.
FRAME = """\
use rumormill::{Instant, Key, Keyring, Node, Output};
use rumormill_tokio::{Cluster, ElectionMethod, NodeOptions};

fn write_to_file(_: &Keyring) -> std::io::Result<()> { Ok(()) }

async fn listing(
    cluster: Cluster, name: &str, addr: &str, secret: [u8; 32],
    mut node: Node, now: Instant, peer: std::net::SocketAddr, mut buf: Vec<u8>,
) -> Result<(), Box<dyn std::error::Error>> {
<listing>Ok(())
}
"""


def run(*command: str) -> str:
    return subprocess.check_output(command, cwd=ROOT, text=True)


def locate_test(name: str, file: str = "main.rs") -> Path:
    return Path("tests", re.sub(r"\W", "_", name).lower(), file)


def read_sources(release: str) -> Iterator[tuple[str, Path, str]]:
    """Yields each source file as the name of its program, its path in the new package, and its text."""
    for path in run("git", "ls-tree", "-r", "--name-only", release).splitlines():
        if example := EXAMPLE.fullmatch(path):
            name = example[1] if example[2] else path
            yield name, locate_test(name, example[2] or "main.rs"), run("git", "show", f"{release}:{path}")
        elif path.endswith(".md"):
            page = run("git", "show", f"{release}:{path}")
            for listing in LISTING.finditer(page):
                paragraph, code = listing.groups()
                code = HIDDEN_LINE_MARK.sub("", code)
                line = page.count("\n", 0, listing.start(2))
                name = f"{path}:{line}"
                if not re.search(r"^(pub )?(async )?(fn|impl)\b", code, re.MULTILINE):
                    code = FRAME.replace("<listing>", code)
                yield name, Path("src/lib.rs") if "Create `src/lib.rs`" in paragraph else locate_test(name), code


def read_breaks() -> set[str]:
    """Returns the programs that the changelog's first section names, which is that of the coming release."""
    section = (ROOT / "CHANGELOG.md").read_text().split("\n## [")[1]
    return set(re.findall(r"<!-- breaks (\S+) -->", section))


def render_manifest() -> str:
    packages = json.loads(run("cargo", "metadata", "--format-version", "1", "--no-deps"))["packages"]
    folders = {package["name"]: str(Path(package["manifest_path"]).parent) for package in packages}
    return re.sub(r"<([\w-]+)>", lambda package: json.dumps(folders[package[1]]), MANIFEST)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", help="the commit of the release")
    parser.add_argument("package", type=Path, help="the directory to create")
    arguments = parser.parse_args()

    sources, breaks = list(read_sources(arguments.release)), read_breaks()
    names = {name for name, _, _ in sources}
    listings = {name for name in names if ".md:" in name}
    if not listings or listings == names:
        sys.exit(f"release {arguments.release} has no examples or no listings: correct this script's patterns")
    if unknown := breaks - names:
        sys.exit(f"the changelog breaks {sorted(unknown)}, but the release has only these programs: {sorted(names)}")

    for name, path, text in sources:
        if name not in breaks:
            (arguments.package / path).parent.mkdir(parents=True, exist_ok=True)
            (arguments.package / path).write_text(text)
    (arguments.package / "Cargo.toml").write_text(render_manifest())
    shutil.copy(ROOT / "Cargo.lock", arguments.package)
    print(f"{len(names - listings)} examples and {len(listings)} listings, of which the changelog breaks {len(breaks)}")


if __name__ == "__main__":
    main()
