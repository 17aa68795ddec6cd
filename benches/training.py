#!/usr/bin/env python3
"""Runs the loads for profile-guided optimization on a binary built with -Cprofile-generate."""

import argparse
import os
from pathlib import Path
from unittest import mock

from growth import Cluster, cluster_of

# The defaults of Kafka's Java producer.
JAVA = "--batch-size 16384 --linger 0.005"

# The number of partitions of each topic. A consumer waits for the records of TAILED.
TOPICS = {"one": 1, "few": 12, "many": 100, "tailed": 100}
TAILED = "tailed"

# Arguments of `synod bench`, and the seconds that each load runs.
LOADS = {
    f"produce --topic one {JAVA}": 2,
    f"produce --topic few {JAVA}": 4,
    f"produce --topic many {JAVA}": 3,
    f"produce --topic few {JAVA} --size 100": 2,
    f"latency --topic {TAILED} {JAVA} --rate 5000 --producers 2": 10,
    "end-to-end --rate 2000": 2,
    "latency --topic one --one-by-one": 3,
    "latency --topic few --rate 2000": 3,
    "consume": 1,
    "transactions --producers 4": 2,
    **{f"produce --compression {codec}": 1 for codec in ("gzip", "snappy", "lz4", "zstd")},
}


def train(cluster: Cluster, scale: float) -> None:
    for topic, partitions in TOPICS.items():
        cluster.run(f"topic create {topic} --partitions {partitions}")
    brokers = ",".join(cluster.kafka.values())
    consumer = cluster.spawn(
        f"consume {TAILED} --format= --isolation read-uncommitted -b {brokers}"
    )
    for load, seconds in LOADS.items():
        print(f"cluster of {len(cluster.running)}: synod bench {load}", flush=True)
        cluster.run(f"bench {load} --seconds {seconds * scale}")
    if consumer.poll() is not None:
        raise SystemExit((cluster.directory / "clients.log").read_text())
    consumer.kill()


def stop(cluster: Cluster) -> None:
    """A broker writes its counters when it exits."""
    for broker in cluster.running.values():
        broker.terminate()
    for node, broker in cluster.running.items():
        if broker.wait():
            raise SystemExit((cluster.directory / f"{node}.log").read_text())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("synod", type=Path, help="the instrumented binary")
    parser.add_argument("--counters", type=Path, required=True, help="where the counters go")
    parser.add_argument("--dir", type=Path, default="target", help="where the data goes")
    parser.add_argument("--scale", type=float, default=1, help="factor for each load's duration")
    arguments = parser.parse_args()
    os.environ["LLVM_PROFILE_FILE"] = str(arguments.counters.resolve() / "%p.profraw")
    for count in (1, 3):
        with cluster_of(count, arguments.synod, arguments.dir, options="") as cluster:
            # The clients are the same binary, but their counters would distort the brokers'.
            with mock.patch.dict(os.environ, LLVM_PROFILE_FILE=os.devnull):
                train(cluster, arguments.scale)
            stop(cluster)


if __name__ == "__main__":
    main()
