#!/usr/bin/env python3
"""Measure each interface at a usual size and at ten times that, beside a peer where one runs.

The systems take turns. A figure is the median of the rounds after one that warms them up.
Needs a JDK 25, Maven, Go and apt-get.
"""

import argparse
import json
import re
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import cache, partial
from pathlib import Path
from statistics import median
from typing import Any

from targets import STARTS, Case, Prepare, Target  # isort: skip

import command_cases
import http_cases
import kafka_cases
import kv_cases

INTERFACES = {
    "Kafka's protocol": kafka_cases.CASES,
    "command line": command_cases.CASES,
    "HTTP API": http_cases.API_CASES,
    "SQS": http_cases.SQS_CASES,
    "schema registry": http_cases.REGISTRY_CASES,
    "console": http_cases.CONSOLE_CASES,
    "KV store": kv_cases.CASES,
}

# A JVM is warm after this many runs in a row have not lowered its CPU time by a twentieth.
STEADY_RUNS = 3

type Start = Callable[[str, Path], Target]


def run_once(target: Target, prepare: Prepare, size: int, seconds: float) -> dict[str, float]:
    load = prepare(target, size)
    cpu_before, began = target.cpu_seconds(), time.monotonic()
    count = load(seconds)
    rate = count / (time.monotonic() - began)
    return {"rate": rate, "cpu_us": (target.cpu_seconds() - cpu_before) / count * 1e6}


def warm_up(run: Callable[[], dict[str, float]], max_seconds: float) -> None:
    deadline = time.monotonic() + max_seconds
    best, steady_count = float("inf"), 0
    while steady_count < STEADY_RUNS and time.monotonic() < deadline:
        cpu_us = run()["cpu_us"]
        steady_count = 0 if cpu_us < 0.95 * best else steady_count + 1
        best = min(best, cpu_us)


def measure(case: Case, size: int, start: Start, arguments: argparse.Namespace) -> list[Any]:
    """The figures of each build, and then those of the peer."""
    runs = [partial(run_once, start("Synod", it), case.prepare, size) for it in arguments.binaries]
    if case.peer:
        target = start(case.peer.server, arguments.binaries[0])
        runs.append(partial(run_once, target, case.peer.prepare or case.prepare, size))
    if case.peer and case.peer.server == "Kafka":
        warm_up(partial(runs[-1], 2 * arguments.seconds), arguments.warm)
    for run in runs:
        run(arguments.seconds)
    rounds = [[run(arguments.seconds) for run in runs] for _ in range(arguments.rounds)]
    return [
        {figure: median(it[figure] for it in results) for figure in results[0]}
        for results in zip(*rounds, strict=True)
    ]


def rows(interface: str, arguments: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Each interface gets new servers, and only those that its cases need."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=arguments.dir)))

        @cache
        def start(server: str, binary: Path) -> Target:
            own = directory.resolve() / f"{server}-{arguments.binaries.index(binary)}"
            return STARTS[server](stack, binary.resolve(), own, arguments.brokers)

        for case in INTERFACES[interface]:
            for size in [case.usual_size, 10 * case.usual_size]:
                is_wanted = arguments.only.search(f"{interface}: {case.name.format(size)}")
                if is_wanted and (arguments.brokers == 1 or case.is_run_on_clusters):
                    figures = measure(case, size, start, arguments)
                    peer = case.peer and {"name": case.peer.name} | figures.pop()
                    row = {"interface": interface, "case": case.name, "size": size}
                    yield row | {"synod": figures, "peer": peer}


def shown(row: dict[str, Any]) -> str:
    def figures(it: dict[str, float]) -> str:
        return f"{it['rate']:,.0f}/s, {it['cpu_us']:.3g} µs"

    parts = [figures(it) for it in row["synod"]]
    if peer := row["peer"]:
        ratios = " and ".join(f"{it['rate'] / peer['rate']:.2f}" for it in row["synod"])
        parts += [f"{peer['name']} {figures(peer)}", f"ratio {ratios}"]
    return f"{row['interface']}: {row['case'].format(row['size'])}: {' | '.join(parts)}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("binaries", type=Path, nargs="+", help="builds of synod")
    add("--brokers", type=int, default=1, help="with more than 1, only the cases that replicate")
    add("--only", type=re.compile, default="", help="run the rows that match this expression")
    add("--rounds", type=int, default=3)
    add("--seconds", type=float, default=0.5, help="of each run that repeats a request")
    add("--warm", type=float, default=20, help="most seconds of Kafka's warm-up for each row")
    add("--dir", type=Path, default="target", help="put the data here")
    add("--json", action="store_true", help="print one object for each row")
    arguments = parser.parse_args()
    if min(arguments.brokers, arguments.rounds) < 1:
        parser.error("--brokers and --rounds must be at least 1")
    try:
        for interface in INTERFACES:
            for row in rows(interface, arguments):
                print(json.dumps(row) if arguments.json else shown(row), flush=True)
    except (OSError, RuntimeError) as error:
        raise SystemExit(f"error: {error}") from None


if __name__ == "__main__":
    main()
