#!/usr/bin/env python3
"""Two builds in turns on three brokers: producing, consuming and latency.

Prints each build's geometric mean, their ratio, and twice the standard error of that ratio. Each
run has two new clusters: two clusters of one build differ by a tenth as long as they live. Both
stay up and take short turns, because the machine's speed changes within seconds.
"""

import argparse
import signal
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import geometric_mean

sys.path.append(str(Path(__file__).resolve().parent / "compare"))

import ratios
from growth import Cluster, cluster_of

# On a busy machine, a short run can end before its producer has connected.
ATTEMPTS = 10

Figures = dict[str, float]

# The other build has its turn after each step.
Steps = Callable[[Cluster], Iterator[Figures]]


def latency(cluster: Cluster, name: str, pace: str) -> Figures:
    for _ in range(ATTEMPTS):
        report = cluster.run(f"bench latency --topic many {pace} --warmup 0.05 --seconds 0.2")
        if report["records"]:
            return {f"{name}: {it}, µs": report["latency_us"][it] for it in ("p50", "p99")}
    raise SystemExit(f"{name}: no record was sent in {ATTEMPTS} attempts")


def start_coordinators(cluster: Cluster) -> None:
    """The first transaction and the first group create 50 partitions each, which then are idle."""
    cluster.run("bench transactions --warmup 0 --seconds 0.5")
    cluster.run("topic create empty -p 1")
    if cluster.spawn(f"consume empty --group idle -e -b {cluster.kafka[1]}").wait():
        raise SystemExit((cluster.directory / "clients.log").read_text())


def single_records(cluster: Cluster, turns: int) -> Iterator[Figures]:
    cluster.run("topic create many -p 6")
    time.sleep(0.3)
    latency(cluster, "warm-up", "--rate 2000")
    yield {}
    for _ in range(turns):
        yield latency(cluster, "2,000 records/s", "--rate 2000")
        yield latency(cluster, "one at a time", "--one-by-one")
    start_coordinators(cluster)
    yield {}
    for _ in range(turns):
        yield latency(cluster, "with coordinators", "--one-by-one")


def bulk(cluster: Cluster, records: int) -> Iterator[Figures]:
    cluster.run("topic create one -p 1")
    for _ in range(4):
        written = cluster.run(f"bench produce --topic one -n {records}")
        yield {"produce, MB/s": written["megabytes_per_second"]}
    for _ in range(3):
        read = cluster.run("bench consume --topic one --as-is")
        yield {"consume, MB/s": read["megabytes_per_second"]}


def measure(steps: Steps, builds: list[Path], client: Path, directory: Path) -> list[Figures]:
    samples: list[dict[str, list[float]]] = [defaultdict(list) for _ in builds]
    with ExitStack() as stack:
        clusters = [stack.enter_context(cluster_of(3, it, directory, options="")) for it in builds]
        for cluster in clusters:
            cluster.synod = str(client.resolve())
        for turn in zip(*map(steps, clusters), strict=True):
            for of_build, figures in zip(samples, turn, strict=True):
                for name, value in figures.items():
                    of_build[name].append(value)
    return [{name: geometric_mean(values) for name, values in it.items()} for it in samples]


def compare(steps: Steps, builds: list[Path], count: int, directory: Path) -> None:
    orders = (-1 if run % 2 else 1 for run in range(count))
    runs = [measure(steps, builds[::order], builds[0], directory)[::order] for order in orders]
    for name in runs[0][0]:
        old, new = (geometric_mean(run[side][name] for run in runs) for side in (0, 1))
        ratio = ratios.summarize([run[1][name] / run[0][name] for run in runs])
        print(f"{name:26} {old:7.0f} {new:7.0f} {ratios.text(ratio):>14}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("builds", nargs=2, type=Path, help="the first one is the client of both")
    parser.add_argument("--runs", type=int, default=30, help="at least 2")
    parser.add_argument("--turns", type=int, default=8, help="measure each latency this often")
    parser.add_argument("--records", type=int, default=100_000, help="produce this many at a time")
    parser.add_argument("--dir", type=Path, default="/dev/shm", help="where the data goes")
    arguments = parser.parse_args()
    if arguments.runs < 2:
        parser.error("a standard error needs at least two runs")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # Latency comes first: the system may stay busy with the memory that a bulk run frees.
    for steps in (
        partial(single_records, turns=arguments.turns),
        partial(bulk, records=arguments.records),
    ):
        compare(steps, arguments.builds, arguments.runs, arguments.dir)


if __name__ == "__main__":
    main()
