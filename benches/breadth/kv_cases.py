"""The KV store, over gRPC: just enough of HTTP/2 and Protobuf for one call at a time."""

import itertools
import random
import struct
from collections.abc import Iterable, Iterator
from functools import cache, partial

import closed_loop
from closed_loop import Client, Endpoint
from targets import ETCD, Case, Load, Target

DATA, HEADERS, RESET, SETTINGS, GO_AWAY, WINDOW_UPDATE = 0, 1, 3, 4, 7, 8
END_STREAM, END_HEADERS = 1, 4
MAX_FRAME_SIZE = 1 << 14

STORED_COUNT, VALUE_SIZE = 100_000, 2000


def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload


def window(size: int) -> bytes:
    return frame(WINDOW_UPDATE, 0, 0, size.to_bytes(4))


# Large windows, and no table for header compression. It acknowledges the server's settings unseen.
PREFACE = (
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
    + frame(SETTINGS, 0, 0, struct.pack(">HIHIHI", 1, 0, 4, 1 << 30, 5, 1 << 20))
    + window(1 << 30)
)


def frames(received: memoryview) -> Iterator[tuple[int, int, int]]:
    """The kind, the flags and the end of each frame whose header has arrived."""
    at = 0
    while at + 9 <= len(received):
        kind, flags = received[at + 3], received[at + 4]
        at += 9 + int.from_bytes(received[at : at + 3])
        yield kind, flags, at


def response_size(received: memoryview) -> int | None:
    """Up to the trailers, with any frames that have come behind them."""
    has_ended, end = False, 0
    for kind, flags, end in frames(received):
        if kind == GO_AWAY:
            raise ConnectionError(f"the server ends the connection: {bytes(received[:end])!r}")
        has_ended |= kind == HEADERS and bool(flags & END_STREAM)
    return end if has_ended and end >= len(received) else None


def field(number: int, value: bytes) -> bytes:
    size, prefix = len(value), bytearray([number << 3 | 2])
    while size > 0x7F:
        prefix.append(size & 0x7F | 0x80)
        size >>= 7
    return bytes(prefix) + bytes([size]) + value


@cache
def header_block(method: str) -> bytes:
    headers = {":method": "POST", ":scheme": "http", ":path": f"/etcdserverpb.KV/{method}"}
    headers |= {":authority": "localhost", "content-type": "application/grpc", "te": "trailers"}
    texts = (f"\0{chr(len(name))}{name}{chr(len(it))}{it}" for name, it in headers.items())
    return "".join(texts).encode()


def calls(method: str, messages: Iterable[bytes], item_count: int, least_size: int = 0) -> Client:
    """Only a call that succeeds has a message, which begins with the response's header."""
    before = PREFACE
    for stream, message in zip(itertools.count(1, 2), messages, strict=False):
        data = b"\0" + len(message).to_bytes(4) + message
        if len(data) > MAX_FRAME_SIZE:
            raise ValueError("a request must fit into one frame")
        request = frame(HEADERS, END_HEADERS, stream, header_block(method))
        response = yield before + request + frame(DATA, END_STREAM, stream, data)
        kinds = [kind for kind, _, _ in frames(response)]
        if DATA not in kinds or len(response) < least_size:
            raise RuntimeError(f"{method} failed: {bytes(response[:300])!r}")
        before = window(len(response)) + frame(SETTINGS, 1, 0, b"") * (stream == 1)
        yield item_count


def endpoint(target: Target) -> Endpoint:
    return Endpoint(target.ports["kv"], response_size)


def put(client_count: int, value_size: int, target: Target) -> Load:
    def client(number: int) -> Client:
        keys = (f"put/{number}/{index}".encode() for index in itertools.cycle(range(1000)))
        return calls("Put", (field(1, key) + field(2, bytes(value_size)) for key in keys), 1)

    return partial(closed_loop.run, endpoint(target), [client(it) for it in range(client_count)])


def key_of(is_shuffled: bool, index: int) -> bytes:
    return f"{is_shuffled:d}/{index:06}".encode()


@cache
def store(target: Target, is_shuffled: bool) -> None:
    """16 clients write transactions of five keys."""
    indexes = list(range(STORED_COUNT))
    if is_shuffled:
        random.Random(0).shuffle(indexes)
    value = field(2, random.Random(0).randbytes(VALUE_SIZE))
    transactions = (
        b"".join(field(2, field(2, field(1, key_of(is_shuffled, it)) + value)) for it in part)
        for part in itertools.batched(indexes, 5, strict=True)
    )
    clients = [calls("Txn", transactions, 1) for _ in range(16)]
    closed_loop.run(endpoint(target), clients, closed_loop.TIMEOUT_SECONDS)


def read(is_shuffled: bool, client_count: int, key_count: int, target: Target) -> Load:
    store(target, is_shuffled)

    def ranges() -> Iterator[bytes]:
        while True:
            first = random.randrange(STORED_COUNT - key_count)
            start, end = (key_of(is_shuffled, it) for it in [first, first + key_count])
            yield field(1, start) + (field(2, end) if key_count > 1 else b"")

    size = key_count * VALUE_SIZE
    clients = [calls("Range", ranges(), key_count, size) for _ in range(client_count)]
    return partial(closed_loop.run, endpoint(target), clients)


CASES = [
    Case("keys, one waiting client, puts of {} B", 256, lambda it, n: put(1, n, it), ETCD, True),
    Case("keys, {} clients that put", 6, lambda it, n: put(n, 256, it), ETCD, True),
    Case("keys, {} clients that get", 6, lambda it, n: read(True, n, 1, it), ETCD),
    Case("keys, ranges of {}, written in order", 50, lambda it, n: read(False, 4, n, it), ETCD),
    Case("keys, ranges of {}, written at random", 50, lambda it, n: read(True, 4, n, it), ETCD),
]
