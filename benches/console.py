#!/usr/bin/env python3
"""Measure the web console: idle cost, search rate, tail latency, and pages of a large cluster.

The pages are found by following the console's links, so a new page is measured without a change
here. Prints JSON.
"""

import argparse
import html
import json
import math
import re
import statistics
import struct
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

from growth import Cluster, cluster_of
from topics import Connection, array, numbered, string

OFFSET_COMMIT = (8, 2)

# With ACLs and a KV store, so that every page has something to show.
OPTIONS = (
    "--shards 1 --kv-listen 127.0.0.1:0 --set kv.protocol=PLAINTEXT --set acl.enabled=true "
    "--set acl.super_users=User:ANONYMOUS"
)

# Requests of each page. The first one is reported separately, because nothing is cached yet.
PAGE_RUNS = 6

# Connections that create groups at the same time.
COMMITTERS = 16

# The console closes a user's connections to the brokers after one minute.
IDLE_SECONDS = 65


def progress(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


class Console:
    """An HTTP client of the first broker."""

    def __init__(self, cluster: Cluster) -> None:
        self.address: str = cluster.run("cluster brokers")[0]["http"]

    def open(self, path: str, body: bytes | None = None) -> HTTPResponse:
        connection = HTTPConnection(self.address, timeout=60)
        headers = {"Connection": "close", "Content-Type": "application/x-ndjson"}
        connection.request("POST" if body else "GET", path, body, headers)
        response = connection.getresponse()
        if response.status != 200:
            reason = re.sub("<[^>]*>", " ", response.read().decode().rpartition("<main")[2])
            raise SystemExit(f"{path}: status {response.status}: {reason[:500]}")
        return response

    def time(self, path: str) -> tuple[float, str]:
        """Seconds until the last byte, and the body."""
        began = time.monotonic()
        body = self.open(path).read()
        return time.monotonic() - began, body.decode()


def console_cpu_ms(cluster: Cluster) -> float | None:
    """CPU time of the first broker's console threads, or None if it has none."""
    tasks = Path(f"/proc/{cluster.running[1].pid}/task").iterdir()
    threads = [task for task in tasks if (task / "comm").read_text().startswith("console")]
    times = [int((thread / "schedstat").read_text().split()[0]) / 1e6 for thread in threads]
    return sum(times) if times else None


def idle_cpu_ms(cluster: Cluster, after: float, seconds: float) -> float:
    """CPU time of the console in `seconds`, starting `after` seconds after its last request."""
    time.sleep(after)
    before = console_cpu_ms(cluster) or 0
    time.sleep(seconds)
    return round((console_cpu_ms(cluster) or 0) - before, 3)


def search(cluster: Cluster, console: Console, records: int) -> dict[str, float]:
    """Searches for a text that no record has, in turn with `bench consume`."""
    cluster.run("topic create bulk -p 3")
    size = cluster.run(f"bench produce --topic bulk -n {records}")["bytes"]
    rates: dict[str, list[float]] = {"consume": [], "api": [], "page": []}
    for _ in range(5):
        report = cluster.run("bench consume --topic bulk --as-is")
        rates["consume"].append(report["megabytes_per_second"])
        began = time.monotonic()
        response = console.open("/api/v1/topics/bulk/records?contains=no-such-text")
        rates["api"].append(size / 1e6 / (time.monotonic() - began))
        seconds, events = console.time("/console/topic?name=bulk&contains=no-such-text&stream=true")
        rates["page"].append(size / 1e6 / seconds)
        if response.headers["Synod-Complete"] != "true" or "No matching records" not in events:
            raise SystemExit("the search reached its limit; lower --records")
    medians = {name: statistics.median(values) for name, values in rates.items()}
    figures = {f"{name}_megabytes_per_second": round(rate, 1) for name, rate in medians.items()}
    ratios = {f"{it}_ratio": round(medians[it] / medians["consume"], 2) for it in ("api", "page")}
    return figures | ratios


def tail_ms(cluster: Cluster, console: Console, records: int) -> dict[str, float]:
    """From before a produce request until the record is in the page's stream."""
    cluster.run("topic create live -p 3")
    times = []
    with closing(console.open("/console/topic?name=live&follow=true&stream=true")) as events:

        def wait_for(text: bytes) -> None:
            if not any(text in line for line in events):
                raise SystemExit("the tail has ended")

        wait_for(b"Waiting")
        for index in range(records):
            value = f"record-{index}-".encode()
            began = time.monotonic()
            console.open("/api/v1/topics/live/records", value).read()
            wait_for(value)
            times.append((time.monotonic() - began) * 1000)
            # Some records come right after an update, and others after a pause.
            time.sleep(index % 5 * 0.03)
    return {"p50": round(statistics.median(times), 1), "max": round(max(times), 1)}


def commit(cluster: Cluster, groups: list[tuple[str, str]]) -> None:
    """Creates groups by committing an offset of a topic. Each broker is tried as coordinator."""
    connections = [Connection(cluster, broker) for broker in cluster.kafka]
    for group, topic in groups:
        offsets = array([string(topic) + array([struct.pack(">iq", 0, 0) + string("")])])
        body = string(group) + struct.pack(">i", -1) + string("") + struct.pack(">q", -1) + offsets
        deadline = time.monotonic() + 60
        # The response ends with the error code of the only partition.
        while all(it.call(OFFSET_COMMIT, body).read()[-2:] != b"\0\0" for it in connections):
            if time.monotonic() > deadline:
                raise SystemExit(f"cannot commit an offset for {group}")
            time.sleep(0.05)
    for connection in connections:
        connection.close()


def fill(cluster: Cluster, console: Console, arguments: argparse.Namespace) -> None:
    topics = numbered("a-topic", arguments.topics)
    size = arguments.partitions // arguments.topics
    step = max(1, 1000 // size)
    for start in range(0, len(topics), step):
        cluster.run(
            f"topic create {' '.join(topics[start : start + step])} -p {size} --timeout 600"
        )
    cluster.run("cluster health --wait=600")
    lines = (json.dumps({"key": str(index), "value": "x" * 200}) for index in range(5000))
    console.open(f"/api/v1/topics/{topics[0]}/records", "\n".join(lines).encode()).read()
    # Finding a coordinator creates the offsets topic.
    cluster.spawn(f"consume {topics[0]} -g first -c 1 -b {cluster.kafka[1]}").communicate()
    names = numbered("a-group", arguments.groups)
    groups = [(name, topics[index % len(topics)]) for index, name in enumerate(names)]
    with ThreadPoolExecutor(COMMITTERS) as pool:
        shares = [groups[index::COMMITTERS] for index in range(COMMITTERS)]
        list(pool.map(lambda share: commit(cluster, share), shares))


def pages_ms(console: Console) -> dict[str, dict[str, float]]:
    """Measures one link of each kind: a page with a set of parameter names."""
    pending, seen, figures = ["./"], set(), {}
    while pending:
        link = pending.pop(0)
        url = urlsplit(link)
        names = frozenset(parse_qs(url.query))
        is_page = not url.scheme and not url.path.startswith(("..", "assets/", "topic-export"))
        if not is_page or not url.path or len(names) > 3 or (url.path, names) in seen:
            continue
        seen.add((url.path, names))
        try:
            runs = [console.time(f"/console/{link.removeprefix('./')}") for _ in range(PAGE_RUNS)]
        except SystemExit as failure:
            progress(f"FAILED: {failure}")
            figures[link[:100]] = {"p50": math.inf}
            continue
        times, body = [seconds * 1000 for seconds, _ in runs], runs[-1][1]
        result = {"first": times[0], "p50": statistics.median(times[1:]), "max": max(times[1:])}
        if stream := re.search(r'<div data-stream="(topic\?[^"]*)"', body):
            result["streamed"] = console.time(f"/console/{html.unescape(stream[1])}")[0] * 1000
        figures[link[:100]] = {name: round(value, 1) for name, value in result.items()}
        pending += map(html.unescape, re.findall(r'(?:<a [^>]*?href|data-load)="([^"]*)"', body))
    return dict(sorted(figures.items(), key=lambda item: -item[1]["p50"]))


def measure(cluster: Cluster, arguments: argparse.Namespace) -> dict[str, Any]:
    console = Console(cluster)
    figures: dict[str, Any] = {"has_thread_before_use": console_cpu_ms(cluster) is not None}
    if arguments.baseline:
        growth = arguments.synod.stat().st_size - arguments.baseline.stat().st_size
        figures["binary_growth_mib"] = round(growth / 2**20, 2)
    if "search" in arguments.parts:
        progress("searching")
        figures["search"] = search(cluster, console, arguments.records)
    if "tail" in arguments.parts:
        progress("tailing")
        figures["tail_ms"] = tail_ms(cluster, console, arguments.tail_records)
    if "pages" in arguments.parts:
        progress("creating partitions and groups")
        fill(cluster, console, arguments)
        progress("loading pages")
        figures["pages_ms"] = pages_ms(console)
    if "idle" in arguments.parts:
        progress("waiting for the console to be idle")
        console.time("/console/")
        after, seconds = arguments.idle_after, arguments.idle_seconds
        figures[f"idle_cpu_ms_in_{seconds:g}_s"] = idle_cpu_ms(cluster, after, seconds)
    return figures


def main() -> None:
    parts = ["search", "tail", "pages", "idle"]
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("synod", type=Path, help="path of the synod binary")
    add("--parts", nargs="+", choices=parts, default=parts, help="measure only these")
    add("--baseline", type=Path, help="a binary without the console, to compare the size with")
    add("--brokers", type=int, default=1, help="brokers of the cluster")
    add("--partitions", type=int, default=10_000, help="partitions of all topics together")
    add("--topics", type=int, default=100, help="topics that share these partitions")
    add("--groups", type=int, default=10_000, help="consumer groups")
    add("--records", type=int, default=1_000_000, help="records of 1 KiB to search")
    add("--tail-records", type=int, default=100, help="measure the tail with this many records")
    add("--idle-after", type=float, default=IDLE_SECONDS, help="wait this many seconds until idle")
    add("--idle-seconds", type=float, default=10, help="measure idle CPU time for this long")
    add("--dir", type=Path, default=tempfile.gettempdir(), help="parent of the data directories")
    arguments = parser.parse_args()
    if not 1 <= arguments.topics <= arguments.partitions:
        parser.error("--topics must be between 1 and --partitions")
    with cluster_of(arguments.brokers, arguments.synod, arguments.dir, OPTIONS) as cluster:
        figures = measure(cluster, arguments)
    print(json.dumps(figures, indent=2))
    if any(math.isinf(page["p50"]) for page in figures.get("pages_ms", {}).values()):
        raise SystemExit("some pages failed to load")


if __name__ == "__main__":
    main()
