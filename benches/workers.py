#!/usr/bin/env python3
"""How busy 16 `synod queue work` processes are while jobs of mixed length wait in 4 partitions."""

import argparse
import random
import subprocess
import time
from pathlib import Path

from growth import Cluster, cluster_of

WORKERS = 16

# The seconds of a job, and its share of the jobs.
LENGTHS = {0.05: 0.7, 0.5: 0.25, 5: 0.05}

JOB = 'read -r seconds; from=$EPOCHREALTIME; sleep $seconds; echo "$from $EPOCHREALTIME" >> times'


def measure(cluster: Cluster, count: int, is_skewed: bool) -> float:
    """The workers' share of time in jobs, from the start of the first job to that of the last."""
    times = cluster.directory / "times"
    times.write_text("")
    lengths = random.Random(1).choices(list(LENGTHS), list(LENGTHS.values()), k=count)
    lines = "".join(f"{0 if is_skewed else key}:{it}\n" for key, it in enumerate(lengths))
    produce = [cluster.synod, "produce", "jobs", "-K", ":", "-b", cluster.kafka[1]]
    subprocess.run(produce, input=lines, text=True, check=True)
    while cluster.run("queue describe jobs")[0]["lag"]:
        time.sleep(1)
    jobs = [[float(it) for it in line.split()] for line in times.read_text().splitlines()]
    if len(jobs) != count:
        raise SystemExit(f"{count} jobs ran {len(jobs)} times")
    first, last = min(jobs)[0], max(jobs)[0]
    return sum(min(end, last) - start for start, end in jobs) / (WORKERS * (last - first))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("synod", type=Path, help="the binary")
    parser.add_argument("--dir", type=Path, default="target", help="put the data here")
    parser.add_argument("--jobs", type=int, default=800, help="run this many jobs (800)")
    arguments = parser.parse_args()
    with cluster_of(3, arguments.synod, arguments.dir) as cluster:
        cluster.run("cluster health --wait")
        cluster.run("queue create jobs --partitions 4")
        (cluster.directory / "job").write_text(f"LC_ALL=C; {JOB}")
        for _ in range(WORKERS):
            cluster.spawn(f"queue work jobs -b {cluster.kafka[1]} -- bash job")
        while len(cluster.run("queue describe jobs")[0]["members"]) < WORKERS:
            time.sleep(0.1)
        for case, is_skewed in [("in all partitions", False), ("in one partition", True)]:
            print(f"jobs {case}: {measure(cluster, arguments.jobs, is_skewed):.1%} busy")


if __name__ == "__main__":
    main()
