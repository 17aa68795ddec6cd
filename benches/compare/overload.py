#!/usr/bin/env python3
"""Compare Synod and Apache Kafka while clients need far more of a volume than it has, or far less.

The brokers and volumes are those of cloud.py, and all clients have their default settings. Needs
what cloud.py needs, and pip for librdkafka. Prints one line of JSON for each run.
"""

import argparse
import importlib
import json
import os
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict
from pathlib import Path
from typing import Any

from cloud import Zones
from java_client import ROOT, Case, Client, kafka_jars, named_binary
from trio import Software
from volume import Limits, Volume, run

Figures = dict[str, float]

RECORD_SIZE = 4000

# What a topic keeps of a long run, on a volume of 2 GiB.
RETENTION_SIZE = 300 << 20

# The time that a volume needs for a backlog.
BACKLOG_SECONDS = 6


def install_librdkafka() -> Any:
    directory = ROOT / "target/confluent-kafka"
    pinned = ROOT / "broker/tests/interop/clients/python/confluent-kafka.txt"
    if not directory.exists():
        run(sys.executable, "-m", "pip", "install", "--target", directory, "-r", pinned)
    sys.path.insert(0, str(directory))
    return importlib.import_module("confluent_kafka")


class Producer:
    """Offers librdkafka `rate` bytes a second, and skips what its queue does not take."""

    def __init__(self, client: Any, topic: str, size: int, rate: float) -> None:
        self.client = client
        self.topic = topic
        self.value = os.urandom(size)
        self.interval = size / rate
        self.latencies: list[float] = []
        self.failure_count = 0
        self.acknowledged = threading.Event()
        self.stop = threading.Event()
        self.is_abandoned = False

    def note_delivery(self, error: Any, message: Any) -> None:
        if error:
            self.failure_count += 1
        else:
            self.latencies.append(message.latency())
            self.acknowledged.set()

    def abandon(self) -> None:
        """Stops without waiting for the records in the client's queue."""
        self.is_abandoned = True
        self.stop.set()

    def run(self) -> None:
        due = time.monotonic()
        while not self.stop.wait(0.005):
            count = int((time.monotonic() - due) / self.interval)
            due += count * self.interval
            with suppress(BufferError):
                for _ in range(count):
                    key = os.urandom(4)
                    self.client.produce(self.topic, self.value, key, on_delivery=self.note_delivery)
            self.client.poll(0)
        if self.is_abandoned:
            self.client.purge()
        self.client.flush()


class Trials:
    """The cases, on one cluster."""

    def __init__(self, zones: Zones, limits: Limits, options: argparse.Namespace) -> None:
        self.zones = zones
        self.bandwidth = limits.bytes_per_second
        self.options = options
        self.library = install_librdkafka()
        self.config = {"bootstrap.servers": zones.cluster.bootstrap, "log_level": 0}
        self.admin("topic create quiet --partitions 3 -r 3")

    def admin(self, line: str) -> str:
        return run(self.options.synod[-1][1], *line.split(), "-b", self.zones.clients[0])

    def partitions(self, topic: str) -> list[Any]:
        return list(json.loads(self.admin(f"topic describe {topic} --json"))[0]["partitions"])

    def total(self, topic: str, field: str) -> int:
        return sum(partition[field] for partition in self.partitions(topic))

    @contextmanager
    def producing(self, topic: str, size: int, rate: float) -> Iterator[Producer]:
        producer = Producer(self.library.Producer(self.config), topic, size, rate)
        producer.client.list_topics(topic, 30)
        with ThreadPoolExecutor() as pool:
            running = pool.submit(producer.run)
            try:
                yield producer
            finally:
                producer.stop.set()
                running.result()

    @contextmanager
    def watching(self, topic: str) -> Iterator[Figures]:
        """Adds the effects of a load on `topic` to the figures of that load."""
        kept = RETENTION_SIZE // self.options.partitions
        self.admin(f"topic alter {topic} -s retention.bytes={kept} -s segment.bytes={kept}")
        epochs = self.total(topic, "leader_epoch")
        stored = self.total(topic, "end_offset")
        figures: Figures = {}
        with self.producing("quiet", 100, 2000) as quiet:
            yield figures
        figures["quiet_p99_s"] = sorted(quiet.latencies)[len(quiet.latencies) * 99 // 100]
        figures["quiet_failures"] = quiet.failure_count
        figures["leader_changes"] = self.total(topic, "leader_epoch") - epochs
        figures["duplicates"] = self.total(topic, "end_offset") - stored - figures["records"]
        if figures["leader_changes"]:
            self.print_leader_events()
        self.admin(f"topic delete {topic}")

    def print_leader_events(self) -> None:
        """The logs distinguish a failover from a move that balances the traffic."""
        for log in sorted(self.zones.cluster.directory.glob("*.log")):
            for line in log.read_text(errors="replace").splitlines():
                if "leader" in line:
                    print(f"{log.name}: {line}", file=sys.stderr)

    def librdkafka(self, topic: str) -> Figures:
        self.admin(f"topic create {topic} --partitions {self.options.partitions} -r 3")
        offered = self.options.factor * self.bandwidth
        with self.watching(topic) as figures:
            with self.producing(topic, RECORD_SIZE, offered) as bulk:
                time.sleep(self.options.ramp_up)
                before = len(bulk.latencies)
                time.sleep(self.options.seconds)
                rate = (len(bulk.latencies) - before) * RECORD_SIZE / self.options.seconds
            figures["ratio_to_limit"] = rate / self.bandwidth
            figures["records"] = len(bulk.latencies)
            figures["failures"] = bulk.failure_count
        return figures

    def java(self, topic: str) -> Figures:
        """Each producer alone could saturate the volumes."""
        load = asdict(Case(self.options.partitions, RECORD_SIZE, producers=self.options.factor))
        load |= {"bootstrap": self.zones.cluster.bootstrap, "topic": topic, "replicas": 3}
        load |= {"ramp_up": self.options.ramp_up, "seconds": self.options.seconds}
        words = " ".join(f"{name}={value}" for name, value in load.items())
        with ExitStack() as stack:
            client = Client(stack, "JavaLoad", [kafka_jars()], self.zones.cluster.directory)
            client.call(self.zones.system, f"prepare {words}")
            with self.watching(topic) as figures:
                result = client.call(self.zones.system, "load")
                figures["ratio_to_limit"] = result["megabytes_per_second"] * 1e6 / self.bandwidth
                figures["records"] = result["records"]
        return figures

    def fill(self, topic: str) -> int:
        """Writes a backlog, and returns its size."""
        count = int(BACKLOG_SECONDS * self.bandwidth / RECORD_SIZE)
        self.admin(f"bench produce --topic {topic} -n {count} --size {RECORD_SIZE}")
        return count * RECORD_SIZE

    def evict(self) -> None:
        # Pages stay cached while they are mapped, and Synod unmaps a file after 10 s without use.
        time.sleep(12)
        for volume in self.zones.volumes:
            volume.evict()

    def read(self, topic: str, min_bytes: int = 1) -> float:
        """Megabytes per second."""
        config = {"group.id": topic, "enable.auto.commit": False, "fetch.min.bytes": min_bytes}
        consumer = self.library.Consumer(self.config | config)
        # The end of the log is less than `min_bytes`, and is rightly delayed.
        count = self.total(topic, "end_offset") * 9 // 10
        consumer.assign([self.library.TopicPartition(topic, 0, 0)])
        consumer.poll(30)
        began = time.monotonic()
        for _ in range(count // 100):
            if len(consumer.consume(100, 30)) < 100:
                raise RuntimeError(f"no records of {topic} for 30 s")
        took = time.monotonic() - began
        consumer.close()
        return count * RECORD_SIZE / took / 1e6

    def backlog(self, topic: str) -> Figures:
        self.admin(f"topic create {topic} --partitions 1 -r 1 -c segment.bytes=32MiB")
        self.fill(topic)
        self.evict()
        figures = {"cold_mb_s": self.read(topic)}
        self.evict()
        with self.producing("quiet", 100, 500) as quiet:
            if not quiet.acknowledged.wait(30):
                raise RuntimeError("no record of the quiet topic was acknowledged for 30 s")
            figures["cold_beside_producer_mb_s"] = self.read(topic)
        figures["cached_mb_s"] = self.read(topic)
        figures["cached_with_min_bytes_mb_s"] = self.read(topic, 1 << 20)
        self.admin(f"topic delete {topic}")
        return figures

    def catch_up(self, topic: str) -> Figures:
        """From a restarted broker's startup until it has synced what it has missed."""
        self.admin(f"topic create {topic} --partitions 6 -r 3")
        with self.zones.cluster.processes.pop() as last:
            last.terminate()
        size = self.fill(topic)
        self.evict()
        volume = self.zones.volumes[2]
        with self.producing("quiet", 1000, 20_000):
            self.zones.start(2)
            began = time.monotonic()
            while any(len(partition["in_sync"]) < 3 for partition in self.partitions(topic)):
                time.sleep(0.2)
            volume.sync()
            took = time.monotonic() - began
        self.admin(f"topic delete {topic}")
        return {"ratio_to_limit": size / took / self.bandwidth}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    cases = ["librdkafka", "java", "backlog", "catch_up"]
    add("synod", nargs="+", type=named_binary, metavar="[NAME=]BINARY")
    add("--kafka", action="store_true", help="measure Kafka first")
    add("--cases", nargs="+", choices=cases, default=cases)
    add("--partitions", type=int, default=12, help="overload a topic of this many partitions (12)")
    add("--factor", type=int, default=4, help="offer this many times the bandwidth (4)")
    add("--scale", type=float, default=0.2, help="multiply 125 MB/s and 3,000 operations/s (0.2)")
    add("--ramp-up", type=float, default=8, help="fill the page cache for this many s (8)")
    add("--seconds", type=float, default=600, help="measure an overload this long (600)")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    limits = Limits(125e6 * options.scale, 3000 * options.scale, 1000)
    variables = {"SYNOD_STORAGE_RETENTION_CHECK_INTERVAL": "10s"}
    with tempfile.TemporaryDirectory(prefix="overload-") as work, ExitStack() as hardware:
        if os.geteuid():
            parser.error("run this as root")
        volumes = [Volume(hardware, Path(work) / f"volume-{it}", limits) for it in range(3)]
        for name, binary in [("kafka", None)] * options.kafka + options.synod:
            with ExitStack() as stack:
                software = Software(name, binary, variables if binary else {})
                trials = Trials(Zones(stack, volumes, software), limits, options)
                for number, case in enumerate(options.cases):
                    figures = getattr(trials, case)(f"load-{number}")
                    figures = {key: round(value, 2) for key, value in figures.items()}
                    print(json.dumps({"system": name, "case": case} | figures), flush=True)


if __name__ == "__main__":
    main()
