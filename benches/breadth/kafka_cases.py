"""Kafka's protocol. The first node leads every partition, group and transaction."""

import itertools
import os
import struct
import time
from collections.abc import Callable, Iterator
from functools import cache, partial

import closed_loop
from closed_loop import Client, Endpoint
from command_cases import kcat, lines
from targets import KAFKA, Case, Load, Prepare, Target
from topics import Response, array, record_batch, string

PRODUCE, FETCH, LIST_OFFSETS, METADATA = (0, 7), (1, 4), (2, 1), (3, 1)
OFFSET_COMMIT, OFFSET_FETCH, FIND_COORDINATOR = (8, 2), (9, 1), (10, 1)
CREATE_TOPICS, DELETE_TOPICS = (19, 2), (20, 1)
INIT_PRODUCER, ADD_OFFSETS, END_TXN, TXN_OFFSET_COMMIT = (22, 0), (25, 0), (26, 0), (28, 0)

WIDE, WIDE_COUNT = "wide", 1600
TIMEOUT_MS = closed_loop.TIMEOUT_SECONDS * 1000

# A response's size and correlation id.
HEAD = 8

NUMBERS = itertools.count()

type Check = Callable[[bytes | memoryview], object]


def endpoint(target: Target) -> Endpoint:
    return Endpoint(target.ports["kafka"], response_size)


def response_size(received: memoryview) -> int | None:
    return 4 + int.from_bytes(received[:4]) if len(received) >= 4 else None


def request(api: tuple[int, int], body: bytes) -> bytes:
    message = struct.pack(">hhi", *api, 0) + string("breadth") + body
    return struct.pack(">i", len(message)) + message


def until(target: Target, message: bytes, succeeded: Check) -> bytes:
    deadline = time.monotonic() + closed_loop.TIMEOUT_SECONDS
    while not succeeded(response := closed_loop.call(endpoint(target), message)):
        if time.monotonic() > deadline:
            raise RuntimeError(f"request {message[4:8].hex()} fails: {response[:60].hex()}")
        time.sleep(0.05)
    return response[HEAD:]


def of_partitions(topic: str, indexes: range, rest: bytes) -> bytes:
    """The array of topics that most requests and responses end with."""
    return array([string(topic) + array([struct.pack(">i", index) + rest for index in indexes])])


def has_no_error(response: bytes | memoryview) -> bool:
    return response[HEAD + 4 : HEAD + 6] == b"\0\0"


def all_accepted(topic: str, count: int, size: int, error_at: int = 4, start: int = 0) -> Check:
    """Each partition's entry has `size` bytes. The topics follow `start` other bytes."""
    first = HEAD + start + len(of_partitions(topic, range(0), b"")) + error_at + 1
    return lambda response: bytes(response[first::size][:count]) == bytes(count)


def produce_request(topic: str, count: int, batch: bytes) -> tuple[bytes, Check]:
    records = of_partitions(topic, range(count), struct.pack(">i", len(batch)) + batch)
    body = struct.pack(">hhi", -1, -1, TIMEOUT_MS) + records
    return request(PRODUCE, body), all_accepted(topic, count, 30)


def search_request(topic: str, count: int) -> tuple[bytes, Check]:
    body = struct.pack(">i", -1) + of_partitions(topic, range(count), struct.pack(">q", 1))
    return request(LIST_OFFSETS, body), all_accepted(topic, count, 22)


def new_topic(target: Target, count: int, name: str = "") -> str:
    name = name or f"topic-{next(NUMBERS)}"
    replicas = array([struct.pack(">i", node + 1) for node in range(target.node_count)])
    assignments = array([struct.pack(">i", index) + replicas for index in range(count)])
    topic = string(name) + struct.pack(">ih", -1, -1) + assignments + array([])
    message = request(CREATE_TOPICS, array([topic]) + struct.pack(">i?", TIMEOUT_MS, False))
    response = Response(until(target, message, bool))
    response.check("create topic", has_names=True, has_messages=True)
    until(target, *search_request(name, count))
    return name


def delete_topic(target: Target, name: str) -> None:
    message = request(DELETE_TOPICS, array([string(name)]) + struct.pack(">i", TIMEOUT_MS))
    Response(until(target, message, bool)).check("delete", has_names=True, has_messages=False)


# The topic of each target's last run. It is deleted before the next, so that the disk has space.
SCRATCH: dict[Target, str] = {}


def scratch_topic(target: Target, count: int) -> str:
    if target in SCRATCH:
        delete_topic(target, SCRATCH[target])
    SCRATCH[target] = new_topic(target, count)
    return SCRATCH[target]


@cache
def wide_topic(target: Target) -> str:
    new_topic(target, WIDE_COUNT, WIDE)
    for _ in range(10):
        until(target, *produce_request(WIDE, WIDE_COUNT, record_batch()))
    return WIDE


@cache
def coordinated(target: Target, prefix: str, kind: bytes = b"\0") -> str:
    """The name of a group or a transaction whose coordinator is the first node."""

    def is_local(name: str) -> bool:
        message = request(FIND_COORDINATOR, string(name) + kind)
        return int.from_bytes(until(target, message, has_no_error)[-4:]) == target.ports["kafka"]

    return next(filter(is_local, (f"{prefix}-{number}" for number in itertools.count())))


def repeating(target: Target, count: int, item_count: int, message: bytes, check: Check) -> Load:
    until(target, message, check)
    clients = [closed_loop.repeat(message, item_count, check) for _ in range(count)]
    return partial(closed_loop.run, endpoint(target), clients)


def fetch_request(topic: str, offsets: dict[int, int]) -> bytes:
    """With the limits of the Java consumer."""
    wanted = [struct.pack(">iqi", index, offset, 1 << 20) for index, offset in offsets.items()]
    limits = struct.pack(">iiiib", -1, 0, 1, 50 << 20, 0)
    return request(FETCH, limits + array([string(topic) + array(wanted)]))


def fetched(response: bytes | memoryview, topic: str) -> Iterator[tuple[int, int, memoryview]]:
    """Each partition's index, high watermark and batches."""
    rest = memoryview(response)[HEAD + 4 + len(of_partitions(topic, range(0), b"")) :]
    while rest:
        index, error, end, _, aborted, size = struct.unpack(">ihqqii", rest[:30])
        if error or aborted > 0:
            raise RuntimeError(f"cannot fetch {topic}-{index}: error code {error}")
        yield index, end, rest[30 : 30 + size]
        rest = rest[30 + size :]


@cache
def batch_of(target: Target, codec: str, count: int) -> bytes:
    """One batch of that many records of 100 bytes, as librdkafka compresses it."""
    topic = new_topic(target, 1)
    limits = ["-X", f"batch.num.messages={count}", "-X", "batch.size=9999999"]
    limits += ["-X", "linger.ms=900", "-X", "message.max.bytes=9999999"]
    kcat(target, "-P", "-t", topic, "-p", "0", "-z", codec, *limits, input=lines(count, 100))
    response = closed_loop.call(endpoint(target), fetch_request(topic, {0: 0}))
    batch = bytes(next(fetched(response, topic))[2])
    if int.from_bytes(batch[57:61]) != count:
        raise RuntimeError(f"kcat has not written {count} records as one batch")
    return batch


def produce_waiting(target: Target, size: int) -> Load:
    return produce_batches("none", 1, target, size)


def produce_single(target: Target, size: int) -> Load:
    message, check = produce_request(scratch_topic(target, 1), 1, batch_of(target, "none", 1))
    return repeating(target, size, 1, message, check)


def produce_batches(codec: str, client_count: int, target: Target, size: int) -> Load:
    message, check = produce_request(scratch_topic(target, 1), 1, batch_of(target, codec, size))
    return repeating(target, client_count, size, message, check)


def reader(topic: str, count: int, batch: bytes, passes: Iterator[object]) -> Client:
    """Reads a topic of copies of one batch from its beginning."""
    per_batch = int.from_bytes(batch[57:61])
    for _ in passes:
        offsets = dict.fromkeys(range(count), 0)
        while offsets:
            response = yield fetch_request(topic, offsets)
            total = 0
            for index, end, batches in fetched(response, topic):
                read = len(batches) // len(batch) * per_batch
                total += read
                # Those that were served go last, as in the Java consumer.
                offset = offsets.pop(index) + read if read else offsets[index]
                if offset < end:
                    offsets[index] = offset
            yield total


def fill(target: Target, topic: str, count: int, batch: bytes, batch_count: int) -> None:
    message, check = produce_request(topic, count, batch)
    client_count = max(1, min(64, (4 << 20) // len(message), batch_count))
    times = batch_count // client_count
    clients = [closed_loop.repeat(message, 1, check, times) for _ in range(client_count)]
    closed_loop.run(endpoint(target), clients, closed_loop.TIMEOUT_SECONDS)


@cache
def small_batches(target: Target, size: int) -> str:
    topic = new_topic(target, 1)
    fill(target, topic, 1, batch_of(target, "none", size), 64_000)
    return topic


def read_small_batches(target: Target, size: int) -> Load:
    batch = batch_of(target, "none", size)
    client = reader(small_batches(target, size), 1, batch, itertools.count())
    return partial(closed_loop.run, endpoint(target), [client])


def read_from_device(target: Target, size: int) -> Load:
    """Reads about 500 MB once."""
    topic, batch = scratch_topic(target, size), batch_of(target, "none", 1000)
    fill(target, topic, size, batch, 500_000_000 // (size * len(batch)))
    for path in target.directory.rglob("*.log"):
        try:
            with path.open("rb") as file:
                if os.fstat(file.fileno()).st_blocks > 1000:
                    os.fdatasync(file)
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        except FileNotFoundError:
            continue
    client = reader(topic, size, batch, iter([0]))
    return lambda _: closed_loop.run(endpoint(target), [client], closed_loop.TIMEOUT_SECONDS)


def offsets_of(target: Target, indexes: range) -> bytes:
    return of_partitions(wide_topic(target), indexes, struct.pack(">q", 1) + string(""))


def commit_request(target: Target, number: int, count: int) -> tuple[bytes, Check]:
    body = string(coordinated(target, f"group-{number}")) + struct.pack(">i", -1) + string("")
    body += struct.pack(">q", -1) + offsets_of(target, range(count))
    return request(OFFSET_COMMIT, body), all_accepted(WIDE, count, 6)


def commit(client_count: int, target: Target, size: int) -> Load:
    commits = [commit_request(target, number, size) for number in range(client_count)]
    for message, check in commits:
        until(target, message, check)
    clients = [closed_loop.repeat(message, size, check) for message, check in commits]
    return partial(closed_loop.run, endpoint(target), clients)


def fetch_offsets(target: Target, size: int) -> Load:
    until(target, *commit_request(target, 0, size))
    body = string(coordinated(target, "group-0")) + of_partitions(WIDE, range(size), b"")
    check = all_accepted(WIDE, size, 16, error_at=14)
    return repeating(target, 8, size, request(OFFSET_FETCH, body), check)


def transact(target: Target, size: int) -> Load:
    """As Kafka Streams does: each member of one group commits the offsets of its own partitions."""
    group = string(coordinated(target, "streams"))

    def requests(number: int) -> list[tuple[bytes, Check]]:
        name = string(coordinated(target, f"member-{number}", b"\1"))
        init = request(INIT_PRODUCER, name + struct.pack(">i", 60_000))
        producer = until(target, init, has_no_error)[6:]
        own = offsets_of(target, range(size * number, size * number + size))
        committed = all_accepted(WIDE, size, 6, start=4)
        return [
            (request(ADD_OFFSETS, name + producer + group), has_no_error),
            (request(TXN_OFFSET_COMMIT, name + group + producer + own), committed),
            (request(END_TXN, name + producer + b"\1"), has_no_error),
        ]

    def member(steps: list[tuple[bytes, Check]]) -> Client:
        while True:
            for message, check in steps:
                # Kafka rejects a new transaction until it has written the markers of the last.
                deadline = time.monotonic() + closed_loop.TIMEOUT_SECONDS
                while not check(response := (yield message)):
                    if time.monotonic() > deadline:
                        raise RuntimeError(f"a transaction fails: {response[:60].hex()}")
            yield size

    clients = [member(requests(number)) for number in range(16)]
    return partial(closed_loop.run, endpoint(target), clients)


def search(target: Target, size: int) -> Load:
    return repeating(target, 1, size, *search_request(wide_topic(target), size))


@cache
def described_topic(target: Target, size: int) -> str:
    return new_topic(target, size)


def describe(target: Target, size: int) -> Load:
    message = request(METADATA, array([string(described_topic(target, size))]))
    return repeating(target, 1, size, message, lambda response: len(response) > 26 * size)


def case(name: str, size: int, prepare: Prepare, *, on_clusters: bool = False) -> Case:
    return Case(name, size, prepare, KAFKA, on_clusters)


CASES = [
    case("records, one waiting producer, batches of {}", 1, produce_waiting, on_clusters=True),
    case("records, {} producers, batches of one", 16, produce_single, on_clusters=True),
    case("records, lz4 batches of {}", 1000, partial(produce_batches, "lz4", 4), on_clusters=True),
    case("records, zstd batches of {}", 1000, partial(produce_batches, "zstd", 4)),
    case("records, gzip batches of {}", 1000, partial(produce_batches, "gzip", 4)),
    case("records, a backlog of batches of {}", 1, read_small_batches),
    case("records, a backlog from the device, {} partitions", 12, read_from_device),
    case("offsets, one waiting client, commits of {}", 1, partial(commit, 1), on_clusters=True),
    case("offsets, 8 groups, commits of {}", 50, partial(commit, 8), on_clusters=True),
    case("offsets, 8 clients, fetches of {}", 50, fetch_offsets, on_clusters=True),
    case("offsets, 16 members, transactions of {}", 10, transact, on_clusters=True),
    case("offsets by time, {} partitions", 100, search),
    case("partitions, metadata of a topic with {}", 12, describe),
]
