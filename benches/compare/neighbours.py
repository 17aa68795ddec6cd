#!/usr/bin/env python3
"""Measure a healthy producer beside an overload that others cause, or beside a slow volume.

The brokers, volumes and clients are those of overload.py, and so is what it needs. Prints one line
of JSON for each run.
"""

import argparse
import importlib
import json
import os
import signal
import tempfile
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from cloud import Zones
from java_client import named_binary
from overload import Figures, Trials
from trio import Software
from volume import Limits, Volume

MB = 1_000_000

NORMAL = Limits(25 * MB, 600, 1000)
SLOW = Limits(2.5 * MB, 60, 1000)

# Each broker leads a third of the partitions.
SPREAD = [[0, 1, 2], [1, 2, 0], [2, 0, 1]]


@dataclass(frozen=True)
class Flow:
    """Producers of librdkafka on one topic, each of which offers `rate` bytes a second."""

    # The replicas of each partition, the leader first.
    assignment: list[list[int]]
    rate: float
    size: int = 4000
    producers: int = 1
    # The topic rejects larger batches.
    limit: int = 1 << 20


@dataclass(frozen=True)
class Scene:
    healthy: Flow
    others: list[Flow]
    last_volume: Limits = NORMAL


SCENES = {
    "rejected": Scene(
        Flow(SPREAD, MB / 2),
        [Flow(SPREAD, 15 * MB, 100_000, producers=4), Flow(SPREAD, 10 * MB, 100_000, limit=1000)],
    ),
    "slow-replica": Scene(Flow([[0, 1]], 10 * MB), [Flow([[0, 2]], 10 * MB, 50_000)], SLOW),
    "crowd": Scene(Flow(SPREAD, 50_000, 100_000), [Flow(SPREAD, 2 * MB, 100_000, producers=30)]),
    "slow-volume": Scene(Flow(SPREAD * 4, 5 * MB), [], SLOW),
}


def create_topic(trials: Trials, name: str, flow: Flow) -> None:
    admin = importlib.import_module("confluent_kafka.admin")
    kept = (300 << 20) // len(flow.assignment)
    config = {"max.message.bytes": flow.limit, "retention.bytes": kept, "segment.bytes": kept}
    topic = admin.NewTopic(
        name,
        len(flow.assignment),
        replica_assignment=flow.assignment,
        config={key: str(value) for key, value in config.items()},
    )
    client = admin.AdminClient(trials.config)
    client.create_topics([topic])[name].result(30)


def measure(trials: Trials, scene: Scene) -> Figures:
    flows = {f"other-{number}": flow for number, flow in enumerate(scene.others)}
    for name, flow in (flows | {"healthy": scene.healthy}).items():
        create_topic(trials, name, flow)
    epochs = trials.total("healthy", "leader_epoch")
    with ExitStack() as loads:
        others = [
            loads.enter_context(trials.producing(name, flow.size, flow.rate))
            for name, flow in flows.items()
            for _ in range(flow.producers)
        ]
        flow = scene.healthy
        healthy = loads.enter_context(trials.producing("healthy", flow.size, flow.rate))
        time.sleep(trials.options.ramp_up)
        before = len(healthy.latencies)
        time.sleep(trials.options.seconds)
        latencies = sorted(healthy.latencies[before:]) or [float("inf")]
        count = len(healthy.latencies) - before
        for producer in others:
            producer.abandon()
    return {
        "ratio_to_offered": count * flow.size / trials.options.seconds / flow.rate,
        "p99_s": latencies[len(latencies) * 99 // 100],
        "longest_s": max(healthy.latencies),
        "failures": healthy.failure_count,
        "duplicates": trials.total("healthy", "end_offset") - len(healthy.latencies),
        "leader_changes": trials.total("healthy", "leader_epoch") - epochs,
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("synod", nargs="+", type=named_binary, metavar="[NAME=]BINARY")
    add("--kafka", action="store_true", help="measure Kafka first")
    add("--cases", nargs="+", choices=SCENES, default=list(SCENES))
    add("--ramp-up", type=float, default=20, help="load this many s before measuring (20)")
    add("--seconds", type=float, default=20, help="measure this long (20)")
    options = parser.parse_args()
    if os.geteuid():
        parser.error("run this as root")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for case in options.cases:
        for name, binary in [("kafka", None)] * options.kafka + options.synod:
            with tempfile.TemporaryDirectory(prefix="neighbours-") as work, ExitStack() as stack:
                limits = enumerate([NORMAL, NORMAL, SCENES[case].last_volume])
                volumes = [Volume(stack, Path(work) / f"volume-{n}", it) for n, it in limits]
                zones = Zones(stack, volumes, Software(name, binary, {}))
                figures = measure(Trials(zones, NORMAL, options), SCENES[case])
            figures = {key: round(value, 2) for key, value in figures.items()}
            print(json.dumps({"system": name, "case": case} | figures), flush=True)


if __name__ == "__main__":
    main()
