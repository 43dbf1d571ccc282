"""A parser for the text format of Prometheus."""

import re
from dataclasses import dataclass

from .checks import Failure, expect

SAMPLE = re.compile(r"([a-zA-Z_:][\w:]*)(?:\{(.*)\})?\s+(\S+)(?:\s+\S+)?")
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')


@dataclass(frozen=True)
class Sample:
    """One line of `/metrics`."""

    name: str
    labels: dict[str, str]
    value: float


class Metrics:
    """The samples of one scrape."""

    def __init__(self, text: str) -> None:
        self.samples = [_parse(line) for line in text.splitlines() if line and not line.startswith("#")]

    def __contains__(self, name: str) -> bool:
        return bool(self.select(name))

    def select(self, name: str, /, **labels: str) -> list[Sample]:
        """Returns the samples of a metric that have at least these labels."""
        return [sample for sample in self.samples if sample.name == name and labels.items() <= sample.labels.items()]

    def value(self, name: str, /, **labels: str) -> float:
        """Returns the value of the only sample that `select` finds. Fails if there are none or several."""
        samples = self.select(name, **labels)
        expect(len(samples) == 1, f"expected one sample of {name} with the labels {labels}, but found", samples)
        return samples[0].value


def _parse(line: str) -> Sample:
    match = SAMPLE.fullmatch(line)
    if not match:
        raise Failure(f"not a line of metrics: {line!r}")
    labels = {name: _unescape(value) for name, value in LABEL.findall(match[2] or "")}
    return Sample(match[1], labels, float(match[3]))


def _unescape(value: str) -> str:
    return re.sub(r"\\(.)", lambda match: "\n" if match[1] == "n" else match[1], value)
