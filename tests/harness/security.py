"""Whether the members that a test starts need secrets.

Most tests are about something other than access, so importing the harness sets `KV_DEMO_INSECURE` for all child
processes.
"""

import os

VARIABLE = "KV_DEMO_INSECURE"

os.environ[VARIABLE] = "gossip,http,dns,loopback"


def use_secure_defaults() -> None:
    """Makes the program behave as it does for a user, in all processes that this script starts from now on."""
    os.environ.pop(VARIABLE, None)
