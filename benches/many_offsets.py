#!/usr/bin/env python3
"""Measure requests that name many partitions, on one broker of each build and on one Kafka node.

Each client repeats a prepared request and waits for its response, so that the broker is the limit.
The systems take turns. A figure is the median of the rounds after one that warms them up.
"""

import argparse
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from statistics import median

sys.path.append(str(Path(__file__).resolve().parent / "compare"))

from first_record import JVM_OPTIONS, free_ports, kafka
from topics import Response, array, record_batch, string

PRODUCE, LIST_OFFSETS, OFFSET_COMMIT, FIND_COORDINATOR = (0, 3), (2, 1), (8, 2), (10, 1)
CREATE_TOPICS, INIT_PRODUCER, ADD_OFFSETS, END_TXN = (19, 2), (22, 0), (25, 0), (26, 0)
TXN_OFFSET_COMMIT = (28, 0)

PARTITION_COUNT = 1600
TIMEOUT_SECONDS = 120


class Client:
    def __init__(self, address: str) -> None:
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), TIMEOUT_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")

    def close(self) -> None:
        self.input.close()
        self.socket.close()

    def call(self, api: tuple[int, int], body: bytes, succeeded: Callable[[bytes], bool]) -> bytes:
        """Repeats a request until it succeeds."""
        request = struct.pack(">hhi", *api, 0) + string("many") + body
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            self.socket.sendall(struct.pack(">i", len(request)) + request)
            response = self.input.read(int.from_bytes(self.input.read(4)))[4:]
            if succeeded(response):
                return response
            time.sleep(0.001)
        raise RuntimeError(f"a request of API {api[0]} fails: {response[:40].hex()}")


def of_partitions(indexes: range, rest: bytes) -> bytes:
    """The array of topics that most requests and responses end with."""
    return array([string("t") + array([struct.pack(">i", index) + rest for index in indexes])])


def has_no_error(response: bytes) -> bool:
    return response[4:6] == b"\0\0"


def all_accepted(size: int, start: int = 0) -> Callable[[bytes], bool]:
    """Each partition's entry has `size` bytes, and an error code after its index."""
    first = start + len(of_partitions(range(0), b"")) + 4
    return lambda response: len(response) > first and not any(response[first + 1 :: size])


def prepare(client: Client) -> None:
    topic = string("t") + struct.pack(">ih", PARTITION_COUNT, 1) + array([]) + array([])
    body = array([topic]) + struct.pack(">i?", TIMEOUT_SECONDS * 1000, False)
    Response(client.call(CREATE_TOPICS, body, bool)).check(
        "create topic", has_names=True, has_messages=True
    )
    batch = record_batch()
    records = of_partitions(range(PARTITION_COUNT), struct.pack(">i", len(batch)) + batch)
    body = struct.pack(">hhi", -1, -1, TIMEOUT_SECONDS * 1000) + records
    for _ in range(10):
        client.call(PRODUCE, body, lambda response: not Response(response).partition_error())
    for kind in b"\0", b"\1":
        client.call(FIND_COORDINATOR, string("g") + kind, has_no_error)


def commit(client: Client, number: int) -> Callable[[], object]:
    body = string(f"g{number}") + struct.pack(">i", -1) + string("") + struct.pack(">q", -1)
    body += of_partitions(range(500), struct.pack(">q", 1) + string(""))
    return partial(client.call, OFFSET_COMMIT, body, all_accepted(6))


def transact(client: Client, number: int) -> Callable[[], object]:
    name = string(f"member-{number}")
    producer = client.call(INIT_PRODUCER, name + struct.pack(">i", 60_000), has_no_error)[6:]
    own = of_partitions(range(100 * number, 100 * number + 100), struct.pack(">q", 1) + string(""))
    committed = all_accepted(6, start=4)

    def run() -> None:
        client.call(ADD_OFFSETS, name + producer + string("g"), has_no_error)
        client.call(TXN_OFFSET_COMMIT, name + string("g") + producer + own, committed)
        client.call(END_TXN, name + producer + b"\1", has_no_error)

    return run


def search(count: int, client: Client, _number: int) -> Callable[[], object]:
    body = struct.pack(">i", -1) + of_partitions(range(count), struct.pack(">q", 1))
    return partial(client.call, LIST_OFFSETS, body, all_accepted(22))


Work = Callable[[Client, int], Callable[[], object]]
CASES: dict[str, tuple[Work, int]] = {
    "commits of 500 offsets, 8 clients": (commit, 8),
    "transactions of 100 offsets, 16 clients of one group": (transact, 16),
    "offsets by time of 12 partitions": (partial(search, 12), 1),
    "offsets by time of 1,000 partitions": (partial(search, 1000), 1),
}


def rate(address: str, work: Work, client_count: int, seconds: float) -> float:
    def repeat(number: int) -> float:
        with closing(Client(address)) as client:
            run = work(client, number)
            began = time.monotonic()
            count = 0
            while time.monotonic() - began < seconds:
                run()
                count += 1
            return count / (time.monotonic() - began)

    with ThreadPoolExecutor(client_count) as pool:
        return sum(pool.map(repeat, range(client_count)))


@contextmanager
def synod(binary: Path) -> Iterator[str]:
    address, peer, http = (f"127.0.0.1:{port}" for port in free_ports(3))
    flags = ["--listen", address, "--peer-listen", peer, "--http-listen", http]
    with (
        tempfile.TemporaryDirectory() as directory,
        subprocess.Popen(
            [binary, "serve", "--data-dir", directory, *flags], stderr=subprocess.DEVNULL
        ) as process,
    ):
        try:
            health = [str(binary), "cluster", "health", "--wait", "-b", address]
            subprocess.run(health, capture_output=True, check=True)
            yield address
        finally:
            process.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=Path, nargs="+")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2, help="of each run")
    arguments = parser.parse_args()
    with ExitStack() as stack:
        systems = {str(it): stack.enter_context(synod(it)) for it in arguments.binaries}
        systems["Kafka"] = stack.enter_context(kafka(JVM_OPTIONS["Kafka"]))[0]
        for address in systems.values():
            with closing(Client(address)) as client:
                prepare(client)
        print("| in a second |", " | ".join(systems), "|\n|---" + "|---" * len(systems) + "|")
        for name, case in CASES.items():
            rounds = [
                [rate(address, *case, arguments.seconds) for address in systems.values()]
                for _ in range(1 + arguments.rounds)
            ]
            medians = (f"{median(rates):,.0f}" for rates in zip(*rounds[1:], strict=True))
            print(f"| {name} |", " | ".join(medians), "|", flush=True)


if __name__ == "__main__":
    main()
