#!/usr/bin/env python3
"""Measure scheduled delivery on three brokers: memory, lateness, and recovery from kill -9.

All records are produced first, with due times that are scattered over the log. Then they become
due at a fixed rate, and a consumer of the target notes how late each one arrives.
"""

import argparse
import json
import math
import shutil
import subprocess
import tempfile
import threading
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from growth import Cluster

# Records in one write to the producer.
CHUNK = 10_000

# Lateness above which a record is not on time.
ON_TIME_MS = 100

# For each record that arrived: its due time and its arrival, in Unix milliseconds.
Arrivals = list[tuple[float, float]]


def now_ms() -> float:
    return time.time() * 1000


def anonymous_mib(cluster: Cluster) -> list[float]:
    """Each broker's resident memory without mapped files."""
    texts = (Path(f"/proc/{broker.pid}/status").read_text() for broker in cluster.running.values())
    return [int(text.split("RssAnon:")[1].split()[0]) / 1024 for text in texts]


def pending(cluster: Cluster) -> int:
    partitions = cluster.run("topic describe later")[0]["partitions"]
    return sum(partition.get("schedule", {}).get("pending", 0) for partition in partitions)


def produce(cluster: Cluster, args: argparse.Namespace, first_due_ms: int) -> None:
    """The key of a record is its place in the order of due times."""
    headers = '{"name":"synod-deliver-at","value":"%d"},{"name":"synod-schedule-id","value":"%d"}'
    if args.no_ids:
        headers = headers.replace("synod-schedule-id", "other")
    line = (
        '{"topic":"later","partition":null,"offset":0,"timestamp":null,"key":"%d",'
        f'"headers":[{headers}],"value":"{"x" * args.size}"}}\n'
    )
    stride = int(args.records * 0.618)
    while math.gcd(stride, args.records) != 1:
        stride += 1
    brokers = ",".join(cluster.kafka.values())
    command = [
        cluster.synod,
        "produce",
        "later",
        "--json",
        "-z",
        args.compression,
        "-b",
        brokers,
    ]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as producer:
        assert producer.stdin
        for start in range(0, args.records, CHUNK):
            numbers = range(start, min(start + CHUNK, args.records))
            places = (number * stride % args.records for number in numbers)
            lines = [line % (n, first_due_ms + n * 1000 // args.rate, n) for n in places]
            producer.stdin.write("".join(lines).encode())
    if producer.returncode:
        raise SystemExit("the producer failed")


def consume(cluster: Cluster, reads: list[tuple[float, bytes]]) -> None:
    """Starts a consumer of the target whose output is collected with its times."""
    brokers = ",".join(cluster.kafka.values())
    output = cluster.spawn(f"consume due -o beginning -f %k, -b {brokers}").stdout
    assert output

    def collect() -> None:
        while data := output.read1():  # type: ignore[attr-defined]
            reads.append((now_ms(), data))

    threading.Thread(target=collect, daemon=True).start()


def check(reads: list[tuple[float, bytes]], first_due_ms: int, rate: int, count: int) -> Arrivals:
    """Fails unless the first `count` records have arrived once and none was early."""
    arrived: dict[int, float] = {}
    rest = b""
    for at_ms, data in reads:
        *keys, rest = (rest + data).split(b",")
        for place in map(int, keys):
            if place in arrived or at_ms < first_due_ms + place * 1000 // rate:
                raise SystemExit(f"record {place} was delivered early or twice")
            arrived[place] = at_ms
    if missing := sum(place not in arrived for place in range(count)):
        raise SystemExit(f"{missing} of {count} due records have not arrived")
    return [(first_due_ms + place * 1000 // rate, arrived[place]) for place in range(count)]


def lateness(arrivals: Arrivals, start_ms: float, end_ms: float) -> dict[str, int]:
    late = sorted(at - due for due, at in arrivals if start_ms <= due < end_ms)
    shares = {"p50": 0.5, "p99": 0.99, "max": 1.0}
    return {name: round(late[int(share * (len(late) - 1))]) for name, share in shares.items()}


def recovery_seconds(arrivals: Arrivals, killed_ms: float) -> float:
    """Until the last late arrival before a whole second of records that were all on time."""
    recovered_ms = killed_ms
    for due, at in arrivals:
        if due > recovered_ms + 1000:
            return round((recovered_ms - killed_ms) / 1000, 2)
        if at > recovered_ms and at - due > ON_TIME_MS:
            recovered_ms = at
    return math.inf


def sleep_until(time_ms: float) -> None:
    time.sleep(max(0, time_ms - now_ms()) / 1000)


def measure(cluster: Cluster, args: argparse.Namespace) -> dict[str, object]:
    cluster.run(f"topic create due -p {args.partitions}")
    cluster.run(f"topic create later -p {args.partitions} -c schedule.target=due")
    cluster.run("cluster health --wait")
    idle = anonymous_mib(cluster)
    began_ms = now_ms()
    first_due_ms = int(began_ms + args.load_seconds * 1000)
    produce(cluster, args, first_due_ms)
    while now_ms() < first_due_ms and pending(cluster) < args.records:
        time.sleep(0.2)
    load_seconds = (now_ms() - began_ms) / 1000
    if load_seconds > args.load_seconds:
        raise SystemExit(f"loading took {load_seconds:.0f} s; raise --load-seconds")
    reads: list[tuple[float, bytes]] = []
    consume(cluster, reads)
    sleep_until(first_due_ms)
    loaded = anonymous_mib(cluster)
    warm_ms = first_due_ms + args.warmup * 1000
    sleep_until(warm_ms + args.seconds * 1000)
    delivering = anonymous_mib(cluster)
    leaders = Counter(it["leader"] for it in cluster.run("topic describe later")[0]["partitions"])
    killed_ms = now_ms()
    cluster.running[args.kill or leaders.most_common(1)[0][0]].kill()
    end_ms = killed_ms + 8000
    sleep_until(end_ms + 2000)
    count = min(args.records, int((end_ms - first_due_ms) / 1000 * args.rate))
    arrivals = check(list(reads), first_due_ms, args.rate, count)
    return {
        "records": args.records,
        "load_seconds": round(load_seconds, 1),
        "idle_broker_mib": round(max(idle)),
        "loaded_broker_mib": round(max(loaded)),
        "delivering_broker_mib": round(max(delivering)),
        "warmup_lateness_ms": lateness(arrivals, first_due_ms, warm_ms),
        "lateness_ms": lateness(arrivals, warm_ms, killed_ms - 1000),
        "on_time_after_kill_seconds": recovery_seconds(arrivals, killed_ms),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("synod", help="path of the synod binary")
    add("--records", type=int, default=10_000_000, help="pending records")
    add("--rate", type=int, default=10_000, help="records that become due in a second")
    add("--size", type=int, default=100, help="bytes of a value")
    add("--partitions", type=int, default=6, help="partitions of each topic")
    add("--compression", default="lz4", help="the producer's codec")
    add("--no-ids", action="store_true", help="give the records no schedule ids")
    add(
        "--load-seconds",
        type=float,
        default=110,
        help="time until the first record is due",
    )
    add("--warmup", type=float, default=5, help="seconds that are reported separately")
    add("--seconds", type=float, default=30, help="time of delivery before the kill")
    add(
        "--kill",
        type=int,
        help="broker to kill (default: the one that leads most partitions)",
    )
    add("--dir", help="parent of the data directories")
    args = parser.parse_args()
    if args.records < args.rate * (args.warmup + args.seconds + 10):
        parser.error("the records would run out before the end; lower --rate or --seconds")
    synod = str(Path(shutil.which(args.synod) or args.synod).resolve())
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=args.dir)))
        cluster = Cluster(stack, synod, directory, 3, "--set memory.schedules=1GiB")
        print(json.dumps(measure(cluster, args), indent=2))


if __name__ == "__main__":
    main()
