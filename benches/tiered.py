#!/usr/bin/env python3
"""What one broker with many tiered partitions requests from MinIO, and how long readers wait."""

import argparse
import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from pathlib import Path

from backup import TIERED, Proxy, Site, heap_mib, install, timed, wait_until_remote
from growth import Cluster

MIB = 1 << 20
FETCH = (1, 4)
LIST_OFFSETS = (2, 1)
TOPICS = struct.pack(">ih4s", 1, 4, b"bulk")


def call(cluster: Cluster, api: tuple[int, int], body: bytes) -> bytes:
    """One Kafka request. A client library would fetch ahead, and hide what was read."""
    host, port = cluster.kafka[1].split(":")
    with socket.create_connection((host, int(port))) as client, client.makefile("rb") as response:
        client.sendall(struct.pack(">ihhih", 10 + len(body), *api, 0, -1) + body)
        return response.read(int.from_bytes(response.read(4)))[4:]


class Consumer:
    def __init__(self, cluster: Cluster, partition: int) -> None:
        self.cluster = cluster
        self.partition = partition
        self.offset = 0
        self.size = 0
        self.timestamps: list[int] = []

    def fetch(self, size: int) -> None:
        body = struct.pack(">iiiib", -1, 500, 1, 50 * MIB, 0) + TOPICS
        body += struct.pack(">iiqi", 1, self.partition, self.offset, size)
        response = call(self.cluster, FETCH, body)
        if TOPICS not in response:  # The download has not ended yet.
            return
        error, end = struct.unpack_from(">hq", response, 12 + len(TOPICS))
        if error or self.offset >= end:
            raise SystemExit(f"fetch at {self.offset} of {end} offsets: error {error}")
        batches = memoryview(response)[38 + len(TOPICS) :]
        self.size += len(batches)
        while batches:
            base, length, delta, timestamp = struct.unpack_from(">qi11xi8xq", batches)
            self.offset = base + delta + 1
            self.timestamps.append(timestamp)
            batches = batches[12 + length :]

    def consume(self, total_size: int, fetch_size: int, pause: float) -> None:
        while self.size < total_size:
            self.fetch(fetch_size)
            time.sleep(pause)


def empty_cache(cluster: Cluster) -> None:
    cluster.running[1].terminate()
    cluster.running[1].wait()
    cluster.start(1)
    cluster.wait_ready(1)
    cluster.run("cluster health --wait")


def consume_slowly(cluster: Cluster, proxy: Proxy, count: int, fetch_size: int) -> list[Consumer]:
    empty_cache(cluster)
    before = proxy.response_size
    consumers = [Consumer(cluster, partition) for partition in range(count)]
    idle = peak = heap_mib(cluster)
    with ThreadPoolExecutor(count) as pool:
        pause = 4 * fetch_size / MIB
        running = [pool.submit(it.consume, 5 * MIB, fetch_size, pause) for it in consumers]
        while wait(running, 0.05).not_done:
            peak = max(peak, heap_mib(cluster))
    for each in running:
        each.result()
    ratio = (proxy.response_size - before) / sum(it.size for it in consumers)
    print(
        f"{count} slow consumers, fetches of {fetch_size >> 10} KiB: downloaded {ratio:.2f} times "
        f"what they read, with {peak - idle:.0f} MiB more heap"
    )
    return consumers


def search(cluster: Cluster, consumers: list[Consumer]) -> None:
    """The records that it finds are spread evenly over the positions that were consumed."""
    body = struct.pack(">i", -1) + TOPICS + struct.pack(">i", len(consumers))
    for it in consumers:
        timestamp = it.timestamps[len(it.timestamps) * it.partition // len(consumers)]
        body += struct.pack(">iq", it.partition, timestamp)
    results = call(cluster, LIST_OFFSETS, body)[4 + len(TOPICS) :]
    if any(error or offset < 0 for error, offset in struct.iter_unpack(">4xh8xq", results)):
        raise SystemExit("a search by time has failed")


def fill(cluster: Cluster, partitions: int, records: int) -> None:
    cluster.run(f"bench produce --topic bulk --keep -p {partitions} -n {records}")
    cluster.run(f"topic alter bulk {TIERED}")
    wait_until_remote(cluster)


def reads(cluster: Cluster, proxy: Proxy, options: argparse.Namespace) -> None:
    fill(cluster, options.partitions, options.partitions * 9000)
    proxy.delay = 0.1
    for fetch_size in [MIB, MIB // 8]:
        consumers = consume_slowly(cluster, proxy, options.partitions, fetch_size)
    for _ in range(3):
        empty_cache(cluster)
        print(f"search by time in all partitions: {timed(search, cluster, consumers):.2f} s")


def fast(cluster: Cluster, proxy: Proxy, options: argparse.Namespace) -> None:
    records = options.partitions * 5000
    fill(cluster, 1, records)
    proxy.delay = 0.1
    for _ in range(3):
        empty_cache(cluster)
        seconds = timed(Consumer(cluster, 0).consume, records * 1024, MIB, 0)
        print(f"one fast consumer: {records * 1024 / seconds / 1e6:.0f} MB/s")


def settled_count(proxy: Proxy) -> int:
    """The number of requests, once the background work of the last command has ended."""
    for _ in range(10):
        count = proxy.request_count
        time.sleep(2)
        if count == proxy.request_count:
            break
    return proxy.request_count


def append(cluster: Cluster, partitions: int) -> None:
    """Adds an object to each of the first partitions."""
    lines = [f'{{"partition":{it},"value":"v"}}\n' for it in range(partitions)]
    (cluster.directory / "records").write_text("".join(lines))
    if cluster.spawn(f"produce bulk --json --file records -b {cluster.kafka[1]}").wait():
        raise SystemExit((cluster.directory / "clients.log").read_text())
    wait_until_remote(cluster)


def requests(cluster: Cluster, proxy: Proxy, options: argparse.Namespace) -> None:
    cluster.run(f"topic create bulk -p {options.partitions} {TIERED.replace('--set', '-c')}")
    for number in range(options.backups):
        append(cluster, options.partitions)
        cluster.run(f"backup create b{number} --wait")
    before = settled_count(proxy)
    time.sleep(10)
    print(f"idle for 10 retention checks: {proxy.request_count - before} requests")
    for name, changed in [("first", 0), ("nothing changed", 0), ("one partition changed", 1)]:
        if changed:
            append(cluster, changed)
        before = settled_count(proxy)
        cluster.run("backup cleanup")
        print(f"cleanup, {name}: {proxy.request_count - before} requests")


def main() -> None:
    cases = {it.__name__: it for it in [reads, fast, requests]}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("synod", type=Path)
    parser.add_argument("--dir", help="directory for the data")
    parser.add_argument("--partitions", type=int, default=100)
    parser.add_argument("--backups", type=int, default=24)
    parser.add_argument("--only", choices=cases)
    options = parser.parse_args()
    install()
    for name in [options.only] if options.only else cases:
        with ExitStack() as stack:
            site = Site(stack, options)
            proxy = site.add_proxy(0)
            cases[name](stack.enter_context(site.cluster(1)), proxy, options)


if __name__ == "__main__":
    main()
