#!/usr/bin/env python3
"""Measures the figures of docs/benchmarks.md again, and prints their tables.

The tables go to standard output. The progress, with each command that runs, goes to standard error. A section that
fails or lacks a tool does not stop the others, but makes the exit code 1.
"""

import argparse
import shutil
import sys
import time
from pathlib import Path

from figures import backbones, cells, library, links, membership, networks, nodes, page, worlds
from figures.bench import ROOT, TARGET, Bench, BenchmarkError, read_version, report
from figures.section import Section

SECTIONS = {
    section.name: section
    for subject in (networks, worlds, backbones, links, membership, library, nodes, cells)
    for section in subject.SECTIONS
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("sections", nargs="*", metavar="SECTION", help="default: all")
    parser.add_argument("--list", action="store_true", help="list the sections with their needs, and exit")
    parser.add_argument("--write", action="store_true", help="also write the tables and plots into the manual")
    parser.add_argument("--programs", type=Path, metavar="DIR", help="use kv-demo and sim in DIR instead of a build")
    parser.add_argument("--drivers", type=Path, metavar="DIR", help="use the programs of lab/peers/networks in DIR")
    parser.add_argument(
        "--out",
        type=Path,
        metavar="DIR",
        default=TARGET / "benchmarks",
        help="keep the plots and each command's output in DIR (default: target/benchmarks)",
    )
    parser.add_argument("--resume", action="store_true", help="do not repeat commands whose output is in --out")
    arguments = parser.parse_args()
    for name in arguments.sections:
        if name not in SECTIONS:
            parser.error(f"{name!r} is not a section; choose from {', '.join(SECTIONS)}")
    return arguments


def print_list(sections: list[Section]) -> None:
    print(f"{'section':18}{'minutes':>7}  {'runs in':14}{'builds':22}needs")
    for section in sections:
        place = "virtual time" if section.is_virtual else "idle machine"
        needs = ", ".join(tool.name + ("" if tool.is_present() else " (missing)") for tool in section.needs)
        print(f"{section.name:18}{section.minutes:7}  {place:14}{section.builds:22}{needs}".rstrip())
    print(f"{'all':18}{sum(section.minutes for section in sections):7}  on two slow cores, without the builds")


def describe_missing_tools(section: Section) -> str:
    return "; ".join(f"{tool.name} is missing: {tool.fix}" for tool in section.needs if not tool.is_present())


def renew(section: Section, bench: Bench, writes: bool) -> None:
    if missing := describe_missing_tools(section):
        raise BenchmarkError(missing)
    bench.begin(section.name)
    try:
        tables = section.measure(bench)
    except (LookupError, TypeError, ValueError) as error:
        raise BenchmarkError(f"the output in {bench.folder} has an unexpected form: {error!r}") from error
    print(f"## {section.name}", *tables, sep="\n\n", end="\n\n", flush=True)
    if writes:
        page.write_tables(section.name, tables, read_version())
        if section.plot:
            shutil.copy(bench.plot, ROOT / section.plot)
    elif section.plot:
        report(f"The plot is in {bench.plot}.")


def main() -> None:
    arguments = parse_arguments()
    page.check_sections(set(SECTIONS))
    sections = [SECTIONS[name] for name in arguments.sections or SECTIONS]
    if arguments.list:
        print_list(sections)
        return
    bench = Bench(arguments.out, arguments.programs, arguments.drivers, resumes=arguments.resume)
    # A whole run takes long, so the user should learn of a missing tool at its start.
    for section in sections:
        if missing := describe_missing_tools(section):
            report(f"warning: {section.name} will fail, because {missing}")
    failures = []
    for index, section in enumerate(sections):
        minutes_left = sum(later.minutes for later in sections[index:])
        report(f"[{index + 1}/{len(sections)}] {section.name}: about {section.minutes} min, {minutes_left} min to go")
        started = time.monotonic()
        try:
            renew(section, bench, arguments.write)
        except (BenchmarkError, OSError) as error:
            failures.append(f"error: {section.name}: {error}")
            report(failures[-1])
        report(f"{section.name} took {time.monotonic() - started:.0f} s.")
    if arguments.write and len(failures) < len(sections):
        report("Check that the conclusions in docs/benchmarks.md and the README's headline figures still hold.")
    sys.exit("\n".join(failures) or None)


if __name__ == "__main__":
    try:
        main()
    except (BenchmarkError, OSError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit("interrupted; add --resume to continue")
