#!/usr/bin/env python3
"""Compare one broker's SQS API with ElasticMQ in memory, and measure the memory of locks and polls.

Needs a JDK 25 and Maven.
"""

import argparse
import asyncio
import itertools
import json
import resource
import statistics
import subprocess
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import maven
import serve
from java_client import number, print_rows

CLIENTS = 64
BODY = "x" * 1024
NUMBERS = itertools.count()


@dataclass(frozen=True)
class Server:
    name: str
    port: int
    pid: int
    http_port: int

    def memory_mib(self) -> float:
        """Resident memory without mapped files."""
        status = Path(f"/proc/{self.pid}/status").read_text()
        return int(status.split("RssAnon:")[1].split()[0]) / 1024


@dataclass(frozen=True)
class Connection:
    """An SDK would take more CPU time than either server."""

    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    url: str

    async def call(self, operation: str, **fields: object) -> Any:
        target = f"X-Amz-Target: AmazonSQS.{operation}\r\n"
        return await self.post("/", {"QueueUrl": self.url} | fields, target)

    async def post(self, path: str, fields: dict[str, object], headers: str = "") -> Any:
        body = json.dumps(fields)
        self.writer.write(
            f"POST {path} HTTP/1.1\r\nHost: localhost\r\n{headers}"
            f"Content-Type: application/x-amz-json-1.0\r\nContent-Length: {len(body)}\r\n\r\n"
            f"{body}".encode()
        )
        head = (await self.reader.readuntil(b"\r\n\r\n")).lower()
        text = await self.reader.readexactly(int(head.split(b"content-length:")[1].split()[0]))
        response = json.loads(text or "{}")
        if head.split()[1] != b"200" or response.get("Failed"):
            raise SystemExit(f"{headers.strip() or path} failed: {response}")
        return response

    async def call_for(self, operation: str, field: str, values: list[str]) -> None:
        if len(values) == 1:
            await self.call(operation, **{field: values[0]})
        elif values:
            entries = [{"Id": str(index), field: it} for index, it in enumerate(values)]
            await self.call(f"{operation}Batch", Entries=entries)

    async def receive(self, count: int, wait: int = 1) -> list[str]:
        options = {"MaxNumberOfMessages": count, "WaitTimeSeconds": wait}
        response = await self.call("ReceiveMessage", VisibilityTimeout=3600, **options)
        return [it["ReceiptHandle"] for it in response.get("Messages", [])]


@asynccontextmanager
async def connected(server: Server, url: str, count: int) -> AsyncIterator[list[Connection]]:
    streams = [await asyncio.open_connection("127.0.0.1", server.port) for _ in range(count)]
    yield [Connection(*it, url) for it in streams]
    for _, writer in streams:
        writer.close()


async def new_queue(server: Server) -> str:
    async with connected(server, "", 1) as [connection]:
        created = await connection.call("CreateQueue", QueueName=f"jobs{next(NUMBERS)}")
    return str(created["QueueUrl"])


async def flow(server: Server, url: str, clients: int, batch: int, seconds: float) -> float:
    """Messages a second that are sent, received and deleted."""

    async def work(connection: Connection) -> int:
        count = 0
        while time.monotonic() < began + seconds:
            await connection.call_for("SendMessage", "MessageBody", [BODY] * batch)
            handles = await connection.receive(batch)
            await connection.call_for("DeleteMessage", "ReceiptHandle", handles)
            count += len(handles)
        return count

    async with connected(server, url, clients) as connections:
        began = time.monotonic()
        return sum(await asyncio.gather(*map(work, connections))) / (time.monotonic() - began)


async def compare(servers: list[Server], scale: float) -> list[dict[str, float]]:
    for batch in [1, 10]:
        await flow(servers[1], await new_queue(servers[1]), CLIENTS, batch, 40 * scale)
    results = []
    for clients, batch in [(CLIENTS, 1), (CLIENTS, 10), (1, 1)]:
        runs = [
            [await flow(it, await new_queue(it), clients, batch, 3 * scale) for it in servers]
            for _ in range(3)
        ]
        ours, theirs = map(statistics.median, zip(*runs, strict=True))
        results.append({"clients": clients, "batch": batch, "synod": ours, "elasticmq": theirs})
    return results


def print_table(results: list[dict[str, float]]) -> None:
    rows = [["clients", "batch", "Synod, messages/s", "ElasticMQ, messages/s", "ratio"]]
    for result in results:
        rates = [result["synod"], result["elasticmq"], result["synod"] / result["elasticmq"]]
        rows.append([str(result["clients"]), str(result["batch"]), *map(number, rates)])
    print_rows(rows)


async def hold(server: Server, scale: float) -> None:
    """Each message has a receive of its own, which takes the most memory."""
    url, count, polls = await new_queue(server), int(100_000 * scale), int(5000 * scale)
    left = iter(range(count))

    async def lock(connection: Connection) -> None:
        for _ in left:
            await connection.call("SendMessage", MessageBody=BODY)
            [_handle] = await connection.receive(1, 20)

    async with connected(server, url, CLIENTS) as connections:
        await asyncio.gather(*map(lock, connections))
    rate = await flow(server, url, CLIENTS, 1, 3 * scale)
    async with connected(server, url, polls + 1) as [sender, *connections]:
        waiting = asyncio.gather(*(it.receive(1, 20) for it in connections))
        await asyncio.sleep(2)
        memory, began = server.memory_mib(), time.monotonic()
        for _ in range(0, polls, 10):
            await sender.call_for("SendMessage", "MessageBody", [BODY] * 10)
        served = sum(map(len, await waiting))
    print(f"{count} messages in flight: {rate:.0f} other messages/s")
    print(f"with {polls} waiting polls: {memory:.0f} MiB")
    print(f"{served} of the polls got a message within {time.monotonic() - began:.1f} s")


def start(stack: ExitStack, name: str, command: list[str | Path], synod: Path) -> Server:
    log = stack.enter_context(tempfile.TemporaryFile("w+"))  # noqa: SIM115
    child = subprocess.Popen(
        command, env=serve.environment(synod), stdout=subprocess.PIPE, stderr=log, text=True
    )
    stack.enter_context(child)
    stack.callback(child.kill)
    for line in child.stdout or []:
        if address := line.partition("sqs=127.0.0.1:")[2]:
            http = line.partition("http=127.0.0.1:")[2] or "0"
            return Server(name, int(address.split()[0]), child.pid, int(http.split()[0]))
    log.seek(0)
    raise SystemExit(f"{name} did not start: {log.read()}")


def start_synod(stack: ExitStack, synod: Path, parent: Path) -> Server:
    data = stack.enter_context(tempfile.TemporaryDirectory(dir=parent))
    ports = [f"--{it}listen=127.0.0.1:0" for it in ["", "peer-", "http-", "sqs-"]]
    return start(stack, "Synod", [synod, "serve", "--data-dir", data, *ports], synod)


def elasticmq() -> list[str | Path]:
    return ["java", "-cp", maven.class_path("elasticmq"), maven.HERE / "elasticmq/Server.java"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("synod", type=Path, help="the binary")
    parser.add_argument("--only", choices=["flow", "memory"], help="run only this case")
    parser.add_argument("--dir", type=Path, default="target", help="put the data here")
    parser.add_argument("--scale", type=float, default=1, help="multiply counts and durations")
    parser.add_argument("--json", action="store_true", help="print JSON; needs --only flow")
    arguments = parser.parse_args()
    if arguments.json and arguments.only != "flow":
        parser.error("--json needs --only flow")
    _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))
    if arguments.only != "memory":
        with ExitStack() as stack:
            ours = start_synod(stack, arguments.synod, arguments.dir)
            theirs = start(stack, "ElasticMQ", elasticmq(), arguments.synod)
            results = asyncio.run(compare([ours, theirs], arguments.scale))
        if arguments.json:
            print(json.dumps(results, indent=2))
        else:
            print_table(results)
    if arguments.only != "flow":
        with ExitStack() as stack:
            asyncio.run(hold(start_synod(stack, arguments.synod, arguments.dir), arguments.scale))


if __name__ == "__main__":
    main()
