"""Writes to `orders` and reads from it with librdkafka until SIGTERM. Then checks that this
consumer, and a new one, read every record once and in order. Arguments: librdkafka's KEY=VALUE."""

import itertools
import signal
import sys
import threading

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

PARTITIONS = range(6)
SETTINGS = dict(it.split("=", 1) for it in sys.argv[1:])
# The old address of a restarted pod does not respond at all.
SETTINGS |= {"socket.connection.setup.timeout.ms": 3000, "reconnect.backoff.max.ms": 500}


class Reader:
    def __init__(self):
        self.consumer = Consumer(SETTINGS | {"group.id": "load", "auto.offset.reset": "error"})
        self.consumer.assign([TopicPartition("orders", it, OFFSET_BEGINNING) for it in PARTITIONS])
        self.counts = [0 for _ in PARTITIONS]

    def read(self):
        for record in self.consumer.consume(10_000, 0.05):
            assert not record.error(), record.error()
            partition, found = record.partition(), (record.offset(), int(record.value()))
            assert found == (self.counts[partition],) * 2, (partition, found, self.counts)
            self.counts[partition] += 1


def delivered(error, _record):
    assert error is None, error


def write(numbers):
    for number, partition in itertools.product(numbers, PARTITIONS):
        producer.produce("orders", str(number), partition=partition, on_delivery=delivered)
    producer.poll(0)


stop = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stop.set())
producer, reader, count = Producer(SETTINGS | {"enable.idempotence": True}), Reader(), 0
while not stop.is_set():
    write(range(count, count + 5))
    count += 5
    reader.read()
    print("written", count, "read", min(reader.counts), flush=True)
assert producer.flush(60) == 0
# A duplicate of the last records would come before this one.
write([count])
assert producer.flush(60) == 0
for each in (reader, Reader()):
    while min(each.counts) <= count:
        each.read()
print("verified", sum(reader.counts), "records")
