"""Namespaces, in which a test can mount disks and change the network without touching the machine's own."""

import os
import sys

from .cleanup import clean_up
from .commands import run
from .skipping import require, require_programs, require_root

MARKER = "RUMORMILL_TEST_NAMESPACES"


def enter_namespaces(*, network: bool = False, mount: bool = False) -> None:
    """Executes the script again in new namespaces, and returns in that second run. Skips the test if that is impossible.

    Call it first in a scenario, because all that came before the call runs twice. A new network has only the loopback.
    """
    flags = ["--net"] * network + ["--mount"] * mount
    require_root()
    require_programs("unshare", *["ip"] * network)
    # The process id survives `exec`, but is not inherited. So a script that this script starts gets namespaces of its own.
    marker = f"{os.getpid()} {flags}"
    if os.environ.get(MARKER) == marker:
        if network:
            run("ip", "link", "set", "lo", "up")
        return
    if os.environ.get(MARKER, "").startswith(f"{os.getpid()} "):
        raise ValueError("ask for all namespaces of a scenario in one call")
    probe = run("unshare", *flags, "true", check=False)
    require(probe.ok, "HOSTS", f"this machine allows no namespaces: {probe.text.strip()}")
    clean_up()
    sys.stdout.flush()
    os.execvpe("unshare", ["unshare", *flags, sys.executable, *sys.argv], {**os.environ, MARKER: marker})
