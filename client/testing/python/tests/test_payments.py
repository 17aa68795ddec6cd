"""Examples of the fixture `synod`, with confluent-kafka."""

import json

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition


def pay(synod, *payment_ids):
    producer = Producer({"bootstrap.servers": synod.brokers, "enable.idempotence": True})
    for payment_id in payment_ids:
        producer.produce("payments", json.dumps({"id": payment_id, "cents": 500}))
    assert producer.flush(60) == 0


def consume_payments(synod, handle, count):
    """Handles payments until `count` of them are committed."""
    options = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": synod.brokers, **options})
    consumer.subscribe(["payments"])
    while count > 0:
        message = consumer.poll(60)
        handle(json.loads(message.value()))
        try:
            consumer.commit(message, asynchronous=False)
            count -= 1
        except KafkaException:
            pass  # The group continues from its last commit.
    consumer.close()


def test_failed_commit_charges_a_payment_twice(synod):
    charges = []
    pay(synod, "p1")
    synod.reject_commit()
    consume_payments(synod, lambda payment: charges.append(payment["cents"]), count=1)
    assert charges == [500, 500]


def test_charge_that_is_stored_under_its_payment_id_happens_once(synod):
    charges = {}  # A table with a unique key, or a payment provider's idempotency key.
    pay(synod, "p1")
    synod.reject_commit()
    consume_payments(synod, lambda payment: charges.setdefault(payment["id"], 500), count=1)
    assert sum(charges.values()) == 500
    assert synod.status()["pending"] == []


@pytest.mark.synod(brokers=3)
def test_payments_survive_the_death_of_their_leader(synod):
    pay(synod, "p1")
    synod.kill(synod.leader("payments"))
    pay(synod, "p2")
    seen = []
    consume_payments(synod, lambda payment: seen.append(payment["id"]), count=2)
    assert seen == ["p1", "p2"]


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_rejected_commit_repeats_a_payment_for_a_consumer_that_commits_by_itself(synod, protocol):
    pay(synod, "p1")
    synod.reject_commit("billing")
    options = {"group.id": "billing", "group.protocol": protocol, "auto.commit.interval.ms": 100}
    options |= {"bootstrap.servers": synod.brokers, "auto.offset.reset": "earliest"}
    consumer = Consumer(options)
    consumer.subscribe(["payments"])
    assert [consumer.poll(60).offset() for _ in range(2)] == [0, 0]
    synod.wait_for_group("billing")
    consumer.close()


def test_rejected_commit_fails_a_transaction(synod):
    producer = Producer({"bootstrap.servers": synod.brokers, "transactional.id": "biller"})
    consumer = Consumer({"bootstrap.servers": synod.brokers, "group.id": "billing"})
    pay(synod, "p1")
    consumer.subscribe(["payments"])
    while not consumer.assignment():
        consumer.poll(0.1)
    producer.init_transactions()
    producer.begin_transaction()
    synod.reject_commit("billing")
    offsets = [TopicPartition("payments", 0, 1)]
    with pytest.raises(KafkaException) as raised:
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
    assert raised.value.args[0].txn_requires_abort()
    consumer.close()
