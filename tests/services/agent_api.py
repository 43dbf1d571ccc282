"""What the scripts of this folder share: requests to Consul's API, and waiting for a condition."""

import json
import sys
import time
import urllib.request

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
    while time.monotonic() < began + TIMEOUT:
        try:
            if value := condition():
                print(f"{time.monotonic() - began:5.1f} s  {what}", flush=True)
                return value
        except OSError as failure:
            error = f" ({failure})"
        time.sleep(0.2)
    sys.exit(f"not within {TIMEOUT} s: {what}{error}")
