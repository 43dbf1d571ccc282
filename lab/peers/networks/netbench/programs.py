"""Builds and finds the switch and the drivers."""

import shutil
from pathlib import Path

from .processes import BenchmarkError, run

LIBRARIES = ["rumormill", "iroh", "gossipsub", "tcp"]
SOURCES = Path(__file__).resolve().parents[1]
TARGET = SOURCES.parents[2] / "target/networks"


def locate_driver(directory: Path, library: str) -> Path:
    return directory / f"{library}-driver"


def check_present(directory: Path, libraries: list[str]) -> None:
    for program in [directory / "switch", *(locate_driver(directory, library) for library in libraries)]:
        if not program.is_file():
            raise BenchmarkError(f"{program} does not exist")


def build(libraries: list[str]) -> Path:
    """Builds the switch and the drivers of these libraries, and returns the directory that holds them."""
    directory = TARGET / "bin"
    directory.mkdir(parents=True, exist_ok=True)
    run("cc", "-std=c23", "-O2", "-o", directory / "switch", SOURCES / "switch.c")
    for library in libraries:
        driver = locate_driver(directory, library)
        source = SOURCES / "drivers" / ("rumormill" if library in ("tcp", "mixed", "flood") else library)
        if library == "gossipsub":
            run("go", "build", "-o", driver, ".", cwd=source)
        else:
            run("cargo", "build", "--release", "--locked", "--target-dir", TARGET, "--bin", driver.name, cwd=source)
            shutil.copy(TARGET / "release" / driver.name, driver)
    return directory
