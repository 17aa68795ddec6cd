#!/usr/bin/env python3
"""Two builds in turns on three brokers: producing, consuming and latency, as medians.

Each run has a new cluster: two clusters of one build differ by a tenth as long as they live.
"""

import argparse
import statistics
import time
from pathlib import Path

from growth import cluster_of


def measure(broker: Path, client: Path, directory: Path) -> dict[str, float]:
    with cluster_of(3, broker, directory, options="") as cluster:
        cluster.synod = str(client.resolve())
        cluster.run("topic create many -p 6")
        cluster.run("topic create one -p 1")
        time.sleep(0.3)
        steady = cluster.run("bench latency --topic many --rate 2000 --warmup 0.3 --seconds 1.2")
        written = cluster.run("bench produce --topic one -n 400000")
        read = [cluster.run("bench consume --topic one --as-is") for _ in range(3)]
    return {
        "produce, MB/s": written["megabytes_per_second"],
        "consume, MB/s": statistics.median(it["megabytes_per_second"] for it in read),
        "latency p50, µs": steady["latency_us"]["p50"],
        "latency p99, µs": steady["latency_us"]["p99"],
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("builds", nargs=2, type=Path, help="the older one is the client of both")
    parser.add_argument("--runs", type=int, default=30)
    parser.add_argument("--dir", type=Path, default="/dev/shm", help="where the data goes")
    arguments = parser.parse_args()
    results: list[list[dict[str, float]]] = [[], []]
    for run in range(arguments.runs):
        for side in (run % 2, 1 - run % 2):
            broker, client = arguments.builds[side], arguments.builds[0]
            results[side].append(measure(broker, client, arguments.dir))
    for name in results[0][0]:
        old, new = (statistics.median(it[name] for it in side) for side in results)
        print(f"{name:16} {old:7.0f} {new:7.0f} {new / old:6.3f}")


if __name__ == "__main__":
    main()
