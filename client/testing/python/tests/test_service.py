"""The secured service of the manual, from its own file."""

import os

import pytest
from confluent_kafka import KafkaError, Producer
from synod_testing import SynodError

pytestmark = pytest.mark.synod(apply=os.environ["SYNOD_TEST_SERVICE"], sasl=True, tls=True)

APPLES = b"\0\0\0\0\1\x0capples"


def send(synod, user, value):
    errors = []
    producer = Producer(
        {
            "bootstrap.servers": synod.brokers,
            "security.protocol": synod.protocol,
            "ssl.ca.location": synod.ca_file,
            "sasl.mechanism": "SCRAM-SHA-256",
            "sasl.username": user,
            "sasl.password": f"{user}-test-password",
        }
    )
    producer.produce("orders", value, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    return errors[0] and errors[0].code()


def test_only_the_shop_may_order_and_only_with_the_schema(synod):
    assert send(synod, "mailer", APPLES) == KafkaError.TOPIC_AUTHORIZATION_FAILED
    assert send(synod, "shop", b"pears") == KafkaError.INVALID_RECORD
    with pytest.raises(SynodError, match="fewer than 1 records"):
        synod.wait_for_records("orders", 1, timeout=0.2)
    assert send(synod, "shop", APPLES) is None
    synod.wait_for_records("orders", 1)
