"""Access keys, ACLs and quotas over TLS. `synod` runs as a super user."""

import datetime
import json
import time
import unittest
from unittest.mock import patch

from botocore import UNSIGNED
from botocore.config import Config
from common import IS_QUERY, AnyBroker, Case, synod


def client(key):
    return AnyBroker(aws_access_key_id=key["id"], aws_secret_access_key=key["secret"])


def new_key(user):
    return json.loads(synod(f"access-key create {user} --json"))


admin = client(new_key("admin"))


class Security(Case):
    def test_only_a_current_signature_of_an_existing_key_is_accepted(self):
        key = new_key("ann")
        client(key).list_queues()
        self.assertNotIn(key["secret"], synod("access-key list --json"))
        with self.fails("MissingAuthenticationToken"):
            AnyBroker(config=Config(signature_version=UNSIGNED)).list_queues()
        with self.fails("InvalidClientTokenId"):
            AnyBroker().list_queues()
        with self.fails("SignatureDoesNotMatch"):
            client(key | {"secret": "wrong"}).list_queues()
        earlier = datetime.datetime.now(datetime.UTC) - datetime.timedelta(minutes=16)
        clock = patch("botocore.auth.get_current_datetime", lambda: earlier)
        if IS_QUERY:
            clock = patch("botocore.auth.datetime", **{"datetime.utcnow.return_value": earlier})
        with clock, self.fails("SignatureDoesNotMatch"):
            client(key).list_queues()

        def change_body(request, **_):
            request.body = request.body.replace(*(["one", "two"] if IS_QUERY else [b"one", b"two"]))

        changed = client(key)
        changed.meta.events.register("before-send", change_body)
        with self.fails("SignatureDoesNotMatch"):
            changed.list_queues(QueueNamePrefix="one")
        synod(f"access-key delete {key['id']}")
        with self.fails("InvalidClientTokenId"):
            client(key).list_queues()

    def test_each_operation_needs_its_acls(self):
        queue = {"QueueUrl": admin.create_queue(QueueName="private")["QueueUrl"]}
        self.assertRegex(queue["QueueUrl"], "^https://")
        writer, reader = client(new_key("writer")), client(new_key("reader"))
        self.assertNotIn("QueueUrls", writer.list_queues())
        synod("acl allow writer --topic private --operation write")
        synod("acl allow reader --topic private --group private --operation read")
        writer.send_message(**queue, MessageBody="job", DelaySeconds=1)
        [message] = reader.receive_message(**queue, WaitTimeSeconds=20)["Messages"]
        receipt = queue | {"ReceiptHandle": message["ReceiptHandle"]}
        for call in [
            lambda: writer.receive_message(**queue),
            lambda: writer.delete_message(**receipt),
            lambda: writer.purge_queue(**queue),
            lambda: writer.create_queue(QueueName="other"),
            lambda: reader.send_message(**queue, MessageBody="job"),
            lambda: reader.set_queue_attributes(**queue, Attributes={"DelaySeconds": "1"}),
            lambda: reader.delete_queue(**queue),
        ]:
            with self.subTest(line=call.__code__.co_firstlineno), self.fails("AccessDenied"):
                call()
        reader.delete_message(**receipt)

    def test_encryption_is_accepted_because_the_operator_declares_it(self):
        wanted = {"SqsManagedSseEnabled": "true"}
        url = admin.create_queue(QueueName="encrypted", Attributes=wanted)["QueueUrl"]
        found = admin.get_queue_attributes(QueueUrl=url, AttributeNames=list(wanted))
        self.assertEqual(found["Attributes"], wanted)

    def test_quota_slows_its_user_down(self):
        url = admin.create_queue(QueueName="limited")["QueueUrl"]
        synod("acl allow greedy --topic limited --operation write")
        synod("quota set --for-user greedy producer_byte_rate=100000")
        greedy, began = client(new_key("greedy")), time.monotonic()
        # The second message exceeds the burst, so the third waits.
        for _ in range(3):
            greedy.send_message(QueueUrl=url, MessageBody="x" * 650_000)
        self.assertGreater(time.monotonic() - began, 1)


unittest.main()
