"""The command line, beside kcat on the same broker. A run is one command, with its startup."""

import json
import os
import random
import subprocess
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path
from typing import Any

from targets import BENCHES, Case, Load, Peer, Target  # isort: skip

import debian_packages

# Bytes of each command's records.
TOTAL_SIZE = 50_000_000

WORDS = ["apple", "invoice", "Lisbon", "shipped", "pending", "blue", "express", "warehouse"]

PROTOBUF = """syntax = "proto3";
message Order { int64 id = 1; double price = 2; bool paid = 3; repeated string items = 4; }"""

SCHEMAS = {
    "Avro": (
        "avsc",
        json.dumps(
            {
                "type": "record",
                "name": "Order",
                "fields": [
                    {"name": "id", "type": "long"},
                    {"name": "price", "type": "double"},
                    {"name": "paid", "type": "boolean"},
                    {"name": "items", "type": {"type": "array", "items": "string"}},
                ],
            }
        ),
    ),
    "Protobuf": ("proto", PROTOBUF),
}


def order(numbers: random.Random, size: int) -> bytes:
    """JSON of exactly that size, which compresses as business records do."""
    head = f'{{"id":{numbers.randrange(10**9)},"price":{numbers.randrange(10**4) / 100},'
    items = (f"{numbers.choice(WORDS)}-{numbers.randrange(1000)}" for _ in range(size // 8))
    text = (head + '"paid":true,"items":["' + '","'.join(items))[: size - 6].rstrip('",')
    return text.ljust(size - 3, "x").encode() + b'"]}'


def lines(count: int, size: int) -> bytes:
    """Records repeat after 2 MB, which is beyond every batch and window."""
    numbers = random.Random(size)
    distinct = [order(numbers, size) + b"\n" for _ in range(min(count, 2_000_000 // size))]
    return b"".join(distinct[index % len(distinct)] for index in range(count))


def kcat(target: Target, *words: str | Path, **options: Any) -> None:
    root = debian_packages.unpacked(BENCHES.parent / "target", "kcat", "librdkafka1", "libyajl2")
    libraries = ":".join(map(str, root.glob("usr/lib/*-linux-gnu")))
    command = [root / "usr/bin/kcat", "-q", "-b", f"127.0.0.1:{target.ports['kafka']}", *words]
    subprocess.run(command, env=os.environ | {"LD_LIBRARY_PATH": libraries}, check=True, **options)


@cache
def input_file(target: Target, size: int) -> Path:
    path = target.directory / f"input-{size}"
    path.write_bytes(lines(TOTAL_SIZE // size, size))
    return path


@cache
def register(target: Target, topic: str, form: str) -> None:
    if form:
        path = target.directory / f"order.{SCHEMAS[form][0]}"
        path.write_text(SCHEMAS[form][1])
        target.synod("schema", "register", f"{topic}-value", path)


def empty_topic(target: Target, topic: str, form: str) -> str:
    target.synod("topic", "delete", topic, "--if-exists", "--yes")
    target.synod("topic", "create", topic, "-p", "1")
    register(target, topic, form)
    return topic


def once(size: int, command: Callable[[], object]) -> Load:
    def load(_seconds: float) -> int:
        command()
        return TOTAL_SIZE // size

    return load


def produce(form: str, codec: str, target: Target, size: int) -> Load:
    topic = empty_topic(target, f"written{form}", form)
    words = [topic, "-z", codec, *(["--encode"] if form else [])]
    return once(size, partial(target.synod, "produce", *words, "-l", input_file(target, size)))


def kcat_produce(codec: str, target: Target, size: int) -> Load:
    words = ["-P", "-t", empty_topic(target, "written", ""), "-z", codec]
    return once(size, partial(kcat, target, *words, "-l", input_file(target, size)))


@cache
def filled_topic(target: Target, form: str, size: int) -> str:
    topic = empty_topic(target, f"filled{form}-{size}", form)
    target.synod("produce", topic, "-l", input_file(target, size), *(["--encode"] if form else []))
    return topic


def consume(form: str, target: Target, size: int) -> Load:
    words = [filled_topic(target, form, size), "-o", "beginning", "-c", str(TOTAL_SIZE // size)]
    words += ["--decode"] if form else []
    return once(size, partial(target.synod, "consume", *words, stdout=subprocess.DEVNULL))


def kcat_consume(target: Target, size: int) -> Load:
    words = ["-C", "-t", filled_topic(target, "", size), "-c", str(TOTAL_SIZE // size)]
    return once(size, partial(kcat, target, *words, "-o", "beginning", stdout=subprocess.DEVNULL))


CASES = [
    *(
        Case(
            f"records of {{}} B, `produce -z {codec}`",
            100,
            partial(produce, "", codec),
            Peer("kcat", prepare=partial(kcat_produce, codec)),
        )
        for codec in ["none", "lz4", "gzip"]
    ),
    Case(
        "records of {} B, `consume`", 100, partial(consume, ""), Peer("kcat", prepare=kcat_consume)
    ),
    *(
        Case(f"{form} records of {{}} B, `produce --encode`", 100, partial(produce, form, "none"))
        for form in SCHEMAS
    ),
    *(
        Case(f"{form} records of {{}} B, `consume --decode`", 100, partial(consume, form))
        for form in SCHEMAS
    ),
]
