#!/usr/bin/env python3
"""Compare the share groups of Synod and Apache Kafka with RabbitMQ's quorum queues.

Starts three brokers of each, measures them in turn, and prints medians. Needs a JDK 25 and Maven,
and for RabbitMQ apt-get and dpkg.
"""

import argparse
import json
import os
import signal
import subprocess
import tempfile
import time
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import java_client
import rabbitmq
from java_client import (
    Client,
    Cluster,
    Figures,
    System,
    number,
    progress,
    start_cluster,
)

BROKERS = 3

# The last two change the cluster, so they run once, and in this order.
CASES = ("backlog", "flow", "latency", "failover", "join")

COLUMNS = {
    "jobs_per_second": "jobs/s",
    "cpu_us_per_job": "brokers µs/job",
    "client_cpu_us_per_job": "client µs/job",
    "p50_ms": "p50 ms",
    "p99_ms": "p99 ms",
    "seconds": "seconds",
    "moved": "moved",
    "paused": "paused",
}


@dataclass(frozen=True)
class Queue:
    """A queue with its producer and workers in the Java client."""

    name: str
    system: System
    client: Client
    # "share", "ordered" (a share group with share.ordering=key) or "quorum".
    kind: str
    partitions: int
    workers: int
    seconds: float
    members: int

    def call(self, command: str, **more: object) -> Figures:
        options = {
            "queue": self.name,
            "bootstrap": self.system.cluster.bootstrap,
            "kind": self.kind,
            "partitions": self.partitions,
            "workers": self.workers,
            "seconds": self.seconds,
            "members": self.members,
        } | more
        words = [command, *(f"{key}={value}" for key, value in options.items())]
        figures: Figures = self.client.call(self.system, " ".join(words))
        return figures

    def run(self, case: str) -> Figures:
        if case == "failover":
            return self.fail_over()
        if case == "join":
            # It reports no CPU time, and the failover may have killed a broker.
            return self.call(case)
        if case == "backlog":
            self.call("fill")
        # Otherwise a system would pay for the dirty pages of the one before it.
        os.sync()
        meters: dict[str, Cluster | Client] = {
            "cpu_us_per_job": self.system.cluster,
            "client_cpu_us_per_job": self.client,
        }
        before = {name: meter.cpu_seconds() for name, meter in meters.items()}
        figures = self.call("drain" if case == "backlog" else case)
        if jobs := figures.get("jobs"):
            for name, meter in meters.items():
                figures[name] = (meter.cpu_seconds() - before[name]) * 1e6 / jobs
        return figures

    def fail_over(self) -> Figures:
        queue = replace(self, name=f"{self.name}-failover", partitions=1, workers=2)
        queue.call("open")
        leader = int(queue.call("leader")["leader"] or 0)
        figures = queue.call("failover", pid=self.system.cluster.processes[leader - 1].pid)
        queue.call("close")
        return figures


def start(stack: ExitStack, arguments: argparse.Namespace, work: Path) -> list[Queue]:
    jars = java_client.kafka_jars()
    client = Client(stack, "QueueLoad", [jars, rabbitmq.client_jars()], work)
    load = (arguments.partitions, arguments.workers, arguments.seconds, arguments.members)
    queues = []
    for index, (name, binary) in enumerate(arguments.synod):
        progress(f"starting {name}")
        cluster = start_cluster(
            stack, java_client.systems.Synod, work / str(index), binary, BROKERS
        )
        queues.append(Queue(name, System(name, cluster), client, "share", *load))
        queues.append(replace(queues[-1], name=f"{name}-by-key", kind="ordered"))
    for mode in arguments.kafka:
        name, variant = f"kafka-{mode}", java_client.KAFKA_VARIANTS[mode]
        progress(f"starting {name}")
        cluster = start_cluster(stack, java_client.systems.Kafka, work, jars, BROKERS, variant)
        queues.append(Queue(name, System(name, cluster, is_kafka=True), client, "share", *load))
    if arguments.rabbitmq:
        progress("starting rabbitmq")
        system = System("rabbitmq", rabbitmq.start(stack, work, BROKERS))
        queues.append(Queue(system.name, system, client, "quorum", *load))
    return queues


def warm(queue: Queue, kafka_seconds: float) -> None:
    """Runs the flow once, and against Kafka's JVMs for `kafka_seconds`."""
    end = time.monotonic() + (kafka_seconds if queue.system.is_kafka else 0)
    while True:
        progress(f"warming {queue.name}: {number(queue.call('flow')['jobs_per_second'])} jobs/s")
        if time.monotonic() >= end:
            return


def measure(queues: list[Queue], case: str, runs: int) -> list[dict[str, Any]]:
    measured: dict[str, list[Figures]] = {queue.name: [] for queue in queues}
    for run in range(runs if queues else 0):
        # Each round starts with another system, so that none always has the same position.
        first = run % len(queues)
        for queue in queues[first:] + queues[:first]:
            figures = queue.run(case)
            measured[queue.name].append(figures)
            shown = [f"{COLUMNS[key]} {number(figures[key])}" for key in COLUMNS if key in figures]
            progress(f"{case}, run {run + 1}/{runs}, {queue.name}: {', '.join(shown)}")
    return [
        {"case": case, "system": name, "median": java_client.medians(figures), "runs": figures}
        for name, figures in measured.items()
    ]


def compare(arguments: argparse.Namespace) -> list[dict[str, Any]]:
    arguments.dir.mkdir(parents=True, exist_ok=True)
    repeated = [case for case in CASES[:3] if case in arguments.cases]
    results = []
    with ExitStack() as stack:
        temporary = tempfile.TemporaryDirectory(prefix="queues-", dir=arguments.dir)
        queues = start(stack, arguments, Path(stack.enter_context(temporary)).resolve())
        for queue in queues if repeated else []:
            queue.call("open")
            warm(queue, arguments.warm)
        for case in repeated:
            results += measure(queues, case, arguments.runs)
        for queue in queues if repeated else []:
            queue.call("close")
        if "failover" in arguments.cases:
            results += measure([it for it in queues if it.kind != "ordered"], "failover", 1)
        if "join" in arguments.cases:
            results += measure([it for it in queues if it.kind == "share"], "join", 1)
    return results


def print_table(results: list[dict[str, Any]]) -> None:
    rows = [["case", "system", *COLUMNS.values(), "jobs/s or p99 of each run"]]
    for result in results:
        figures = [number(result["median"].get(key)) for key in COLUMNS]
        runs = [run.get("jobs_per_second", run.get("p99_ms")) for run in result["runs"]]
        rows.append([result["case"], result["system"], *figures, " ".join(map(number, runs))])
    java_client.print_rows(rows)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("cases", nargs="*", metavar="CASE", help=f"run only these of: {', '.join(CASES)}")
    add(
        "--synod",
        action="append",
        default=[],
        type=java_client.named_binary,
        metavar="[NAME=]BINARY",
        help="measure this build, unordered and ordered by key; may be repeated",
    )
    add(
        "--kafka",
        action="append",
        default=[],
        choices=java_client.KAFKA_VARIANTS,
        help="measure Kafka at its defaults, or with flush.messages=1; may be repeated",
    )
    add("--rabbitmq", action="store_true", help="measure RabbitMQ")
    add("--partitions", type=int, default=3, help="use this many partitions or quorum queues (3)")
    add("--workers", type=int, default=6, help="run this many workers (6)")
    add("--members", type=int, default=1000, help="join a group of this many members (1000)")
    add("--runs", type=int, default=3, help="take medians of this many runs (3)")
    add("--seconds", type=float, default=3, help="send jobs this long in each run (3)")
    add("--warm", type=float, default=60, help="warm each Kafka for this many seconds (60)")
    add("--dir", type=Path, default=java_client.ROOT / "target", help="put the data here (target)")
    add("--json", action="store_true", help="print JSON, with the figures of every run")
    arguments = parser.parse_args()
    arguments.cases = arguments.cases or CASES
    if unknown := [name for name in arguments.cases if name not in CASES]:
        parser.error(f"unknown case {unknown[0]}; the cases are {', '.join(CASES)}")
    names = [name for name, _ in arguments.synod] + [f"kafka-{it}" for it in arguments.kafka]
    if not names and not arguments.rabbitmq:
        parser.error("select at least one system with --synod, --kafka or --rabbitmq")
    if len(set(names)) < len(names):
        parser.error("two systems have the same name; name the builds with --synod NAME=BINARY")
    if min(arguments.runs, arguments.seconds, arguments.partitions, arguments.members) <= 0:
        parser.error("--runs, --seconds, --partitions and --members must be positive")
    if arguments.workers < arguments.partitions:
        parser.error("--workers must be at least --partitions")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        results = compare(arguments)
    except (OSError, RuntimeError, subprocess.CalledProcessError) as error:
        raise SystemExit(f"error: {error}") from None
    except KeyboardInterrupt:
        raise SystemExit("interrupted; all brokers are stopped") from None
    if arguments.json:
        print(json.dumps(results, indent=2))
    else:
        print_table(results)


if __name__ == "__main__":
    main()
