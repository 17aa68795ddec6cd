#!/usr/bin/env python3
"""Measure what validation costs a producer, and the memory and startup of a large registry.

The producer repeats one prepared request, so the broker is the limit. A ratio compares a case with
a topic without validation on a broker that has no registry, in the same rounds.
"""

import argparse
import http.client
import json
import random
import struct
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from statistics import median
from typing import Any

from growth import Cluster, cluster_of
from topics import PRODUCE, Connection, Response, array, crc32c, string

sys.path.append(str(Path(__file__).resolve().parent / "compare"))

import ratios

# As in Kafka's Java client.
BATCH_SIZE, IN_FLIGHT = 16384, 5

PARTITIONS = 12
VERSIONS_OF_SUBJECT = 10
IMPORT_COUNT = 2000
STARTUP_TIMEOUT_SECONDS = 60

VALIDATED = "-c confluent.value.schema.validation=true"
CASES = {
    "no validation": "",
    "ids": VALIDATED,
    "Avro payloads": f"{VALIDATED} -c schema.validation.level=payload",
}
REFERENCE = "no registry"


def record_type(name: str, **fields: Any) -> dict[str, Any]:
    listed = [{"name": field, "type": kind} for field, kind in fields.items()]
    return {"type": "record", "name": name, "fields": listed}


ITEM = record_type("Item", sku="string", title="string", count="int", price="double")
ORDER = record_type(
    "Order", id="long", customer="string", note=["null", "string"],
    items={"type": "array", "items": ITEM},
)  # fmt: skip


def zigzag(value: int) -> bytes:
    """A number in Avro, and in Kafka's records."""
    rest, encoded = value << 1 ^ value >> 63, bytearray()
    while rest >= 0x80:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*encoded, rest])


def sized(data: bytes) -> bytes:
    return zigzag(len(data)) + data


def order(schema_id: int, size: int) -> bytes:
    """An order of about that size, in Confluent's framing."""
    item = sized(b"SKU-0012345") + sized(b"Green tea, 250 g, loose") + zigzag(3) + bytes(8)
    head = struct.pack(">bI", 0, schema_id) + zigzag(10**12) + sized(b"c" * 36) + zigzag(0)
    count = max(1, round((size - len(head)) / len(item)))
    return head + zigzag(count) + item * count + zigzag(0)


def batch(value: bytes) -> tuple[bytes, int]:
    """A full batch of that value, and its number of records."""
    count = max(1, BATCH_SIZE // (len(value) + 10))
    records = [
        sized(bytes(2) + zigzag(index) + zigzag(-1) + sized(value) + zigzag(0))
        for index in range(count)
    ]
    now = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhi", 0, count - 1, now, now, -1, -1, -1) + array(records)
    body = struct.pack(">ibI", -1, 2, crc32c(checked)) + checked
    return struct.pack(">qi", 0, len(body)) + body, count


class Registry:
    """The REST API of a cluster's only broker."""

    def __init__(self, address: str) -> None:
        self.address = address

    def call(self, path: str, body: Any = None) -> Any:
        with closing(http.client.HTTPConnection(self.address, timeout=60)) as connection:
            method, text = ("GET", None) if body is None else ("POST", json.dumps(body))
            connection.request(method, path, text, {"Content-Type": "application/json"})
            response = connection.getresponse()
            content = response.read()
        if response.status != 200:
            raise ConnectionError(f"{path}: {response.status} {content.decode()}")
        return json.loads(content)

    def wait_for(self, path: str) -> None:
        deadline = time.monotonic() + STARTUP_TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            with suppress(ConnectionError):
                self.call(path)
                return
            time.sleep(0.01)
        self.call(path)


def restart(cluster: Cluster) -> None:
    cluster.running[1].kill()
    cluster.running[1].wait()
    cluster.start(1)
    cluster.wait_ready(1)


def with_registry(cluster: Cluster) -> Registry:
    registry = Registry(cluster.reserve())
    cluster.options += f" --registry-listen {registry.address}"
    restart(cluster)
    return registry


def produce(cluster: Cluster, settings: str, value: bytes, seconds: float) -> tuple[float, float]:
    """MB/s of acknowledged values, and the broker's CPU seconds for each GB of them."""
    cluster.run(f"topic create orders -p {PARTITIONS} {settings}")
    cluster.run("cluster health --wait")
    records, count = batch(value)
    batches = [struct.pack(">ii", index, len(records)) + records for index in range(PARTITIONS)]
    body = struct.pack(">hhi", -1, -1, 30_000) + array([string("orders") + array(batches)])
    request = struct.pack(">hhi", *PRODUCE, 0) + string("schemas") + body
    frame = struct.pack(">i", len(request)) + request
    # The id that clock_getcpuclockid(3) returns.
    clock = ~cluster.running[1].pid << 3 | 2
    with closing(Connection(cluster)) as connection:
        began, cpu_before = time.monotonic(), time.clock_gettime(clock)
        sent = done = 0
        while (is_sending := time.monotonic() < began + seconds) or done < sent:
            if is_sending and sent - done < IN_FLIGHT:
                connection.socket.sendall(frame)
                sent += 1
                continue
            size = int.from_bytes(connection.input.read(4), "big")
            if code := Response(connection.input.read(size)[4:]).partition_error():
                raise SystemExit(f"a batch failed with error code {code}")
            done += 1
        elapsed, cpu = time.monotonic() - began, time.clock_gettime(clock) - cpu_before
    cluster.run("topic delete orders --yes")
    total = done * PARTITIONS * count * len(value)
    return total / elapsed / 1e6, cpu / total * 1e9


def validation(arguments: argparse.Namespace) -> None:
    with ExitStack() as stack:
        plain, cluster = (
            stack.enter_context(cluster_of(1, binary, arguments.dir, ""))
            for binary in (arguments.reference or arguments.binary, arguments.binary)
        )
        schema = {"schema": json.dumps(ORDER)}
        schema_id = with_registry(cluster).call("/subjects/orders-value/versions", schema)["id"]
        cases = {REFERENCE: (plain, "")} | {name: (cluster, CASES[name]) for name in CASES}
        for size in (1024, 100):
            value = order(schema_id, size)
            runs: dict[str, list[tuple[float, float]]] = {name: [] for name in cases}
            # The first round only warms the brokers.
            for _ in range(1 + arguments.rounds):
                for name in random.sample(list(cases), len(cases)):
                    runs[name].append(produce(*cases[name], value, arguments.seconds))
            for name, results in runs.items():
                pairs = list(zip(results, runs[REFERENCE], strict=True))[1:]
                rate = ratios.summarize([ours[0] / other[0] for ours, other in pairs])
                cpu = ratios.summarize([ours[1] / other[1] for ours, other in pairs])
                print(
                    f"{len(value)} B, {name}: {median(ours[0] for ours, _ in pairs):.0f} MB/s, "
                    f"ratio {ratios.text(rate)}, ratio of CPU time {ratios.text(cpu)}",
                    flush=True,
                )


def versions(count: int) -> Iterator[dict[str, Any]]:
    """Subjects whose every version adds a field to the last one."""
    for index in range(count):
        subject, version = divmod(index, VERSIONS_OF_SUBJECT)
        fields = [
            {"name": f"field_{field}", "type": "long", "default": 0}
            for field in range(10 + version)
        ]
        schema = {"type": "record", "name": f"Event{subject}", "fields": fields}
        yield {
            "subject": f"events-{subject}-value",
            "version": version + 1,
            "id": index + 1,
            "schema": json.dumps(schema, separators=(",", ":")),
        }


def heap_bytes(cluster: Cluster) -> int:
    status = Path(f"/proc/{cluster.running[1].pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) * 1024


def size(arguments: argparse.Namespace) -> None:
    with cluster_of(1, arguments.binary, arguments.dir, "") as cluster:
        registry = with_registry(cluster)
        registry.wait_for("/subjects")
        empty = heap_bytes(cluster)
        listed = list(versions(arguments.versions))
        for start in range(0, len(listed), IMPORT_COUNT):
            result = registry.call("/synod/import", {"versions": listed[start:][:IMPORT_COUNT]})
            if result["conflicts"]:
                raise SystemExit(result["conflicts"][0])
        began = time.monotonic()
        restart(cluster)
        registry.wait_for(f"/subjects/{listed[-1]['subject']}/versions/{listed[-1]['version']}")
        seconds = time.monotonic() - began
        text, memory = sum(len(entry["schema"]) for entry in listed), heap_bytes(cluster) - empty
        print(
            f"{len(listed)} versions with {text / 1e6:.1f} MB of text: served {seconds:.2f} s "
            f"after kill -9, in {memory / 1e6:.1f} MB, ratio {memory / text:.2f}"
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--reference", type=Path, help="the build that runs without a registry")
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--seconds", type=float, default=2, help="of each run")
    parser.add_argument("--versions", type=int, default=100_000)
    parser.add_argument("--dir", type=Path, default="target", help="where the data goes")
    arguments = parser.parse_args()
    if min(arguments.rounds, arguments.seconds, arguments.versions) <= 0:
        parser.error("--rounds, --seconds and --versions must be positive")
    size(arguments)
    validation(arguments)


if __name__ == "__main__":
    main()
