#!/usr/bin/env python3
"""Measures what clients notice of a fault, in ZooKeeper, etcd and quorate. README.md has the method."""

import argparse
import asyncio
import sys
from collections.abc import Collection
from itertools import product
from pathlib import Path
from typing import Any

# The servers start through the harness of the system tests.
sys.path.append(str(Path(__file__).resolve().parents[2] / "tests/deployments"))

import elections
import network
import outage
import reconnect
import report
import slow_disk
import steady
from faults import FAULTS
from servers import Failed
from systems import Etcd, Quorate, System, ZooKeeper

# Each module has the table's `HEADING`, quorate's `SETTING` for the scenario, `measure` for one round, and `cell` to format rounds.
SCENARIOS = {"elections": elections, "slow-disk": slow_disk, "reconnect": reconnect}


def add_list(parser: argparse.ArgumentParser, option: str, known: Collection[str]) -> None:
    """Adds an option that selects some of the known names."""

    def parse(text: str) -> list[str]:
        if unknown := [name for name in text.split(",") if name not in known]:
            raise argparse.ArgumentTypeError(f"{unknown[0]!r} is unknown; choose from {','.join(known)}")
        return list(dict.fromkeys(text.split(",")))

    parser.add_argument(option, type=parse, default=",".join(known), help="default: %(default)s")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", default="target/production/quorate", help="the quorate binary; default: %(default)s")
    add_list(parser, "--systems", ["zookeeper", "etcd", "quorate"])
    add_list(parser, "--faults", FAULTS)
    parser.add_argument("--rounds", type=int, default=3, help="default: %(default)s")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--plot", type=Path, metavar="FILE", help="write an SVG chart")
    mode.add_argument("--steady", type=float, metavar="MINUTES", help="quorate only: no faults, writes of 1 MB; fail after an election")
    mode.add_argument("--scenario", choices=SCENARIOS, help="measure this instead of the faults; quorate also runs with a setting for it")
    options = parser.parse_args()
    if options.rounds < 1 or not (options.steady is None or options.steady > 0):
        parser.error("--rounds and --steady must be above 0")
    if options.plot and not options.plot.parent.is_dir():
        parser.error(f"the directory {options.plot.parent} does not exist; create it")
    if (options.steady or "quorate" in options.systems) and not Quorate(options.program).is_installed():
        parser.error(f"cannot run {options.program}; build it, or use --program")
    return options


def installed_systems(options: argparse.Namespace) -> list[System]:
    known = {"zookeeper": ZooKeeper(), "etcd": Etcd(), "quorate": Quorate(options.program)}
    systems = []
    for name in options.systems:
        if known[name].is_installed():
            systems.append(known[name])
        else:
            print(f"SKIPPED: {name} is not installed; see benches/outages/README.md", file=sys.stderr)
    if not systems:
        raise Failed("none of the selected systems can run")
    return systems


def compare(options: argparse.Namespace) -> None:
    systems = installed_systems(options)
    versions = ", ".join(system.version() for system in systems)
    results: report.Results = {}
    for number, name, system in product(range(1, options.rounds + 1), options.faults, systems):
        pause = asyncio.run(outage.measure(system, FAULTS[name]))
        results.setdefault(FAULTS[name].title, {}).setdefault(system.name, []).append(pause)
        print(f"round {number}, {name}, {system.name}: {report.duration(pause)}", file=sys.stderr)
    rounds = "One round" if options.rounds == 1 else f"Medians of {options.rounds} rounds"
    caption = f"{versions}. Three servers, with a timeout of 1 s for a silent leader. {rounds}."
    print(report.table("longest pause of writes", results, report.cell), caption, sep="\n\n")
    if options.plot:
        options.plot.write_text(report.chart(results, caption))


def compare_in_scenario(options: argparse.Namespace) -> None:
    scenario, systems = SCENARIOS[options.scenario], installed_systems(options)
    versions = ", ".join(system.version() for system in systems)
    if "quorate" in options.systems:
        systems.append(Quorate(options.program, scenario.SETTING))
    results: dict[str, dict[str, list[Any]]] = {}
    for number, system in product(range(1, options.rounds + 1), systems):
        for title, sample in asyncio.run(scenario.measure(system)).items():
            results.setdefault(title, {}).setdefault(system.name, []).append(sample)
            print(f"round {number}, {title}, {system.name}: {scenario.cell([sample])}", file=sys.stderr)
    if not results:
        raise Failed("the scenario applies to none of the selected systems")
    print(report.table(scenario.HEADING, results, scenario.cell), f"{versions}. Rounds: {options.rounds}.", sep="\n\n")


def main() -> None:
    options = parse_options()
    network.isolate()
    try:
        if options.steady:
            system = Quorate(options.program)
            print(system.version())
            asyncio.run(steady.check(system, options.steady))
        elif options.scenario:
            compare_in_scenario(options)
        else:
            compare(options)
    except Failed as error:
        sys.exit(f"FAILED: {error}")


if __name__ == "__main__":
    main()
