#!/usr/bin/env python3
"""Compare Synod and Apache Kafka on cloud volumes in three zones, under the default Java client.

Each of three brokers gets a volume of its own. Needs root, FUSE, fio, 12 GiB of memory, and
what java_client.py needs. Prints one line of JSON for each run.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path
from typing import Any

import machine
from java_client import HERE, Case, Client, kafka_jars, named_binary, progress, systems
from trio import Place, Software, Trio
from volume import Limits, Volume, run, start_hardware

ONE_WAY_US = 500


def local(port: int) -> str:
    return f"127.0.0.1:{port}"


class Zones(Trio):
    """Each broker is on one of `volumes`, behind a proxy that delays the other brokers' traffic."""

    def __init__(self, stack: ExitStack, volumes: list[Volume], software: Software) -> None:
        self.volumes = volumes
        work = volumes[0].path.parent
        ports = iter(systems.free_ports(12))
        places = []
        for volume in volumes:
            client, peer, proxy, voter = (next(ports) for _ in range(4))
            start_hardware(stack, work, "delay", proxy, peer, ONE_WAY_US)
            data = volume.path / "data"
            places.append(Place(data, local(client), local(peer), local(proxy), local(voter)))
            stack.callback(shutil.rmtree, data, ignore_errors=True)
        super().__init__(stack, work, places, software)

    def counters(self) -> list[float]:
        """The time, and each volume's mean of bytes, operations and dirty bytes."""
        memory = dict(it.split()[:2] for it in Path("/proc/meminfo").read_text().splitlines())
        dirty = (int(memory["Dirty:"]) + int(memory["Writeback:"])) * 1024
        totals = map(sum, zip(*(it.counters() for it in self.volumes), strict=True))
        return [time.monotonic(), *(it / 3 for it in [*totals, dirty])]


class Comparison:
    def __init__(self, stack: ExitStack, work: Path, options: argparse.Namespace) -> None:
        self.options = options
        self.limits = Limits(125e6 * options.scale, 3000 * options.scale, 1000)
        self.volumes = [Volume(stack, work / f"volume-{it}", self.limits) for it in range(3)]
        progress(f"set: {self.limits}; fio: {self.volumes[0].measure()}")
        self.client = Client(stack, "JavaLoad", [kafka_jars()], work)
        # For each number of partitions: the sustained bytes per second of Kafka, if it has run.
        self.full_rates = dict.fromkeys(options.partitions, self.limits.bytes_per_second)

    def prepare(self, zones: Zones, case: Case, ramp_up: float, seconds: float) -> None:
        options = asdict(case) | {"bootstrap": zones.cluster.bootstrap, "replicas": 3}
        options |= {"topic": time.monotonic_ns(), "ramp_up": ramp_up, "seconds": seconds}
        self.client.call(
            zones.system, "prepare " + " ".join(f"{k}={v}" for k, v in options.items())
        )

    def load(self, zones: Zones, ramp_up: float, seconds: float) -> dict[str, Any]:
        with ThreadPoolExecutor() as pool:
            load = pool.submit(self.client.call, zones.system, "load")
            time.sleep(ramp_up)
            before, cpu = zones.counters(), machine.read(HERE)
            time.sleep(seconds)
            took, size, count, dirty = (
                a - b for a, b in zip(zones.counters(), before, strict=True)
            )
            shares = machine.between(cpu, machine.read(HERE))
            figures: dict[str, Any] = load.result()
        self.client.call(zones.system, "delete")
        capacity = self.limits.bytes_per_second * took
        return figures | {
            "ratio_to_limit": figures["megabytes_per_second"] * 1e6 * took / capacity,
            "bandwidth_used": size / capacity,
            "operations_used": count / took / self.limits.operations_per_second,
            "dirty_growth": dirty / capacity,
            "cpu_used": 1 - shares["idle"] - shares["iowait"],
        }

    def sustained(self, zones: Zones, partitions: int) -> dict[str, Any]:
        times = self.options.ramp_up, self.options.seconds
        self.prepare(zones, Case(partitions), *times)
        figures = self.load(zones, *times)
        if zones.system.name == "kafka":
            self.full_rates[partitions] = figures["megabytes_per_second"] * 1e6
        return figures

    def light(self, zones: Zones, partitions: int) -> dict[str, Any]:
        """A fifth of the volume's bandwidth."""
        rate = int(self.limits.bytes_per_second / 5 / 1024)
        self.prepare(zones, Case(partitions, rate=rate, consumers=1), 1, self.options.seconds)
        return self.load(zones, 1, self.options.seconds)

    def disturbed(self, zones: Zones, partitions: int) -> dict[str, Any]:
        """Half of Kafka's rate, while a consumer and a restarted broker read cold topics."""

        def command(line: str) -> list[str]:
            return [str(self.options.synod[-1][1]), *line.split(), "-b", zones.clients[0]]

        seconds, rate = self.options.seconds, int(self.full_rates[partitions] / 2 / 1024)
        self.prepare(zones, Case(partitions, rate=rate, consumers=1), 1, seconds)
        read, missed = f"read-{partitions}", f"missed-{partitions}"
        run(*command(f"topic create {read} {missed} --partitions 6"))
        run(*command(f"bench produce --topic {read} -n {int(2 * rate * seconds)}"))
        with zones.cluster.processes.pop() as last:
            last.terminate()
        run(*command(f"bench produce --topic {missed} -n {int(2 * rate * seconds)}"))
        for volume in self.volumes:
            volume.evict()
        zones.start(2)
        reader = command(f"bench consume --topic {read} --as-is")
        with subprocess.Popen(reader, stdout=subprocess.DEVNULL) as consumer:
            figures = self.load(zones, 1, seconds)
        if consumer.returncode:
            raise RuntimeError("the consumer of the backlog has failed")
        run(*command(f"topic delete {read} {missed}"))
        return figures

    def run(self, name: str, binary: Path | None, variables: dict[str, str]) -> None:
        if binary and self.options.shards:
            variables = variables | {"SYNOD_SHARDS": str(self.options.shards)}
        with ExitStack() as stack:
            zones = Zones(stack, self.volumes, Software(name, binary, variables))
            warm = min(self.options.warm, 4) if binary else self.options.warm
            progress(f"warming {name} for {warm} s")
            rate = int(self.limits.bytes_per_second / 2 / 1024)
            self.prepare(zones, Case(12, rate=rate, consumers=1), 0, warm)
            self.load(zones, 0, warm)
            for case in self.options.cases:
                for partitions in self.options.partitions:
                    time.sleep(2)
                    os.sync()
                    figures = getattr(self, case)(zones, partitions)
                    figures = {key: round(it, 2) for key, it in figures.items() if it is not None}
                    labels = {"system": name, "case": case, "partitions": partitions}
                    print(json.dumps(labels | figures), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add, cases = parser.add_argument, ["sustained", "light", "disturbed"]
    add("synod", nargs="+", type=named_binary, metavar="[NAME=]BINARY")
    add("--kafka", action="store_true", help="measure Kafka first")
    add("--cases", nargs="+", choices=cases, default=cases)
    add("--partitions", nargs="+", type=int, default=[12, 100])
    add("--scale", type=float, default=0.2, help="multiply 125 MB/s and 3,000 operations/s (0.2)")
    add("--shards", type=int, help="give each Synod broker this many shards (one for each core)")
    add("--fixed-modes", action="store_true", help="add the last build in both fixed write modes")
    add("--warm", type=float, default=60, help="warm Kafka for this many s (60)")
    add("--ramp-up", type=float, default=8, help="fill the page cache for this many s (8)")
    add("--seconds", type=float, default=10, help="measure this long (10)")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="cloud-") as work, ExitStack() as stack:
        if os.geteuid() or not shutil.which("fio"):
            parser.error("run this as root, with fio installed")
        comparison = Comparison(stack, Path(work), options)
        for name, binary in [("kafka", None)] * options.kafka + options.synod:
            comparison.run(name, binary, {})
        name, binary = options.synod[-1]
        for mode in ["always", "never"] if options.fixed_modes else []:
            comparison.run(f"{name}-bypass-{mode}", binary, {"SYNOD_STORAGE_WAL_BYPASS": mode})


if __name__ == "__main__":
    main()
