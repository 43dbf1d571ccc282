#!/usr/bin/env python3
"""Compares the broadcasts of Rumormill, iroh-gossip and GossipSub on real processes and emulated networks.

Needs Linux and root. All traffic stays within network namespaces that have no route out. See README.md.
"""

import argparse
import os
import signal
import sys
from pathlib import Path

from netbench import programs, report
from netbench.measure import run_scenario
from netbench.processes import BenchmarkError
from netbench.results import Result, append_result, load_results
from netbench.scenarios import HEADLINE, SCENARIOS


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenarios", nargs="*", default=HEADLINE, help=f"default: {' '.join(HEADLINE)}")
    parser.add_argument("--list", action="store_true", help="describe all scenarios, and exit")
    parser.add_argument("--libraries", default="rumormill,iroh,gossipsub", help="default: %(default)s; also: tcp")
    parser.add_argument("--bin", type=Path, metavar="DIR", help="use the switch and the drivers in DIR; build nothing")
    parser.add_argument("--save", type=Path, metavar="FILE", help="append each result to FILE as a line of JSON")
    parser.add_argument("--beside", type=Path, metavar="FILE", help="add the saved results in FILE to the table")
    parser.add_argument("--counters", action="store_true", help="print the members' own counters after each phase")
    arguments = parser.parse_args()
    arguments.libraries = arguments.libraries.split(",")
    for names, known in ((arguments.scenarios, list(SCENARIOS)), (arguments.libraries, programs.LIBRARIES)):
        for name in names:
            if name not in known:
                parser.error(f"{name!r} is unknown; choose from {', '.join(known)}")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    if arguments.list:
        for name, scenario in SCENARIOS.items():
            print(f"{name:16}{scenario.description}")
        return
    if os.geteuid() != 0:
        raise BenchmarkError("creating network namespaces needs root")
    saved = load_results(arguments.beside) if arguments.beside else []
    directory = (arguments.bin or programs.build(arguments.libraries)).resolve()
    programs.check_present(directory, arguments.libraries)
    results: list[Result] = []
    try:
        for name in arguments.scenarios:
            for library in arguments.libraries:
                print(f"Running {name} with {library}.", file=sys.stderr)
                for result in run_scenario(name, library, directory, prints_counters=arguments.counters):
                    results.append(result)
                    if arguments.save:
                        append_result(arguments.save, result)
    finally:
        # A pass takes long, so an error or an interruption must not discard the finished phases.
        print(report.format_tables(results, saved))


if __name__ == "__main__":
    # Exiting through an exception stops the child processes.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    try:
        main()
    except (BenchmarkError, OSError) as error:
        sys.exit(f"error: {error}")
