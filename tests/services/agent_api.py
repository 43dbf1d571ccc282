"""What the scripts of this folder share: requests to Consul's API, and waiting for a condition."""

import json
import sys
import time
import urllib.request
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from harness import wait_until  # noqa: E402

TIMEOUT = 180


def ask(port, path, body=None):
    """Sends GET, or with a body PUT, to a path below /v1. Returns the decoded answer."""
    data, method = (None, "GET") if body is None else (json.dumps(body).encode(), "PUT")
    request = urllib.request.Request(f"http://127.0.0.1:{port}/v1/{path}", data, method=method)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as answer:
        return json.loads(answer.read() or "null")


def wait_for(what, condition):
    """Returns the first true value of `condition`. A server that does not answer yet counts as false."""
    began, error = time.monotonic(), ""

    def attempt():
        nonlocal error
        try:
            return condition()
        except OSError as failure:
            error = f" ({failure})"

    value = wait_until(attempt, lambda: f"{what}{error}", TIMEOUT, 0.2)
    print(f"{time.monotonic() - began:5.1f} s  {what}", flush=True)
    return value
