#!/usr/bin/env python3
"""Measure what one message costs beside many others in a backoff, and in an empty queue."""

import argparse
import asyncio
import os
import random
import statistics
from contextlib import ExitStack
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

from java_client import number, print_rows
from sqs import CLIENTS, Connection, Server, connected, new_queue, start_synod

MESSAGE_COUNT = 1000


def delay_seconds() -> int:
    return random.randint(1800, 7200)


async def hide(connection: Connection, count: int) -> None:
    """Gives each of that many new messages a visibility timeout of its own."""
    await connection.call_for("SendMessage", "MessageBody", ["x"] * count)
    while count > 0:
        handles = await connection.receive(count, 20)
        entries = [
            {"Id": str(index), "ReceiptHandle": it, "VisibilityTimeout": delay_seconds()}
            for index, it in enumerate(handles)
        ]
        await connection.call("ChangeMessageVisibilityBatch", Entries=entries)
        count -= len(handles)


async def release(connection: Connection, http: Connection, count: int) -> None:
    """Releases that many new jobs over HTTP, each with another delay than its neighbours."""
    path = f"/api/v1/queues/{connection.url.rsplit('/')[-1]}"
    for _ in range(0, count, 10):
        await connection.call_for("SendMessage", "MessageBody", ["x"] * 10)
    while count > 0:
        received = await http.post(f"{path}/receive", {"count": count, "wait": 20, "lock": "1h"})
        receipts = [it["receipt"] for it in received["jobs"]]
        for part in filter(None, [receipts[0::2], receipts[1::2]]):
            await http.post(f"{path}/release", {"receipt": part, "delay": delay_seconds()})
        count -= len(receipts)


async def fill(server: Server, url: str, count: int, is_released: bool) -> None:
    size = 100 if is_released else 10
    left = iter(range(0, count, size))

    async def work(connection: Connection) -> None:
        http = Connection(*await asyncio.open_connection("127.0.0.1", server.http_port), url)
        for _ in left:
            await (release(connection, http, size) if is_released else hide(connection, size))
        http.writer.close()

    async with connected(server, url, CLIENTS // 4) as connections:
        await asyncio.gather(*map(work, connections))


def log_size(server: Server) -> float:
    with build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{server.http_port}/metrics") as it:
        lines = it.read().decode().splitlines()
    return sum(float(it.split()[-1]) for it in lines if it.startswith("synod_partition_size_bytes"))


def cpu_seconds(server: Server) -> float:
    fields = Path(f"/proc/{server.pid}/stat").read_text().rsplit(")")[-1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


async def cost(server: Server, url: str) -> tuple[float, float]:
    """Bytes of log and milliseconds of CPU time to send, receive and delete one byte."""
    size = log_size(server)
    async with connected(server, url, 1) as [connection]:
        cpu = cpu_seconds(server)
        for _ in range(MESSAGE_COUNT):
            await connection.call("SendMessage", MessageBody="x")
            [handle] = await connection.receive(1, 20)
            await connection.call("DeleteMessage", ReceiptHandle=handle)
        cpu = cpu_seconds(server) - cpu
    return (log_size(server) - size) / MESSAGE_COUNT, 1000 * cpu / MESSAGE_COUNT


async def compare(empty: Server, full: Server, count: int, is_released: bool) -> list[str]:
    queues = [(it, await new_queue(it)) for it in [empty, full]]
    await fill(*queues[1], count, is_released)
    runs = [[await cost(*it) for it in queues] for _ in range(3)]
    row = [f"{count} {'released over HTTP' if is_released else 'hidden over SQS'}"]
    for measure in range(2):
        alone, beside = (statistics.median(run[it][measure] for run in runs) for it in range(2))
        row += map(number, [alone, beside, beside / alone])
    return [*row, number(full.memory_mib())]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("synod", type=Path, help="the binary")
    parser.add_argument("--dir", type=Path, default="target", help="put the data here")
    parser.add_argument("--scale", type=float, default=1, help="multiply the backlogs")
    arguments = parser.parse_args()
    columns = ["empty", "with backlog", "ratio"]
    rows = [["backlog", *(f"{unit}, {it}" for unit in ["B", "CPU ms"] for it in columns), "MiB"]]
    for count, is_released in [(100_000, False), (1_000_000, True)]:
        with ExitStack() as stack:
            empty, full = (start_synod(stack, arguments.synod, arguments.dir) for _ in range(2))
            scaled = int(count * arguments.scale)
            rows.append(asyncio.run(compare(empty, full, scaled, is_released)))
    print_rows(rows)


if __name__ == "__main__":
    main()
