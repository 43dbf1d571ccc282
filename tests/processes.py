"""What processes cost."""

import os
import re
from pathlib import Path

TICKS = os.sysconf("SC_CLK_TCK")


def processor_time(pid):
    """Of all its threads, in seconds."""
    words = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(words[11]) + int(words[12])) / TICKS


def memory(pid):
    """What it takes now, and the most that it has taken so far, in MiB."""
    status = Path(f"/proc/{pid}/status").read_text()
    return [int(re.search(rf"{name}:\s+(\d+)", status)[1]) / 1024 for name in ("VmRSS", "VmHWM")]
