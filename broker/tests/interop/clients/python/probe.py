"""The job "probe": one client in each role, which prints the timestamps of its finished records.

Each function imports its library, because a driver has only one of them installed."""

import asyncio
import os
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

Job = dict[str, Any]


def report(role: str, timestamp: int) -> None:
    os.write(1, f"{role} {timestamp}\n".encode())


def start(role: Callable[..., None], *arguments: str) -> None:
    threading.Thread(target=role, args=arguments, daemon=True).start()


def keywords(bootstrap: str, job: Job) -> dict[str, Any]:
    settings = {name: int(value) for name, value in job["settings"].items()}
    return {"bootstrap_servers": bootstrap.split(","), **settings}


def confluent(bootstrap: str, job: Job) -> None:
    from confluent_kafka import (
        Consumer,
        KafkaException,
        Producer,
        ShareConsumer,
        TopicPartition,
    )

    settings = {"bootstrap.servers": bootstrap, **job["settings"]}

    def grouped(role: str) -> dict[str, str]:
        return {**settings, "group.id": f"{job['id']}-{role}"}

    def read(role: str, poll: Callable[[], Any], finish: Callable[[], bool]) -> None:
        while True:
            try:
                times = [it.timestamp()[1] for it in poll() if it.error() is None]
                if times and finish():
                    report(role, max(times))
            except KafkaException as error:
                print(f"{role}: {error}", file=sys.stderr)

    def consume(role: str) -> None:
        consumer = Consumer(grouped(role))
        consumer.assign([TopicPartition(job["topic"], 0)])
        read(role, lambda: consumer.consume(500, 0.1), lambda: True)

    def follow(role: str, protocol: str) -> None:
        consumer = Consumer({**grouped(role), "group.protocol": protocol})
        consumer.subscribe([job["topic"]])

        def commit() -> bool:
            return all(it.error is None for it in consumer.commit(asynchronous=False))

        read(role, lambda: consumer.consume(500, 0.1), commit)

    def work(role: str) -> None:
        consumer = ShareConsumer(grouped(role))
        consumer.subscribe([job["topic"]])
        read(role, lambda: consumer.poll(1), lambda: set(consumer.commit_sync().values()) == {None})

    def delivered(error: object, message: Any) -> None:
        if error is None:
            report("producer", message.timestamp()[1])

    start(consume, "consumer")
    start(follow, "member", "classic")
    start(follow, "member-848", "consumer")
    start(work, "worker")
    producer = Producer(settings)
    while True:
        producer.produce(job["topic"], b"confluent", on_delivery=delivered)
        time.sleep(job["pace_ms"] / 1000)
        producer.poll(0)


def kafka_python(bootstrap: str, job: Job) -> None:
    from kafka import KafkaConsumer, KafkaProducer
    from kafka.errors import KafkaError

    def follow() -> None:
        consumer = KafkaConsumer(job["topic"], group_id=job["id"], **keywords(bootstrap, job))
        while True:
            try:
                for records in consumer.poll(1000).values():
                    consumer.commit()
                    report("member", max(it.timestamp for it in records))
            except KafkaError as error:
                print(f"member: {error!r}", file=sys.stderr)

    start(follow)
    producer = KafkaProducer(**keywords(bootstrap, job))
    while True:
        sent = producer.send(job["topic"], b"kafka-python")
        sent.add_callback(lambda it: report("producer", it.timestamp))
        time.sleep(job["pace_ms"] / 1000)


async def aiokafka(bootstrap: str, job: Job) -> None:
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
    from aiokafka.errors import KafkaError

    settings = keywords(bootstrap, job)

    async def follow() -> None:
        async with AIOKafkaConsumer(job["topic"], group_id=job["id"], **settings) as consumer:
            while True:
                try:
                    for records in (await consumer.getmany(timeout_ms=1000)).values():
                        await consumer.commit()
                        report("member", max(it.timestamp for it in records))
                except KafkaError as error:
                    print(f"member: {error!r}", file=sys.stderr)

    async def produce() -> None:
        async with AIOKafkaProducer(**settings) as producer:
            while True:
                try:
                    now = time.time_ns() // 1_000_000
                    await producer.send_and_wait(job["topic"], b"aiokafka", timestamp_ms=now)
                    report("producer", now)
                except KafkaError as error:
                    print(f"producer: {error!r}", file=sys.stderr)
                await asyncio.sleep(job["pace_ms"] / 1000)

    await asyncio.gather(follow(), produce())
