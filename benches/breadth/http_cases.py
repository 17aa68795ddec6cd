"""The interfaces that use HTTP/1.1: the HTTP API, SQS, the schema registry and the console."""

import itertools
import json
import re
from collections.abc import Callable
from functools import cache, partial
from typing import Any

import closed_loop
import kafka_cases
from closed_loop import Client, Endpoint
from command_cases import filled_topic, lines
from targets import Case, Load, Peer, Target

HEAD = re.compile(rb"content-length: *(\d+)\r\n(?:[^\r]+\r\n)*\r\n", re.IGNORECASE)
NUMBERS = itertools.count()


def endpoint(target: Target, port: str = "http") -> Endpoint:
    return Endpoint(target.ports[port], response_size)


def response_size(received: memoryview) -> int | None:
    head = HEAD.search(received)
    return head.end() + int(head[1]) if head else None


def request(method: str, path: str, body: bytes = b"", headers: str = "") -> bytes:
    head = f"{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n"
    return f"{head}{headers}\r\n".encode() + body


def is_ok(response: memoryview) -> bool:
    return bytes(response[9:12]) == b"200"


def parsed(response: bytes | memoryview) -> Any:
    if not is_ok(memoryview(response)):
        raise RuntimeError(f"unexpected response: {bytes(response[:900])!r}")
    return json.loads(bytes(response).partition(b"\r\n\r\n")[2] or b"{}")


def repeating(
    server: Endpoint, client_count: int, item_count: int, message: bytes, least_size: int = 0
) -> Load:
    def check(response: memoryview) -> bool:
        return is_ok(response) and len(response) >= least_size

    clients = [closed_loop.repeat(message, item_count, check) for _ in range(client_count)]
    return partial(closed_loop.run, server, clients)


def produce(client_count: int, record_count: int, target: Target) -> Load:
    path = f"/api/v1/topics/{kafka_cases.scratch_topic(target, 1)}/records?format=lines"
    message = request("POST", path, lines(record_count, 100))
    return repeating(endpoint(target), client_count, record_count, message)


def read(topic_of: Callable[[Target], str], target: Target, size: int) -> Load:
    path = f"/api/v1/topics/{topic_of(target)}/records?offset=54321&count={size}"
    return repeating(endpoint(target), 4, size, request("GET", path), 100 * size)


def new_queue(target: Target) -> str:
    name = f"jobs{next(NUMBERS)}"
    target.synod("queue", "create", name)
    return name


def work(target: Target, size: int) -> Load:
    path = f"/api/v1/queues/{new_queue(target)}"

    def worker() -> Client:
        while True:
            parsed((yield request("POST", f"{path}/send", lines(1, 100))))
            jobs = parsed((yield request("POST", f"{path}/receive?wait=1s")))["jobs"]
            for job in jobs:
                parsed((yield request("POST", f"{path}/acknowledge?receipt={job['receipt']}")))
            yield len(jobs)

    return partial(closed_loop.run, endpoint(target), [worker() for _ in range(size)])


def sqs_request(operation: str, **fields: object) -> bytes:
    headers = f"X-Amz-Target: AmazonSQS.{operation}\r\nContent-Type: application/x-amz-json-1.0\r\n"
    return request("POST", "/", json.dumps(fields).encode(), headers)


def sqs_flow(target: Target, size: int) -> Load:
    server = endpoint(target, "sqs")
    create = sqs_request("CreateQueue", QueueName=f"messages{next(NUMBERS)}")
    of_queue = partial(sqs_request, QueueUrl=parsed(closed_loop.call(server, create))["QueueUrl"])
    entries = [{"Id": str(index), "MessageBody": "x" * 100} for index in range(size)]
    send = of_queue("SendMessageBatch", Entries=entries)
    receive = of_queue("ReceiveMessage", MaxNumberOfMessages=size, WaitTimeSeconds=1)

    def worker() -> Client:
        while True:
            parsed((yield send))
            messages = parsed((yield receive)).get("Messages", [])
            handles = [
                {"Id": str(index), "ReceiptHandle": message["ReceiptHandle"]}
                for index, message in enumerate(messages)
            ]
            if handles:
                yield len(
                    parsed((yield of_queue("DeleteMessageBatch", Entries=handles)))["Successful"]
                )
            else:
                yield 0

    return partial(closed_loop.run, server, [worker() for _ in range(16)])


def schema_request(path: str, name: str, field_count: int) -> bytes:
    fields = [{"name": f"f{index}", "type": "long", "default": 0} for index in range(field_count)]
    schema = json.dumps({"type": "record", "name": name, "fields": fields})
    body = json.dumps({"schema": schema}).encode()
    return request("POST", path, body, "Content-Type: application/json\r\n")


@cache
def schema_id(target: Target, size: int) -> int:
    message = schema_request(f"/subjects/known{size}/versions", "Known", size)
    return int(parsed(closed_loop.call(endpoint(target, "registry"), message))["id"])


def get_schema(target: Target, size: int) -> Load:
    message = request("GET", f"/schemas/ids/{schema_id(target, size)}")
    return repeating(endpoint(target, "registry"), 4, size, message, 30 * size)


def check_schema(target: Target, size: int) -> Load:
    schema_id(target, size)
    path = f"/compatibility/subjects/known{size}/versions/latest"
    return repeating(endpoint(target, "registry"), 4, size, schema_request(path, "Known", size + 1))


def register_schemas(target: Target, size: int) -> Load:
    def client() -> Client:
        for number in NUMBERS:
            parsed((yield schema_request(f"/subjects/s{number}/versions", f"R{number}", size)))
            yield size

    return partial(closed_loop.run, endpoint(target, "registry"), [client() for _ in range(4)])


def topic_page(target: Target, size: int) -> Load:
    path = f"/console/topic-partitions?name={kafka_cases.described_topic(target, size)}"
    return repeating(endpoint(target), 1, size, request("GET", path))


def records_page(target: Target, size: int) -> Load:
    path = f"/console/topic?name={filled_topic(target, '', size)}"
    return repeating(endpoint(target), 1, 1, request("GET", path))


SAME_OVER_KAFKA = Peer("Kafka's protocol", prepare=kafka_cases.produce_single)

API_CASES = [
    Case(
        "records, {} clients that each produce one",
        6,
        lambda target, size: produce(size, 1, target),
        SAME_OVER_KAFKA,
    ),
    Case("records, 4 clients that each produce {}", 100, lambda it, size: produce(4, size, it)),
    Case(
        "records, 4 clients that each read {}",
        1,
        partial(read, lambda it: kafka_cases.small_batches(it, 10)),
    ),
    Case(
        "records, reads of {} from batches of 1 MB",
        1,
        partial(read, lambda it: filled_topic(it, "", 100)),
    ),
    Case("jobs sent, received and acknowledged by {} workers", 4, work, is_run_on_clusters=True),
]

SQS_CASES = [
    Case("messages sent, received and deleted, batches of {}", 1, sqs_flow, is_run_on_clusters=True)
]

REGISTRY_CASES = [
    Case("fields, getting a schema of {}", 20, get_schema),
    Case("fields, checking a schema of {}", 20, check_schema),
    Case("fields, registering schemas of {}", 20, register_schemas, is_run_on_clusters=True),
]

CONSOLE_CASES = [
    Case("partitions, the page of a topic with {}", 12, topic_page),
    Case("pages of records of {} B", 100, records_page),
]
