#!/usr/bin/env python3
"""What it costs to replace a disk, to restart brokers in turn, and to drain 10,000 partitions."""

import argparse
import json
import math
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parent / "compare"))

import serve


class Cluster:
    """Brokers on loopback. All end when `stack` does."""

    def __init__(
        self, stack: ExitStack, synod: str, directory: Path, count: int, options: str
    ) -> None:
        self.stack, self.synod, self.directory, self.options = stack, synod, directory, options
        self.kafka = {node: self.reserve() for node in range(1, count + 1)}
        self.founders = ",".join(f"{node}@{self.reserve()}" for node in self.kafka)
        self.running: dict[int, subprocess.Popen[bytes]] = {}
        for node in self.kafka:
            self.start(node)
        for node in self.kafka:
            self.wait_ready(node)

    def reserve(self) -> str:
        held = self.stack.enter_context(socket.socket())
        held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        held.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{held.getsockname()[1]}"

    def spawn(
        self, line: str, log: str = "clients", environment: dict[str, str] | None = None
    ) -> subprocess.Popen[bytes]:
        with (self.directory / f"{log}.log").open("a") as errors:
            command = [self.synod, *line.split()]
            child = subprocess.Popen(
                command, cwd=self.directory, env=environment, stdout=subprocess.PIPE, stderr=errors
            )
        self.stack.enter_context(child)
        self.stack.callback(child.kill)
        return child

    def start(self, node: int) -> None:
        line = f"serve --node-id {node} --data-dir {node} --cluster {self.founders} {self.options}"
        addresses = f"--listen {self.kafka[node]} --http-listen 127.0.0.1:0"
        self.running[node] = self.spawn(
            f"{line} {addresses}", str(node), serve.environment(self.synod)
        )

    def wait_ready(self, node: int) -> None:
        output = self.running[node].stdout
        if not output or not output.readline():
            raise SystemExit((self.directory / f"{node}.log").read_text())

    def begin(self, line: str) -> Callable[[], Any]:
        """Starts a command. What is returned waits for its JSON."""
        child = self.spawn(f"{line} --json -b {','.join(self.kafka.values())}")

        def result() -> Any:
            output = child.communicate()[0]
            if child.returncode:
                raise SystemExit(f"{line}: {(self.directory / 'clients.log').read_text()}")
            return json.loads(output)

        return result

    def run(self, line: str) -> Any:
        return self.begin(line)()

    def logs(self, node: int) -> list[Path]:
        """The directories of a broker's partitions, that of the metadata first."""
        found = (self.directory / f"{node}/partitions").glob("*")
        return sorted(found, key=lambda path: not path.name.startswith(("0" * 20, "A" * 20)))


def has_batch(logs: list[Path]) -> bool:
    for segment in (segment for log in logs for segment in log.glob("*.log")):
        with suppress(FileNotFoundError), segment.open("rb") as file:
            if any(file.read(64)):
                return True
    return False


def shown(report: Any) -> str:
    latency = report["latency_us"]
    return (
        f"{report['megabytes_per_second']:.1f} MB/s, p99 {latency['p99'] / 1000:.1f} ms, "
        f"longest {latency['max'] / 1000:.0f} ms, {report['failed']} failed"
    )


def disk_rate(directory: Path, size: int) -> float:
    """MB/s of plain writes into a new file, synced every 16 MiB."""
    block, began = os.urandom(16 << 20), time.monotonic()
    with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
        while file.tell() < size:
            file.write(block)
            os.fdatasync(file)
        return file.tell() / (time.monotonic() - began) / 1e6


def report_bad_timing(reason: str, scale: float) -> None:
    """The load did not match the operation's duration, which is expected below the full size."""
    if scale >= 1:
        raise SystemExit(reason)
    print(f"warning: {reason}", file=sys.stderr)


def replace(cluster: Cluster, scale: float) -> None:
    cluster.run("topic create bulk -p 8")
    size = cluster.run(f"bench produce --topic bulk -n {math.ceil(1_500_000 * scale)}")["bytes"]
    for load in ["", "bench latency --rate 10000", "bench produce"]:
        cluster.run("topic create live -p 3")
        line = f"{load} --topic live --seconds {5 * scale}"
        if load:
            print(f"{load}, before: {shown(cluster.run(line))}")
        cluster.running[3].kill()
        cluster.running[3].wait()
        shutil.rmtree(cluster.directory / "3")
        if not load:
            print(f"the disk alone: {disk_rate(cluster.directory, size):.0f} MB/s")
        cluster.start(3)
        time.sleep(2)
        began = time.monotonic()
        done = cluster.begin("cluster replace 3 --wait=600")
        while not has_batch(cluster.logs(3)[1:]) and time.monotonic() < began + 60:
            time.sleep(0.01)
        copying = time.monotonic()
        print(f"copying starts after {copying - began:.2f} s")
        if load:
            print(f"{load}, meanwhile: {shown(cluster.run(line))}")
            if not cluster.run("cluster moves"):
                report_bad_timing("the copy ended before the load did", scale)
        else:
            while cluster.run("cluster info")["brokers"][2]["size"] < size:
                time.sleep(0.1)
            print(f"the copy alone: {size / (time.monotonic() - copying) / 1e6:.0f} MB/s")
        done()
        if load:
            print(f"{load}, after: {shown(cluster.run(line))}")
        cluster.run("topic delete live --yes")


def roll(cluster: Cluster, scale: float) -> None:
    cluster.run("topic create live -p 12")
    load = cluster.begin(f"bench latency --rate 2000 --topic live --seconds {25 * scale}")
    time.sleep(3 * scale)
    began = time.monotonic()
    for node, broker in list(cluster.running.items()):
        broker.terminate()
        broker.wait()
        cluster.start(node)
        cluster.wait_ready(node)
        cluster.run("cluster health --wait")
    took = time.monotonic() - began
    if took > 22 * scale:
        report_bad_timing(f"three restarts took {took:.1f} s, and the load ended before", scale)
    print(f"three restarts took {took:.1f} s: {shown(load())}")


def drain(cluster: Cluster, scale: float) -> None:
    for topic in range(10):
        cluster.run(f"topic create many-{topic} -p {math.ceil(1000 * scale)}")
    cluster.run("cluster health --wait")
    began = time.monotonic()
    count = cluster.run("cluster drain 6 --dry-run")["move_count"]
    print(f"{count} moves planned and shown in {time.monotonic() - began:.2f} s")
    metadata, sizes = cluster.logs(1)[0], []
    with ThreadPoolExecutor() as pool:
        drained = pool.submit(cluster.run, "cluster drain 6 --wait=900")
        while not drained.done():
            with suppress(FileNotFoundError):
                sizes.append(sum(path.stat().st_blocks * 512 for path in metadata.iterdir()))
            time.sleep(0.2)
    print(f"{drained.result()['replicas']} replicas left after {time.monotonic() - began:.0f} s")
    print(f"the metadata log had {sizes[0] / 2**20:.1f} MiB, and {max(sizes) / 2**20:.1f} at most")


@contextmanager
def cluster_of(
    count: int, synod: Path, parent: Path, options: str = "--shards 1"
) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(dir=parent) as directory, ExitStack() as stack:
        yield Cluster(stack, str(synod.resolve()), Path(directory).resolve(), count, options)


def main() -> None:
    parts = {"replace": (3, replace), "roll": (3, roll), "drain": (6, drain)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="+", choices=parts)
    parser.add_argument("--synod", type=Path, default="target/dist/synod")
    parser.add_argument("--dir", type=Path, default="target", help="where the data goes")
    parser.add_argument("--scale", type=float, default=1, help="multiply sizes and durations")
    arguments = parser.parse_args()
    if arguments.scale <= 0:
        parser.error("--scale must be positive")
    for count, measure in (parts[name] for name in arguments.parts):
        with cluster_of(count, arguments.synod, arguments.dir) as cluster:
            measure(cluster, arguments.scale)


if __name__ == "__main__":
    main()
