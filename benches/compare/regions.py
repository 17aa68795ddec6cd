#!/usr/bin/env python3
"""Compare Synod and Apache Kafka across three regions, under Kafka's Java client.

The followers are 70 and 200 ms from the leader. Needs root, iproute2, and what java_client.py
needs. Prints one line of JSON for each run.
"""

import argparse
import json
import os
import signal
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from java_client import Case, Client, kafka_jars, named_binary
from network import Network, host
from trio import Place, Software, Trio
from volume import run

# By default Kafka limits these buffers to about 100 KiB. Now the kernel sizes them, as for Synod.
KAFKA_SETTINGS = {
    "socket.send.buffer.bytes": "-1",
    "socket.receive.buffer.bytes": "-1",
    "replica.socket.receive.buffer.bytes": "-1",
}

# The time that a region needs to rejoin the cluster.
RECOVERY_SECONDS = 15


@dataclass(frozen=True)
class Trial:
    load: Case
    # The producer's settings that are not at their defaults.
    settings: dict[str, int | str] = field(default_factory=dict)
    # The leader's region is cut off during the load. The clients are then in the nearest other one.
    has_outage: bool = False


# The consumer counts the records afterwards, while the region is still cut off.
COUNTED = Case(12, rate=100, consumers=1, is_backlog=True)

# A producer learns of a silent leader only when a request or a connection times out.
IMPATIENT: dict[str, int | str] = {
    "request.timeout.ms": 1000,
    "socket.connection.setup.timeout.ms": 500,
    "socket.connection.setup.timeout.max.ms": 500,
}

# An idempotent producer has at most five requests in flight.
PIPELINED: dict[str, int | str] = {
    "enable.idempotence": "false",
    "max.in.flight.requests.per.connection": 100,
}

TRIALS = {
    "rate-20": Trial(Case(12, rate=20)),
    "rate-1000": Trial(Case(12, rate=1000)),
    "rate-1000-pipelined": Trial(Case(12, rate=1000), PIPELINED),
    "bulk": Trial(Case(12)),
    "large-batches": Trial(Case(12), {"batch.size": 1_000_000}),
    "outage-impatient": Trial(COUNTED, IMPATIENT, has_outage=True),
    "outage": Trial(COUNTED, has_outage=True),
}


class Comparison:
    def __init__(self, stack: ExitStack, work: Path, options: argparse.Namespace) -> None:
        self.work = work
        self.options = options
        self.network = Network(stack, work, options.buffer_mib << 20)
        self.clients = [
            Client(stack, "JavaLoad", [kafka_jars()], work, self.network.launcher(region))
            for region in range(2)
        ]

    def place(self, software: Software, region: int) -> Place:
        """Nothing else listens in a region, so its ports are free."""
        address = host(region)
        return Place(
            data=self.work / software.name / f"data-{region}",
            client=f"{address}:19092",
            peer=f"{address}:19093",
            advertised=f"{address}:19093",
            voter=f"{address}:19094",
            launcher=self.network.launcher(region),
        )

    def admin(self, trio: Trio, line: str) -> str:
        command = [*self.network.launcher(0), self.options.synod[-1][1], *line.split()]
        return run(*command, "-b", trio.clients[0])

    def is_as_assigned(self, trio: Trio, topic: str) -> bool:
        partitions = json.loads(self.admin(trio, f"topic describe {topic} --json"))[0]["partitions"]
        return all(it["leader"] == 0 and len(it["in_sync"]) == 3 for it in partitions)

    def measure(self, trio: Trio, topic: str, trial: Trial) -> dict[str, Any]:
        region = 1 if trial.has_outage else 0
        client = self.clients[region]
        options = asdict(trial.load) | {f"producer.{k}": v for k, v in trial.settings.items()}
        options |= {"bootstrap": trio.clients[region], "topic": topic, "assignment": "0,1,2"}
        options |= {"ramp_up": self.options.ramp_up, "seconds": self.options.seconds}
        client.call(trio.system, "prepare " + " ".join(f"{k}={v}" for k, v in options.items()))
        trio.cluster.wait_for("assigned leaders", lambda: self.is_as_assigned(trio, topic))
        with ThreadPoolExecutor() as pool, ExitStack() as outage:
            load = pool.submit(client.call, trio.system, "load")
            if trial.has_outage:
                time.sleep(self.options.ramp_up + self.options.seconds / 4)
                outage.enter_context(self.network.cutting_off(0))
            figures: dict[str, Any] = load.result()
        if trial.has_outage:
            time.sleep(RECOVERY_SECONDS)
        client.call(trio.system, "delete")
        shown = ["ack_max_ms"]
        if not trial.has_outage:
            shown += ["ack_p50_ms", "ack_p99_ms", "megabytes_per_second"]
        return {key: figures[key] for key in ["records", *shown]}

    def run(self, software: Software) -> None:
        with ExitStack() as stack:
            trio = Trio(stack, self.work, [self.place(software, it) for it in range(3)], software)
            if software.binary:
                self.admin(trio, "cluster health --wait")
                self.admin(trio, "cluster config set synod.leader.racks=rack-0,rack-1")
            for name in self.options.cases:
                figures = self.measure(trio, name, TRIALS[name])
                print(json.dumps({"system": software.name, "case": name} | figures), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("synod", nargs="+", type=named_binary, metavar="[NAME=]BINARY")
    add("--kafka", action="store_true", help="measure Kafka too")
    add("--cases", nargs="+", choices=TRIALS, default=list(TRIALS))
    add("--buffer-mib", type=int, default=4, help="limit each TCP buffer to this size (4)")
    add("--ramp-up", type=float, default=4, help="load this many s before measuring (4)")
    add("--seconds", type=float, default=12, help="measure this long (12)")
    options = parser.parse_args()
    if os.geteuid():
        parser.error("run this as root")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="regions-") as work, ExitStack() as stack:
        comparison = Comparison(stack, Path(work), options)
        rate = comparison.network.measure_tcp(0, 1, options.ramp_up, options.seconds)
        print(json.dumps({"system": "tcp", "megabytes_per_second": round(rate, 1)}), flush=True)
        for name, binary in options.synod:
            comparison.run(Software(name, binary, {}))
        if options.kafka:
            comparison.run(Software("kafka", None, KAFKA_SETTINGS))


if __name__ == "__main__":
    main()
