#!/usr/bin/env python3
"""Measure the costs that grow with the number of topics, with empty topics of one partition.

Each count gets a new cluster, in which every broker has a replica of every topic. CPU time and
memory are those of the average broker.
"""

import argparse
import json
import os
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from io import BytesIO
from pathlib import Path
from statistics import mean

from growth import Cluster, cluster_of

# API keys and versions.
PRODUCE, LIST_OFFSETS = (0, 3), (2, 1)
CREATE_TOPICS, DELETE_TOPICS, CREATE_ACLS, ALTER_CONFIGS = (19, 2), (20, 1), (30, 1), (44, 0)

NOT_LEADER = 6

TIMEOUT_SECONDS = 600

# Topics or ACLs in one request while filling. Brokers that share their cores get fewer topics at a
# time, or they would miss each other's heartbeats.
FILL_SIZE, CLUSTER_FILL_SIZE = 5000, 250

# The other client's topic. It has partitions for all shards, so a stall of any shard delays it.
PROBE_TOPIC = "probe"
PROBE_PARTITIONS = max(8, 2 * (os.cpu_count() or 1))

# Work that a broker does this long after its last response still counts for a change.
TRAILING_SECONDS = 0.25

# After this time, leaders are idle again although one of their followers is down.
DOWN_SECONDS = 20

# In this time, a restarted broker gets its leaderships back.
RETURN_SECONDS = 15

# Ends the key of the longest bare sync during the same work as a wait.
BARE = "_bare"

ROWS = {
    "fill_seconds": "creating all topics, s",
    "idle_cpu_percent": "idle CPU, % of a core",
    "down_cpu_percent": "idle CPU with one broker down, % of a core",
    "resident_kib_per_partition": "resident memory per partition, KiB",
    "create_topic_cpu_ms": "CPU to create a topic, ms",
    "delete_topic_cpu_ms": "CPU to delete a topic, ms",
    "create_batch_cpu_ms": "CPU to create {batch} topics at once, ms",
    "delete_batch_cpu_ms": "CPU to delete {batch} topics at once, ms",
    "create_acl_cpu_ms": "CPU to create an ACL, ms",
    "change_default_cpu_ms": "CPU to change a default of all topics, ms",
    "idle_wait_ms": "longest produce without changes, ms",
    "create_topic_wait_ms": "longest produce while creating a topic, ms",
    "delete_topic_wait_ms": "longest produce while deleting a topic, ms",
    "create_batch_wait_ms": "longest produce while creating {batch}, ms",
    "delete_batch_wait_ms": "longest produce while deleting {batch}, ms",
    "create_acl_wait_ms": "longest produce while creating an ACL, ms",
    "change_default_wait_ms": "longest produce while changing a default, ms",
    "restart_wait_ms": "longest produce while another restarts, ms",
    "startup_seconds": "startup until partitions respond, s",
    "startup_cpu_seconds": "CPU of that startup, s",
    "after_startup_cpu_seconds": "CPU in the next {settle:g} s, s",
}

Change = Callable[[Sequence[str]], None]


def string(text: str) -> bytes:
    return struct.pack(">h", len(text.encode())) + text.encode()


def array(items: Sequence[bytes]) -> bytes:
    return struct.pack(">i", len(items)) + b"".join(items)


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def record_batch() -> bytes:
    """One record with a null key and a value of one byte, from a producer without an id."""
    # Zigzag varints: length 7, attributes, two deltas of 0, key length -1, value, no headers.
    record = b"\x0e\x00\x00\x00\x01\x02x\x00"
    now = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhi", 0, 0, now, now, -1, -1, -1) + array([record])
    body = struct.pack(">ibI", -1, 2, crc32c(checked)) + checked
    return struct.pack(">qi", 0, len(body)) + body


class Response(BytesIO):
    def integer(self, size: int) -> int:
        return int.from_bytes(self.read(size), "big", signed=True)

    def string(self) -> str:
        return self.read(max(0, self.integer(2))).decode()

    def check(self, action: str, *, has_names: bool, has_messages: bool) -> None:
        """Fails on the first error in the response to an admin request."""
        self.integer(4)  # throttle time
        for _ in range(self.integer(4)):
            name = f" {self.string()}" if has_names else ""
            code = self.integer(2)
            message = self.string() if has_messages else ""
            if code:
                raise RuntimeError(f"cannot {action}{name}: error code {code} {message}".rstrip())

    def partition_error(self, ignored: int = 0) -> int:
        """The first other error code in a Produce or ListOffsets response, or 0."""
        for _ in range(self.integer(4)):
            self.string()
            for _ in range(self.integer(4)):
                _partition, code, _, _ = struct.unpack(">ihqq", self.read(22))
                if code not in (0, ignored):
                    return int(code)
        return 0


class Connection:
    """A Kafka client of one broker, with one request in flight."""

    def __init__(self, cluster: Cluster, broker: int = 1) -> None:
        host, port = cluster.kafka[broker].rsplit(":", 1)
        self.brokers = list(cluster.kafka)
        self.socket = socket.create_connection((host, int(port)), TIMEOUT_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.batch = record_batch()

    def close(self) -> None:
        self.input.close()
        self.socket.close()

    def call(self, api: tuple[int, int], body: bytes) -> Response:
        request = struct.pack(">hhi", *api, 0) + string("topics") + body
        self.socket.sendall(struct.pack(">i", len(request)) + request)
        size = int.from_bytes(self.input.read(4), "big")
        response = self.input.read(size)
        if not response or len(response) < size:
            raise RuntimeError(f"the broker closed the connection on a request of API {api[0]}")
        return Response(response[4:])

    def create_topics(self, names: Sequence[str]) -> None:
        self.create(names, struct.pack(">ih", 1, len(self.brokers)) + array([]))

    def create_probe_topic(self) -> None:
        """Broker 1 leads all its partitions."""
        replicas = array([struct.pack(">i", broker) for broker in self.brokers])
        assigned = [struct.pack(">i", index) + replicas for index in range(PROBE_PARTITIONS)]
        self.create([PROBE_TOPIC], struct.pack(">ih", -1, -1) + array(assigned))

    def create(self, names: Sequence[str], layout: bytes) -> None:
        topics = array([string(name) + layout + array([]) for name in names])
        response = self.call(CREATE_TOPICS, topics + struct.pack(">i?", TIMEOUT_SECONDS * 1000, 0))
        response.check("create topic", has_names=True, has_messages=True)

    def delete_topics(self, names: Sequence[str]) -> None:
        topics = array([string(name) for name in names])
        response = self.call(DELETE_TOPICS, topics + struct.pack(">i", TIMEOUT_SECONDS * 1000))
        response.check("delete topic", has_names=True, has_messages=False)

    def create_acls(self, names: Sequence[str]) -> None:
        """For each name, allows the user of that name to read the topic of that name."""
        topic, literal, read, allow = b"\x02", b"\x03", b"\x03", b"\x03"
        acls = [
            topic + string(name) + literal + string(f"User:{name}") + string("*") + read + allow
            for name in names
        ]
        response = self.call(CREATE_ACLS, array(acls))
        response.check("create an ACL", has_names=False, has_messages=True)

    def change_default(self, _names: Sequence[str]) -> None:
        """Gives all topics another retention time."""
        all_brokers, set_value = b"\x04" + string(""), b"\x00"
        setting = string("log.retention.ms") + set_value + string(str(time.time_ns() // 10**6))
        response = self.call(ALTER_CONFIGS, array([all_brokers + array([setting])]) + b"\x00")
        response.check("change a default", has_names=False, has_messages=True)

    def produce(self) -> int:
        """Writes to all partitions of the probe topic with acks=all. Returns an error code."""
        size = len(self.batch)
        batches = [
            struct.pack(">ii", index, size) + self.batch for index in range(PROBE_PARTITIONS)
        ]
        head = struct.pack(">hhi", -1, -1, TIMEOUT_SECONDS * 1000)
        topics = array([string(PROBE_TOPIC) + array(batches)])
        return self.call(PRODUCE, head + topics).partition_error()

    def wait_until_served(self, names: Sequence[str]) -> None:
        """Waits until a produce succeeds and a sample of these topics reports its offsets."""
        sample = names[:: -max(1, len(names) // 16)]
        latest = array([struct.pack(">iq", 0, -1)])
        request = struct.pack(">i", -1) + array([string(name) + latest for name in sample])
        deadline = time.monotonic() + TIMEOUT_SECONDS
        ignored = NOT_LEADER if len(self.brokers) > 1 else 0
        while code := self.call(LIST_OFFSETS, request).partition_error(ignored) or self.produce():
            if time.monotonic() > deadline:
                raise RuntimeError(f"partitions fail with error {code} after {TIMEOUT_SECONDS} s")
            time.sleep(0.01)


def numbered(prefix: str, count: int) -> list[str]:
    return [f"{prefix}-{index}" for index in range(count)]


def apply(change: Change, names: Sequence[str], size: int) -> None:
    """Sends the names in requests of this size."""
    for start in range(0, len(names), size):
        change(names[start : start + size])


class Benchmark:
    """The measurements on one cluster."""

    def __init__(self, cluster: Cluster, count: int, arguments: argparse.Namespace) -> None:
        self.cluster, self.arguments = cluster, arguments
        self.topics = numbered("topic", count)
        self.figures: dict[str, float] = {"topics": count}
        self.admin = self.connect()

    def connect(self) -> Connection:
        return self.cluster.stack.enter_context(closing(Connection(self.cluster)))

    def progress(self, text: str) -> None:
        print(f"{len(self.topics)} topics: {text}", file=sys.stderr, flush=True)

    def cpu_seconds(self) -> float:
        # The id that clock_getcpuclockid(3) returns. /proc/PID/stat counts in steps of 10 ms.
        return mean(time.clock_gettime(~it.pid << 3 | 2) for it in self.cluster.running.values())

    def resident_kib(self) -> float:
        sizes = [Path(f"/proc/{it.pid}/statm").read_text() for it in self.cluster.running.values()]
        return mean(int(it.split()[1]) for it in sizes) * os.sysconf("SC_PAGE_SIZE") / 1024

    def idle_cores(self) -> float:
        time.sleep(self.arguments.settle)
        began, before = time.monotonic(), self.cpu_seconds()
        time.sleep(self.arguments.seconds)
        return (self.cpu_seconds() - before) / (time.monotonic() - began)

    def cpu_ms(self, work: Callable[[], None], idle_cores: float) -> float:
        """The broker's CPU time for the work, less what it would have used when idle."""
        began, before = time.monotonic(), self.cpu_seconds()
        work()
        time.sleep(TRAILING_SECONDS)
        used = self.cpu_seconds() - before
        return max(0, used - idle_cores * (time.monotonic() - began)) * 1000

    def waits(self, key: str, work: Callable[[], None], *, retries: bool = False) -> None:
        """Measures the longest produce of another client during the work, with its `retries`, and
        the longest sync of a file that the broker has nothing to do with."""
        done = threading.Event()

        def longest_ms(action: Callable[[], None]) -> float:
            longest = 0.0
            while not done.wait(0.001):
                began = time.monotonic()
                action()
                longest = max(longest, time.monotonic() - began)
            return longest * 1000

        def produce() -> None:
            deadline = time.monotonic() + TIMEOUT_SECONDS
            while code := client.produce():
                if not retries or time.monotonic() > deadline:
                    raise RuntimeError(f"the other client's produce failed with error {code}")
                time.sleep(0.01)

        def sync() -> None:
            os.pwrite(file.fileno(), bytes(4096), 0)
            os.fdatasync(file)

        with (
            closing(Connection(self.cluster)) as client,
            tempfile.TemporaryFile(dir=self.cluster.directory) as file,
            ThreadPoolExecutor(2) as pool,
        ):
            client.wait_until_served([PROBE_TOPIC])
            sync()
            results = pool.map(longest_ms, [produce, sync])
            try:
                work()
                time.sleep(TRAILING_SECONDS)
            finally:
                done.set()
            self.figures[f"{key}_wait_ms"], self.figures[f"{key}_wait_ms{BARE}"] = results

    def changes(self, changes: dict[str, Change], count: int, size: int, idle_cores: float) -> None:
        """Measures `count` requests of each change, with `size` names each. The other client runs
        in a second pass, because its requests cost CPU time too."""
        prefix = next(iter(changes))
        for key, change in changes.items():
            work = partial(apply, change, numbered(f"{prefix}-cpu", count * size), size)
            self.figures[f"{key}_cpu_ms"] = self.cpu_ms(work, idle_cores) / count
        for key, change in changes.items():
            work = partial(apply, change, numbered(f"{prefix}-wait", count * size), size)
            self.waits(key, work)

    def fill(self) -> float:
        """Creates the topics. Returns the cores that the idle broker then uses."""
        self.progress("creating the topics")
        self.admin.create_probe_topic()
        self.admin.wait_until_served([PROBE_TOPIC])
        began, empty = time.monotonic(), self.resident_kib()
        is_cluster = self.arguments.brokers > 1
        apply(self.admin.create_topics, self.topics, CLUSTER_FILL_SIZE if is_cluster else FILL_SIZE)
        self.admin.wait_until_served(self.topics)
        if is_cluster:
            self.cluster.run(f"cluster health --wait={TIMEOUT_SECONDS}")
        self.figures["fill_seconds"] = time.monotonic() - began
        self.progress("measuring the idle broker")
        idle = self.idle_cores()
        self.figures["idle_cpu_percent"] = idle * 100
        grown = self.resident_kib() - empty
        self.figures["resident_kib_per_partition"] = grown / len(self.topics)
        return idle

    def restart(self) -> None:
        self.progress("restarting")
        self.cluster.running[1].terminate()
        self.cluster.running[1].wait(TIMEOUT_SECONDS)
        began = time.monotonic()
        self.cluster.start(1)
        self.cluster.wait_ready(1)
        self.admin = self.connect()
        self.admin.wait_until_served(self.topics)
        self.figures["startup_seconds"] = time.monotonic() - began
        self.figures["startup_cpu_seconds"] = cpu = self.cpu_seconds()
        time.sleep(self.arguments.settle)
        self.figures["after_startup_cpu_seconds"] = self.cpu_seconds() - cpu

    def restart_last_broker(self) -> None:
        self.progress("restarting a broker")
        last = self.arguments.brokers
        self.cluster.running[last].terminate()
        self.cluster.running[last].wait(TIMEOUT_SECONDS)
        self.cluster.start(last)
        self.cluster.wait_ready(last)
        time.sleep(self.arguments.after_restart)

    def kill_broker(self) -> None:
        self.progress("killing a broker")
        self.cluster.running.pop(self.arguments.brokers).kill()
        time.sleep(self.arguments.after_kill)
        self.figures["down_cpu_percent"] = self.idle_cores() * 100

    def run(self) -> dict[str, float]:
        count, idle = self.arguments.changes, self.fill()
        self.progress("creating and deleting topics")
        self.waits("idle", lambda: time.sleep(1))
        self.changes({"change_default": self.admin.change_default}, count, 1, idle)
        create, delete = self.admin.create_topics, self.admin.delete_topics
        self.changes({"create_topic": create, "delete_topic": delete}, count, 1, idle)
        self.changes(
            {"create_batch": create, "delete_batch": delete}, 1, self.arguments.batch, idle
        )
        if self.arguments.brokers == 1:
            self.restart()
        self.progress("creating ACLs")
        apply(self.admin.create_acls, numbered("acl", len(self.topics)), FILL_SIZE)
        self.changes({"create_acl": self.admin.create_acls}, count, 1, self.idle_cores())
        if self.arguments.brokers >= 3:
            self.waits("restart", self.restart_last_broker, retries=True)
            self.kill_broker()
        return self.figures


def measure(count: int, arguments: argparse.Namespace) -> dict[str, float]:
    limit = count + PROBE_PARTITIONS + max(arguments.batch, arguments.changes)
    settings = [
        f"limits.partitions={limit + 1000}",
        "acl.enabled=true",
        "allow.everyone.if.no.acl.found=true",
        *arguments.set,
    ]
    options = " ".join(f"--set {setting}" for setting in settings)
    with cluster_of(arguments.brokers, arguments.binary, arguments.dir, options) as cluster:
        try:
            return Benchmark(cluster, count, arguments).run()
        except (OSError, RuntimeError, subprocess.TimeoutExpired) as error:
            log = (cluster.directory / "1.log").read_text(errors="replace").strip()[-600:]
            message = f"error with {count} topics: {error}\nthe broker's log ends in:\n{log}"
            raise SystemExit(message) from None


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive whole number")
    return int(text)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("binary", type=Path, metavar="BINARY", help="measure this build of Synod")
    add(
        "--counts",
        type=lambda text: [positive(count) for count in text.split(",")],
        default=[1000, 100_000],
        metavar="N,...",
        help="measure with these numbers of topics and ACLs (1000,100000)",
    )
    add("--brokers", type=positive, default=1, help="run so many brokers (1)")
    add("--changes", type=positive, default=100, help="average over this many changes (100)")
    add("--batch", type=positive, default=1000, help="change this many topics at once (1000)")
    add("--seconds", type=float, default=5, help="measure idle CPU time for this long (5)")
    add("--settle", type=float, default=3, help="wait this many seconds before that (3)")
    add(
        "--after-restart",
        type=float,
        default=RETURN_SECONDS,
        help="measure stalls for this many seconds after a broker's restart (%(default)s)",
    )
    add(
        "--after-kill",
        type=float,
        default=DOWN_SECONDS,
        help="wait this many seconds after killing a broker (%(default)s)",
    )
    add("--set", action="append", default=[], metavar="KEY=VALUE", help="pass a broker setting")
    add("--dir", type=Path, default="target", help="put the data here (target)")
    add("--json", action="store_true", help="print JSON")
    arguments = parser.parse_args()
    if not arguments.binary.is_file() or not os.access(arguments.binary, os.X_OK):
        parser.error(f"{arguments.binary} is not an executable file")
    if not arguments.dir.is_dir():
        parser.error(f"--dir: {arguments.dir} is not a directory")
    if arguments.seconds <= 0 or arguments.settle < 0:
        parser.error("--seconds must be positive, and --settle must not be negative")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # The broker reads these variables as settings, and rejects those that it does not know.
    for name in [name for name in os.environ if name.startswith("SYNOD_")]:
        del os.environ[name]
    try:
        results = [measure(count, arguments) for count in arguments.counts]
    except KeyboardInterrupt:
        raise SystemExit("interrupted; the broker is stopped") from None
    if arguments.json:
        settings = {key: vars(arguments)[key] for key in ("changes", "batch", "seconds", "settle")}
        print(json.dumps(settings | {"results": results}, indent=2))
        return
    print(f"{'topics':48}" + "".join(f"{count:12}" for count in arguments.counts))
    for row in ROWS.items():
        for key, label in [row, (row[0] + BARE, "  longest bare sync meanwhile, ms")]:
            if key in results[0]:
                cells = "".join(f"{result[key]:12.2f}" for result in results)
                print(f"{label.format_map(vars(arguments)):48}{cells}")


if __name__ == "__main__":
    main()
