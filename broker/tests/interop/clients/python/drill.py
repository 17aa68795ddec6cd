"""A load to back up under, and the check of a cluster that was restored from such a backup.

drill.py BROKERS load          prints a line whenever all clients have made progress
drill.py BROKERS check COUNT   COUNT inputs were copied before the backup began
"""

import itertools
import os
import sys
import threading
import time
import traceback

from confluent_kafka import (
    Consumer,
    KafkaException,
    Producer,
    ShareConsumer,
    TopicPartition,
)

BROKERS = {"bootstrap.servers": sys.argv[1]}
PARTITIONS = {"later": [0], "jobs": [0]}


def consumer(group):
    settings = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "error"}
    return Consumer({**BROKERS, **settings, "enable.partition.eof": True})


def read(topic):
    """The committed values of a topic, sorted."""
    reader, values, left = consumer("reader"), [], set(PARTITIONS.get(topic, [0, 1]))
    reader.assign([TopicPartition(topic, it, 0) for it in left])
    while left:
        message = reader.poll()
        if error := message.error():
            assert error.name() != "_AUTO_OFFSET_RESET", error
            left -= {message.partition()} if error.name() == "_PARTITION_EOF" else set()
        else:
            values.append(int(message.value()))
    reader.close()
    return sorted(values)


def write():
    """Each record is sent after the previous one is acknowledged, so a cut has a prefix of them."""
    producer = Producer({**BROKERS, "enable.idempotence": True})
    for number in itertools.count():
        producer.produce("input", str(number), partition=number % 2)
        producer.flush()
        producer.produce("jobs", str(number))
        producer.flush()
        producer.produce("later", str(number), headers={"synod-delay": f"{number % 20 * 100}ms"})
        producer.flush()


def committed(reader):
    found = reader.committed([TopicPartition("input", it) for it in [0, 1]])
    return [it if it.offset >= 0 else TopicPartition("input", it.partition, 0) for it in found]


def copy():
    """Copies each input to two topics exactly once, with aborted transactions in between."""
    while True:
        reader, producer = consumer("copy"), Producer({**BROKERS, "transactional.id": "copy"})
        try:
            producer.init_transactions(10)
            reader.assign(committed(reader))
            while True:
                if inputs := [it for it in reader.consume(20, 0.05) if not it.error()]:
                    transact(producer, reader, inputs, producer.abort_transaction)
                    transact(producer, reader, inputs, producer.commit_transaction)
        except KafkaException as error:
            print(error, file=sys.stderr)
            reader.close()


def transact(producer, reader, inputs, end):
    producer.begin_transaction()
    for it, topic in itertools.product(inputs, ["left", "right"]):
        producer.produce(topic, it.value(), partition=it.partition())
    positions = [it for it in reader.position(reader.assignment()) if it.offset >= 0]
    producer.send_offsets_to_transaction(positions, reader.consumer_group_metadata(), 10)
    producer.flush(10)
    end(10)


def work():
    """The next poll acknowledges a job, after its result is written."""
    worker, producer = ShareConsumer({**BROKERS, "group.id": "jobs"}), Producer(BROKERS)
    worker.subscribe(["jobs"])
    while True:
        for job in worker.poll(0.1):
            if not job.error():
                producer.produce("done", job.value())
        producer.flush()


def fail(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def start(*parts):
    threading.excepthook = fail
    for part in parts:
        threading.Thread(target=part, daemon=True).start()


def until(condition):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.2)


def load():
    start(write, copy, work)
    reader = consumer("reader")
    topics, deadline = ["right", "done", "due"], time.monotonic() + 300
    reader.assign([TopicPartition(*it, 0) for it in itertools.product(topics, [0, 1])])
    while True:
        counts = dict.fromkeys(topics, 0)
        while min(counts.values()) < 100:
            assert time.monotonic() < deadline, counts
            if (message := reader.poll(1)) is not None and not message.error():
                counts[message.topic()] += 1
        print(counts, flush=True)


def check(least):
    inputs, jobs, later = read("input"), read("jobs"), read("later")
    assert len(inputs) >= len(jobs) >= len(later) >= len(inputs) - 1, "the cut is not a prefix"
    assert inputs == list(range(len(inputs)))
    copied = sum(it.offset for it in committed(consumer("copy")))
    assert copied >= least, (copied, least)
    until(lambda: min(len(read("left")), len(read("right"))) >= copied)
    assert read("left") == read("right") and len(read("left")) == copied
    done = read("done")
    start(copy, work)
    until(lambda: set(read("done")) >= set(jobs))
    for topic, expected in [("left", inputs), ("right", inputs), ("due", later)]:
        until(lambda topic=topic, expected=expected: len(read(topic)) >= len(expected))
        assert read(topic) == expected, topic
    again = read("done")
    assert set(again) == set(jobs) and again.count(0) == done.count(0), "finished jobs ran again"
    print(f"{len(inputs)} inputs, {copied} copied at the cut, {len(again)} job runs", flush=True)
    os._exit(0)


load() if sys.argv[2] == "load" else check(int(sys.argv[3]))
