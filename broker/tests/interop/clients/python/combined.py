"""The job "combined" of confluent-kafka: idempotent writes, a transactional pipeline, a reader, a
worker of a share group and a member of a KIP-848 group.

All have default settings, apart from those that switch these features on."""

import itertools
import os
import threading
import time
import traceback
from concurrent.futures import Future, ThreadPoolExecutor

from confluent_kafka import (
    AcknowledgeType,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    ShareConsumer,
    TopicPartition,
)


def run(bootstrap, job):
    def or_exit(part):
        try:
            return part(bootstrap, job)
        except (KafkaException, AssertionError):
            traceback.print_exc()
            os._exit(1)

    with ThreadPoolExecutor(5) as pool:
        results = pool.map(or_exit, [write, copy, read, work, follow])
        return {name: value for result in results for name, value in result.items()}


def rounds(job, paces):
    for number in itertools.count():
        if not os.path.exists(job["running"]):
            return
        yield number
        time.sleep(paces * job["pace_ms"] / 1000)


def new_consumer(bootstrap, group):
    settings = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    return Consumer({"bootstrap.servers": bootstrap, **settings})


def available(consumer):
    while (message := consumer.poll(0)) is not None:
        if message.error() is None:
            yield message
        else:
            assert not message.error().fatal(), message.error()


def row(message):
    offset = -1 if message.offset() is None else message.offset()
    return [message.topic(), message.partition(), offset, message.value().decode()]


def write(bootstrap, job):
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    acked = []

    def delivered(error, message):
        assert error is None, error
        acked.append(row(message))

    for number in rounds(job, 1):
        partition = number % job["partitions"]
        key = f"{job['id']} {number}" if number % 3 == 0 else f"{job['id']} p{partition}"
        for topic in ["input", "compacted"]:
            producer.produce(topic, f"{key}={number}", key, partition, on_delivery=delivered)
        producer.poll(0)
    producer.flush()
    return {"acked": sorted(acked, key=lambda it: int(it[3].split("=")[1]))}


def insist(step, *arguments):
    while True:
        try:
            return step(*arguments)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def end(commit_or_abort):
    """A failure or an abort purges the queue once. A batch in flight that fails later goes back
    into the queue and is never sent, so a call without a timeout would wait until it expires."""
    insist(commit_or_abort, 1)


def new_producer(bootstrap, name):
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": name})
    insist(producer.init_transactions)
    return producer


def send_offsets(producer, offsets, group):
    """librdkafka discards its handle of a broker when it bootstraps again or the broker is missing
    from the metadata, but keeps that handle cached as the group's coordinator. It then waits for it
    without sending anything, beyond any timeout, and only a new producer helps."""
    result = Future()

    def send():
        try:
            result.set_result(insist(producer.send_offsets_to_transaction, offsets, group))
        except KafkaException as error:
            result.set_exception(error)

    threading.Thread(target=send, daemon=True).start()
    result.result(timeout=10)


def copy(bootstrap, job):
    producer = new_producer(bootstrap, job["id"])
    consumer, pending = new_consumer(bootstrap, job["id"]), []
    # After a rebalance the consumer starts again at the committed offsets.
    consumer.subscribe(["input"], on_revoke=lambda *_: pending.clear())
    copied, commits, failures = [0] * job["partitions"], 0, []
    for attempt in rounds(job, 4):
        for message in available(consumer):
            pending.append((message.partition(), message.offset()))
        try:
            if pending and transact(producer, consumer, job["id"], pending, attempt % 5):
                for partition, offset in pending:
                    copied[partition] = offset + 1
                pending.clear()
                commits += 1
        except TimeoutError:
            failures.append("the offsets were not sent")
            producer = new_producer(bootstrap, job["id"])
        except KafkaException as error:
            failures.append(str(error))
            if attempt % 5 == 2 and error.args[0].code() == KafkaError.INVALID_TXN_STATE:
                # The abort has reached a new coordinator, and its AddPartitionsToTxn has not.
                producer = new_producer(bootstrap, job["id"])
            else:
                # After a fatal error this raises too.
                end(producer.abort_transaction)
    consumer.close()
    return {"copied": copied, "commits": commits, "failures": failures}


def transact(producer, consumer, name, pending, turn):
    """Returns whether it committed. Turn 2 aborts right after sending, turn 4 after the offsets."""
    commits = turn not in (2, 4)
    producer.begin_transaction()
    for partition, offset in pending:
        value = f"{name} {offset if commits else 'aborted'}"
        producer.produce("output", value, partition=partition)
    if turn != 2:
        offsets = [TopicPartition("input", at, last + 1) for at, last in dict(pending).items()]
        send_offsets(producer, offsets, consumer.consumer_group_metadata())
    end(producer.commit_transaction if commits else producer.abort_transaction)
    return commits


def read(bootstrap, job):
    consumer = new_consumer(bootstrap, "unused")
    places = itertools.product(["output", "compacted"], range(job["partitions"]))
    consumer.assign([TopicPartition(topic, index, 0) for topic, index in places])
    rows = [row(message) for _ in rounds(job, 4) for message in available(consumer)]
    consumer.close()
    return {"read": rows}


def verdict(message):
    if message.offset() % 7 == 6:
        return AcknowledgeType.REJECT
    if message.offset() % 7 == 3 and message.delivery_count() == 1:
        return AcknowledgeType.RELEASE
    return AcknowledgeType.ACCEPT


def work(bootstrap, job):
    settings = {"group.id": "workers", "share.acknowledgement.mode": "explicit"}
    consumer, jobs = ShareConsumer({"bootstrap.servers": bootstrap, **settings}), []
    consumer.subscribe(["input"])
    for _ in rounds(job, 1):
        polled_at = time.time_ns() // 1_000_000
        messages = list(consumer.poll(4 * job["pace_ms"] / 1000))
        for message in messages:
            consumer.acknowledge(message, verdict(message))
        errors = consumer.commit_sync().values()
        confirmed = bool(errors) and all(error is None for error in errors)
        outcome = [confirmed, polled_at, time.time_ns() // 1_000_000]
        jobs += [[it.partition(), it.offset(), verdict(it), *outcome] for it in messages]
    consumer.close()
    return {"jobs": jobs}


def follow(bootstrap, job):
    settings = {"group.id": "followers", "group.protocol": "consumer"}
    settings |= {"auto.offset.reset": "earliest", "auto.commit.interval.ms": 500}
    consumer = Consumer({"bootstrap.servers": bootstrap, **settings})
    consumer.subscribe(["delivered"])
    rows = [row(message) for _ in rounds(job, 4) for message in available(consumer)]
    consumer.close()
    return {"followed": rows}
