"""The result of a phase, and the files in which results are saved."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path

from .processes import BenchmarkError


@dataclass(frozen=True)
class Result:
    """The figures of one library in one phase. README.md defines them."""

    scenario: str
    phase: str
    library: str
    messages: int
    # The delays are None in a flood, and infinite if too many messages have not reached every member.
    median_ms: float | None
    p99_ms: float | None
    delivered_share: float
    duplicates: int
    mb_per_s: float
    wire_ratio: float | None
    cpu_us: float
    memory_mb: float
    tcp_share: float | None
    late_share: float


def append_result(path: Path, result: Result) -> None:
    with path.open("a") as file:
        print(json.dumps(asdict(result)), file=file)


def load_results(path: Path) -> list[Result]:
    try:
        return [Result(**json.loads(line)) for line in path.read_text().splitlines()]
    except (TypeError, ValueError) as error:
        raise BenchmarkError(f"{path} was not written by --save: {error}") from None
