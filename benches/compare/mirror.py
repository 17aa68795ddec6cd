#!/usr/bin/env python3
"""Compare a mirror with MirrorMaker 2, both copying from one Kafka broker to a Synod cluster."""

import argparse
import json
import signal
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import maven
from java_client import HERE, Cluster, kafka_jars, start_cluster, systems

RECORD_SIZE = 1024
PARTITIONS = 12

# MirrorMaker's rate counts from this share of the records on, when its code is compiled.
WARM_SHARE = 0.3

# The heap of Kafka's connect-mirror-maker.sh.
MIRROR_MAKER_JVM = ["-Xms256M", "-Xmx2G", *systems.KAFKA_JVM[2:]]

# Beyond what a copy needs.
MIRROR_MAKER_SETTINGS: dict[str, dict[str, int]] = {
    "defaults": {},
    "tuned": {"new.producer.batch.size": 900_000, "new.producer.linger.ms": 20},
}

CASES = ["copy", "throttle", "promotion"]

Figures = dict[str, float]


class Cli:
    """The command line for one cluster."""

    def __init__(self, synod: Path, cluster: Cluster) -> None:
        self.synod, self.cluster = synod, cluster

    def begin(self, line: str) -> subprocess.Popen[bytes]:
        command = [str(self.synod), *line.split(), "--json", "-b", self.cluster.bootstrap]
        return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def run(self, line: str) -> Any:
        return result(self.begin(line))

    def count(self, topic: str) -> int:
        """The records in a topic; 0 while it does not exist."""
        output = self.begin(f"topic describe {topic}").communicate()[0]
        partitions = (it for found in json.loads(output or "[]") for it in found["partitions"])
        return sum(it["end_offset"] or 0 for it in partitions)

    def produce(self, topic: str, options: str) -> float:
        """The benchmark deletes a topic that it has created."""
        line = f"bench produce --topic {topic} -p {PARTITIONS} -s {RECORD_SIZE} {options}"
        return float(self.run(line)["megabytes_per_second"])


def result(command: subprocess.Popen[bytes]) -> Any:
    output, errors = command.communicate()
    if command.returncode:
        raise SystemExit(f"{command.args!r}: {errors.decode()}")
    return json.loads(output)


def anonymous_mib(processes: list[subprocess.Popen[bytes]]) -> float:
    """Resident memory without mapped files."""
    texts = (Path(f"/proc/{it.pid}/status").read_text() for it in processes)
    return sum(int(text.split("RssAnon:")[1].split()[0]) for text in texts) / 1024


def follow(new: Cli, records: int, share: float, memory: Callable[[], float]) -> Figures:
    """Watches the topic `bulk` fill up. Its rate counts from `share` of the records on."""
    first, began, peak, deadline = 0, time.monotonic(), 0.0, time.monotonic() + 180
    while (count := new.count("bulk")) < records:
        if time.monotonic() > deadline:
            raise SystemExit(f"only {count} of {records} records were copied")
        if count < share * records:
            first, began = count, time.monotonic()
        peak = max(peak, memory())
        time.sleep(0.1)
    return {"MB/s": (records - first) * RECORD_SIZE / (time.monotonic() - began) / 1e6, "MiB": peak}


def create(old: Cli, new: Cli, options: str) -> None:
    new.run(f"mirror create old --source {old.cluster.bootstrap} {options}")


def delete(new: Cli) -> None:
    new.run("mirror delete old --delete-topics --yes")


def copy_by_mirror(old: Cli, new: Cli, records: int) -> Figures:
    """Its memory is what all brokers together have grown by."""
    brokers = new.cluster.processes
    before = anonymous_mib(brokers)
    create(old, new, "--topics bulk")
    figures = follow(new, records, 0, lambda: anonymous_mib(brokers) - before)
    delete(new)
    return figures


def copy_by_mirror_maker(old: Cli, new: Cli, records: int, name: str, work: Path) -> Figures:
    """Its memory is that of its own process. `name` selects settings, and names the source."""
    factors = ["config.storage", "offset.storage", "status.storage", "offset-syncs.topic"]
    factors += ["heartbeats.topic", "checkpoints.topic"]
    settings = {
        "clusters": f"{name},new",
        f"{name}.bootstrap.servers": old.cluster.bootstrap,
        "new.bootstrap.servers": new.cluster.bootstrap,
        f"{name}->new.enabled": "true",
        "topics": "bulk",
        "tasks.max": 2,
        "emit.heartbeats.enabled": "false",
        "emit.checkpoints.enabled": "false",
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
        "replication.factor": new.cluster.brokers,
        **{f"{it}.replication.factor": 1 for it in factors},
        **MIRROR_MAKER_SETTINGS[name],
    }
    path = work / f"{name}.properties"
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    logging = f"-Dlog4j2.configurationFile=file:{HERE}/log4j2.properties"
    java = ["java", *MIRROR_MAKER_JVM, logging, "-cp", maven.class_path("mirror_maker")]
    command = [*java, "org.apache.kafka.connect.mirror.MirrorMaker", str(path), "--clusters", "new"]
    with (work / f"{name}.log").open("wb") as log:
        process = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        figures = follow(new, records, WARM_SHARE, lambda: anonymous_mib([process]))
    finally:
        process.kill()
        process.wait()
    new.run("topic delete bulk --yes")
    return figures


def lag(old: Cli, new: Cli, megabytes_per_second: float, seconds: float) -> Figures:
    """How long the mirror needs to get what the source has just reported."""
    old.run(f"topic create live -p {PARTITIONS}")
    create(old, new, "--topics live")
    new.run("mirror status old --wait")
    rate = int(megabytes_per_second * 1e6 / RECORD_SIZE)
    load = old.begin(
        f"bench produce --topic live -s {RECORD_SIZE} --rate {rate} --seconds {seconds}"
    )
    lags = []
    while load.poll() is None:
        count, began = old.count("live"), time.monotonic()
        while new.count("live") < count:
            time.sleep(0.02)
        lags.append(time.monotonic() - began)
        time.sleep(0.2)
    delete(new)
    old.run("topic delete live --yes")
    written = result(load)["megabytes_per_second"]
    return {"MB/s": written, "median s": statistics.median(lags), "longest s": max(lags)}


def neighbours(old: Cli, new: Cli, rate: float, seconds: float) -> Figures:
    """A producer's throughput, in turns with a throttled mirror paused and running."""
    create(old, new, f"--topics bulk --rate {int(rate * 1e6)}")
    alone, beside, copied = [], [], []
    for _ in range(7):
        new.run("mirror pause old")
        alone.append(new.produce("own", f"--seconds {seconds}"))
        new.run("mirror resume old")
        count, began = new.count("bulk"), time.monotonic()
        beside.append(new.produce("own", f"--seconds {seconds}"))
        copied.append((new.count("bulk") - count) * RECORD_SIZE / (time.monotonic() - began) / 1e6)
    delete(new)
    figures = {"alone MB/s": alone, "beside MB/s": beside, "mirror MB/s": copied}
    return {name: statistics.median(values) for name, values in figures.items()}


def promotion(old: Cli, new: Cli, partitions: int) -> Figures:
    old.run(f"topic create wide -p {partitions}")
    old.produce("wide", f"-n {50 * partitions} --batch-size 4096")
    create(old, new, "--topics wide")
    new.run("mirror status old --wait")
    began = time.monotonic()
    new.run("mirror promote old --yes --wait")
    return {"s": time.monotonic() - began}


def show(name: str, *runs: Figures) -> Figures:
    medians = {key: statistics.median(run[key] for run in runs) for key in runs[0]}
    print(json.dumps({name: {key: round(it, 2) for key, it in medians.items()}}), flush=True)
    return medians


def copy(old: Cli, new: Cli, arguments: argparse.Namespace, work: Path) -> None:
    mirror, client = [], []
    for _ in range(arguments.runs):
        mirror.append(copy_by_mirror(old, new, arguments.records))
        client.append({"MB/s": new.produce("own", f"-n {arguments.records}")})
    # Brokers keep memory that they have used, so only the first run shows what a mirror adds.
    rate = show("mirror", *({**it, "MiB": mirror[0]["MiB"]} for it in mirror))["MB/s"]
    show("Synod's producer", *client)
    for name in MIRROR_MAKER_SETTINGS:
        show(
            f"MirrorMaker 2, {name}", copy_by_mirror_maker(old, new, arguments.records, name, work)
        )
    show("lag at half the rate", lag(old, new, rate / 2, 10 * arguments.scale))


def compare(old: Cli, new: Cli, arguments: argparse.Namespace, work: Path) -> None:
    old.run(f"topic create bulk -p {PARTITIONS}")
    old.produce("bulk", f"-n {arguments.records}")
    if "copy" in arguments.only:
        copy(old, new, arguments, work)
    if "throttle" in arguments.only:
        figures = neighbours(old, new, arguments.throttle, 3 * arguments.scale)
        show("a producer beside a throttled mirror", figures)
    if "promotion" in arguments.only:
        figures = promotion(old, new, arguments.partitions)
        show(f"promotion of {arguments.partitions:,} partitions", figures)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("synod", type=Path, help="the binary")
    parser.add_argument("--brokers", type=int, default=3, help="of Synod")
    parser.add_argument("--records", type=int, default=1_000_000, help="of 1 KiB each")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--only", nargs="+", choices=CASES, default=CASES)
    parser.add_argument("--throttle", type=float, default=10, help="of the slow mirror, in MB/s")
    parser.add_argument("--partitions", type=int, default=1000, help="promote this many partitions")
    parser.add_argument("--scale", type=float, default=1, help="multiply each load's duration")
    parser.add_argument("--dir", type=Path, help="for the brokers' data; not a tmpfs")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    synod = arguments.synod.resolve()
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=arguments.dir)))
        old = start_cluster(stack, systems.Kafka, work, kafka_jars(), 1, "", synod)
        new = start_cluster(stack, systems.Synod, work, synod, arguments.brokers)
        compare(Cli(synod, old), Cli(synod, new), arguments, work)


if __name__ == "__main__":
    main()
