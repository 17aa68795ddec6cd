"""Clients that each wait for a response before they send their next request, all on one thread.

The requests are prepared bytes, because a client library would take more CPU time than a server.
"""

import selectors
import socket
import sys
import time
from collections.abc import Callable, Generator, Iterable
from contextlib import ExitStack, closing
from dataclasses import dataclass

TIMEOUT_SECONDS = 120

# Yields requests, and is sent their responses. It yields a number for that many finished items.
type Client = Generator[bytes | int, memoryview]

# The size of the response that the received bytes begin with, once that is known.
type Framing = Callable[[memoryview], int | None]


@dataclass(frozen=True)
class Endpoint:
    port: int
    framing: Framing


class Connection:
    def __init__(self, endpoint: Endpoint) -> None:
        self.socket = socket.create_connection(("127.0.0.1", endpoint.port), TIMEOUT_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.framing = endpoint.framing
        self.buffer = memoryview(bytearray(1 << 16))
        self.size = 0

    def close(self) -> None:
        self.socket.close()

    def receive(self) -> memoryview | None:
        """Reads once. A complete response is valid until the next call."""
        if self.size == len(self.buffer):
            self.buffer = memoryview(bytearray(self.buffer) * 4)
        count = self.socket.recv_into(self.buffer[self.size :])
        if not count:
            raise ConnectionError("the server has closed the connection")
        self.size += count
        response = self.buffer[: self.size]
        size = self.framing(response)
        if size is None or size > self.size:
            return None
        self.size = 0
        return response

    def call(self, request: bytes) -> bytes:
        self.socket.sendall(request)
        while (response := self.receive()) is None:
            pass
        return bytes(response)


def call(endpoint: Endpoint, request: bytes) -> bytes:
    with closing(Connection(endpoint)) as connection:
        return connection.call(request)


def repeat(
    request: bytes, item_count: int, check: Callable[[memoryview], object], times: int = sys.maxsize
) -> Client:
    for _ in range(times):
        response = yield request
        if not check(response):
            raise RuntimeError(f"unexpected response: {bytes(response[:300])!r}")
        yield item_count


def run(endpoint: Endpoint, clients: Iterable[Client], seconds: float) -> int:
    """Counts the finished items, until each client has ended or finished one after that time."""
    deadline = time.monotonic() + seconds
    item_count = 0

    def advance(connection: Connection, client: Client, response: memoryview | None) -> None:
        nonlocal item_count
        step = next(client, None) if response is None else client.send(response)
        while isinstance(step, int):
            item_count += step
            step = next(client, None) if time.monotonic() < deadline else None
        if step is None:
            selector.unregister(connection.socket)
        else:
            connection.socket.sendall(step)

    with ExitStack() as stack:
        selector = stack.enter_context(selectors.DefaultSelector())
        for client in clients:
            connection = stack.enter_context(closing(Connection(endpoint)))
            selector.register(connection.socket, selectors.EVENT_READ, (connection, client))
            advance(connection, client, None)
        while selector.get_map():
            ready = selector.select(TIMEOUT_SECONDS)
            if not ready:
                raise TimeoutError(f"no response for {TIMEOUT_SECONDS} s")
            for key, _ in ready:
                connection, client = key.data
                if (response := connection.receive()) is not None:
                    advance(connection, client, response)
    return item_count
