"""The one way to report that a test cannot run on this machine."""

import os
import shutil
import sys
from typing import Literal, NoReturn

# The exit code of a skipped test, as in Automake and Meson.
SKIPPED = 77

# What a test needs. Each need has a variable RUMORMILL_REQUIRE_<need>, which `tests/README.md` explains.
Need = Literal["HOSTS", "CLIENTS", "PEERS", "BROWSER", "IMAGE"]


def skip(need: Need, reason: str) -> NoReturn:
    """Exits with `SKIPPED`, or with a failure if the variable of `need` is 1."""
    variable = f"RUMORMILL_REQUIRE_{need}"
    if os.environ.get(variable) == "1":
        sys.exit(f"this test must not be skipped ({variable}=1): {reason}")
    print(f"skipped: {reason}", flush=True)
    sys.exit(SKIPPED)


def require(condition: object, need: Need, reason: str) -> None:
    """Skips the test unless `condition` is true."""
    if not condition:
        skip(need, reason)


def require_programs(*programs: str, need: Need = "HOSTS") -> None:
    """Skips the test unless all `programs` are installed. Adds the directories of system tools to `PATH`."""
    path = os.environ["PATH"].split(os.pathsep)
    os.environ["PATH"] = os.pathsep.join(dict.fromkeys([*path, "/usr/sbin", "/sbin"]))
    missing = [program for program in programs if not shutil.which(program)]
    require(not missing, need, f"install {', '.join(missing)}")


def require_root() -> None:
    """Skips the test unless it runs as root."""
    require(os.geteuid() == 0, "HOSTS", "run this test as root")
