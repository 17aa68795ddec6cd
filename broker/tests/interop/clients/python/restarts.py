"""Many librdkafka clients with default settings, which report how many of them hang.

    restarts.py consumers|transactions BOOTSTRAP COUNT

Each line of input has all clients work, and is answered with one line of JSON. For transactions,
the line is the number of seconds between sending the offsets and the commit."""

import json
import os
import sys
import threading
import time

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

TOPIC = "orders"
WAIT_S = 60

kind, bootstrap, count = sys.argv[1], sys.argv[2], int(sys.argv[3])
bootstraps = []
progress = [0.0] * count


def note_error(error: KafkaError) -> None:
    if error.code() == KafkaError._ALL_BROKERS_DOWN:
        bootstraps.append(error)


SETTINGS = {"bootstrap.servers": bootstrap, "log_level": 0}


def start(work, *arguments) -> None:
    threading.Thread(target=work, args=arguments, daemon=True).start()


def produce() -> None:
    # Only the consumers are tested, so this client never bootstraps again.
    producer = Producer({**SETTINGS, "metadata.recovery.strategy": "none"})
    while True:
        producer.produce(TOPIC, b"x")
        producer.poll(0)
        time.sleep(0.5)


def consume(index: int) -> None:
    consumer = Consumer({**SETTINGS, "group.id": f"group-{index}", "error_cb": note_error})
    consumer.subscribe([TOPIC])
    while True:
        record = consumer.poll(0.5)
        if record is not None and record.error() is None:
            progress[index] = record.timestamp()[1] / 1000


def retry(call) -> None:
    while True:
        try:
            return call(1)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def transact(index: int, producer: Producer, group: object, pause_s: float) -> None:
    while True:
        # As the periodic refresh does, this tells an idle client which brokers have left.
        producer.list_topics(TOPIC, timeout=WAIT_S)
        producer.begin_transaction()
        try:
            producer.produce(TOPIC, b"x")
            producer.flush()
            producer.send_offsets_to_transaction([TopicPartition(TOPIC, 0, 1)], group)
            time.sleep(pause_s)
            retry(producer.commit_transaction)
            progress[index] = time.time()
            return
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            retry(producer.abort_transaction)


def transactional(index: int) -> tuple[int, Producer, object]:
    consumer = Consumer({**SETTINGS, "group.id": f"group-{index}"})
    group = consumer.consumer_group_metadata()
    consumer.close()
    producer = Producer({**SETTINGS, "transactional.id": f"producer-{index * index}"})
    producer.init_transactions(WAIT_S)
    return index, producer, group


producers = [transactional(index) for index in range(count) if kind == "transactions"]
if kind == "consumers":
    start(produce)
    for index in range(count):
        start(consume, index)
for line in sys.stdin:
    asked = time.time()
    for producer in producers:
        start(transact, *producer, float(line))
    while min(progress) < asked and time.time() < asked + WAIT_S:
        time.sleep(0.1)
    hung = sum(it < asked for it in progress)
    print(json.dumps({"hung": hung, "bootstraps": len(bootstraps)}), flush=True)
# A client that hangs would block an orderly exit.
os._exit(0)
