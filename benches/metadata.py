#!/usr/bin/env python3
"""Measure a broker's CPU time for one large Metadata response, for each binary in turn.

Each binary gets a new cluster. A figure is the median of the rounds, less the idle CPU time.
"""

import argparse
import struct
import time
from contextlib import closing
from functools import partial
from pathlib import Path
from statistics import median

from growth import Cluster, cluster_of
from topics import Connection, apply, array, numbered

METADATA = (3, 12)

ROUNDS = 5
ROUND_SECONDS = 2
SETTLE_SECONDS = 10

# Partitions in one CreateTopics request.
FILL_SIZE = 250


def varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + varint(value >> 7)


def request(names: list[str] | None) -> bytes:
    """A request for these topics or for all, beginning with the header's tagged fields."""
    no_tags = b"\x00"
    no_id = bytes(16)
    no_flags = bytes(2)
    count = varint(0 if names is None else len(names) + 1)
    topics = (no_id + varint(len(name) + 1) + name.encode() + no_tags for name in names or [])
    return no_tags + count + b"".join(topics) + no_flags + no_tags


def response_cpu_ms(cluster: Cluster, connection: Connection, body: bytes) -> float:
    # The id that clock_getcpuclockid(3) returns.
    clock = ~cluster.running[1].pid << 3 | 2
    before_idle = time.clock_gettime(clock)
    time.sleep(ROUND_SECONDS)
    before_load = time.clock_gettime(clock)
    deadline = time.monotonic() + ROUND_SECONDS
    count = 0
    while time.monotonic() < deadline:
        connection.call(METADATA, body)
        count += 1
    used = time.clock_gettime(clock) - before_load
    return (used - (before_load - before_idle)) * 1000 / count


def measure(cluster: Cluster, topics: int, partitions: int) -> dict[str, float]:
    names = numbered("topic", topics)
    layout = struct.pack(">ih", partitions, min(3, len(cluster.kafka))) + array([])
    with closing(Connection(cluster)) as connection:
        apply(partial(connection.create, layout=layout), names, max(1, FILL_SIZE // partitions))
        time.sleep(SETTLE_SECONDS)
        return {
            case: median(response_cpu_ms(cluster, connection, body) for _ in range(ROUNDS))
            for case, body in (("all topics", request(None)), ("by name", request(names)))
        }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", nargs="+", type=Path)
    parser.add_argument("--brokers", type=int, default=3)
    parser.add_argument("--topics", type=int, default=500)
    parser.add_argument("--partitions", type=int, default=6, help="of each topic")
    parser.add_argument("--dir", type=Path, default="target", help="where the data goes")
    arguments = parser.parse_args()
    if min(arguments.brokers, arguments.topics, arguments.partitions) < 1:
        parser.error("--brokers, --topics and --partitions must be positive")
    first: dict[str, float] = {}
    for binary in arguments.binaries:
        with cluster_of(arguments.brokers, binary, arguments.dir) as cluster:
            figures = measure(cluster, arguments.topics, arguments.partitions)
        for case, cpu_ms in figures.items():
            ratio = cpu_ms / first.setdefault(case, cpu_ms)
            print(f"{binary}, {case}: {cpu_ms:.3f} ms, ratio to the first {ratio:.2f}", flush=True)


if __name__ == "__main__":
    main()
