"""What boto3's users expect of SQS."""

import hashlib
import json
import socket
import time
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from urllib.parse import urlsplit

from common import ALL, ENDPOINTS, AnyBroker, Case, synod

sqs = AnyBroker()


class Queue:
    def __init__(self, name, **attributes):
        fifo = {"FifoQueue": "true"} if name.endswith(".fifo") else {}
        self.url = sqs.create_queue(QueueName=name, Attributes=attributes | fifo)["QueueUrl"]

    def __getattr__(self, operation):
        return lambda **options: getattr(sqs, operation)(QueueUrl=self.url, **options)

    def send(self, body, **options):
        return self.send_message(MessageBody=body, **options)

    def take(self, count=1, **options):
        options |= {"MaxNumberOfMessages": count, "WaitTimeSeconds": 20}
        return self.receive_message(**ALL, **options)["Messages"]

    def is_empty(self):
        return "Messages" not in self.receive_message()

    def delete(self, message):
        self.delete_message(ReceiptHandle=message["ReceiptHandle"])

    def hide(self, message, seconds):
        handle = message["ReceiptHandle"]
        self.change_message_visibility(ReceiptHandle=handle, VisibilityTimeout=seconds)

    def attributes(self):
        return self.get_queue_attributes(AttributeNames=["All"])["Attributes"]

    def counts(self):
        found = self.attributes()
        kinds = ["", "NotVisible", "Delayed"]
        return [int(found[f"ApproximateNumberOfMessages{it}"]) for it in kinds]

    def policy(self, count):
        arn = self.attributes()["QueueArn"]
        return json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": count})


def bodies(messages):
    return [it["Body"] for it in messages]


def entries(field, values):
    return [{"Id": str(index), field: it} for index, it in enumerate(values)]


class Queues(Case):
    def test_queue_is_created_again_only_with_the_same_attributes(self):
        queue = Queue("life", VisibilityTimeout="43200")
        self.assertEqual(urlsplit(queue.url).path.count("/"), 2)
        self.assertEqual(Queue("life").attributes()["VisibilityTimeout"], "43200")
        with self.fails("QueueAlreadyExists"):
            Queue("life", VisibilityTimeout="5")
        queue.set_queue_attributes(Attributes={"DelaySeconds": "7"})
        self.becomes(lambda: queue.attributes()["DelaySeconds"], "7")
        queue.tag_queue(Tags={"team": "a", "tier": "b"})
        self.becomes(lambda: queue.list_queue_tags().get("Tags"), {"team": "a", "tier": "b"})
        with self.fails("NonExistentQueue"):
            sqs.get_queue_url(QueueName="missing")

    def test_queues_are_listed_in_pages(self):
        for name in "abc":
            Queue(f"page-{name}").attributes()
        first = sqs.list_queues(QueueNamePrefix="page", MaxResults=1)
        options = {"QueueNamePrefix": "page", "NextToken": first["NextToken"]}
        self.becomes(lambda: [it[-1] for it in sqs.list_queues(**options)["QueueUrls"]], ["b", "c"])

    def test_old_handle_affects_nothing_after_a_purge_or_a_new_queue(self):
        queue = Queue("purged")
        queue.send("held")
        [held] = queue.take()
        queue.send("waiting")
        queue.send("delayed", DelaySeconds=900)
        self.becomes(queue.counts, [1, 1, 1])
        queue.purge_queue()
        self.becomes(queue.counts, [0, 0, 0])
        queue.send("new")
        queue.delete(held)
        self.assertEqual(bodies(queue.take(10)), ["new"])
        queue.delete_queue()
        for _ in ENDPOINTS:
            listing = sqs.list_queues
            self.becomes(lambda it=listing: it(QueueNamePrefix="purged").get("QueueUrls"), None)
        queue = Queue("purged")
        queue.send("same offset")
        [message] = queue.take()
        with self.fails("ReceiptHandleIsInvalid"):
            queue.delete(held)
        queue.hide(message, 0)
        self.assertEqual(bodies(queue.take()), ["same offset"])

    def test_dead_letter_keeps_its_id_and_is_redriven(self):
        dead = Queue("dead")
        queue = Queue("failing", RedrivePolicy=dead.policy(2))
        body = "x" * 2**20
        sent = queue.send(body)
        for _ in range(2):
            queue.hide(queue.take()[0], 0)
        [letter] = dead.take(VisibilityTimeout=0)
        self.assertEqual((letter["MessageId"], letter["Body"]), (sent["MessageId"], body))
        self.assertNotIn("MessageAttributes", letter)
        self.assertTrue(queue.is_empty())
        self.assertRegex(dead.list_dead_letter_source_queues()["queueUrls"][0], "/failing$")
        synod("queue redrive failing")
        self.assertEqual(bodies(queue.take()), [body])
        self.assertTrue(dead.is_empty())

    def test_kafka_clients_share_the_queue(self):
        queue = Queue("shared")
        synod("produce shared --header trace=1", b"text\n\xff\n")
        [text], [binary] = queue.take(), queue.take()
        uuid.UUID(text["MessageId"])
        self.assertEqual(text["MessageAttributes"]["trace"]["StringValue"], "1")
        self.assertEqual(bodies([text, binary]), ["text", "/w=="])
        self.assertIn("synod-body-encoding", binary["MessageAttributes"])
        queue.send("from boto3")
        self.assertEqual(synod("queue work shared --count 1 -- cat"), "from boto3")

    def test_receives_from_many_partitions_deliver_each_message_once(self):
        synod("queue create wide --partitions 6")
        queue = Queue("wide")
        synod("produce wide --key-delimiter :", b"".join(b"%d:%d\n" % (n, n) for n in range(30)))
        with ThreadPoolExecutor(5) as pool:
            messages = list(pool.map(lambda _: queue.take()[0], range(30)))
        self.assertEqual(sorted(map(int, bodies(messages))), list(range(30)))
        self.assertEqual({it["Attributes"]["ApproximateReceiveCount"] for it in messages}, {"1"})


class Messages(Case):
    def test_body_and_attributes_arrive_unchanged(self):
        queue, body = Queue("content"), 'Grüße "<&>"\r\n\U0001f600'
        attributes = {
            "a.text": {"DataType": "String", "StringValue": "é"},
            "number": {"DataType": "Number.int", "StringValue": "7"},
            "bytes": {"DataType": "Binary", "BinaryValue": b"\0\xff"},
        }
        sent = queue.send(body, MessageAttributes=attributes)
        [message] = queue.take()
        self.assertEqual((message["Body"], message["MessageAttributes"]), (body, attributes))
        self.assertEqual(message["MD5OfBody"], hashlib.md5(body.encode()).hexdigest())
        hashed = b"\0\0\0\6a.text\0\0\0\6String\1\0\0\0\2\xc3\xa9"
        hashed += b"\0\0\0\5bytes\0\0\0\6Binary\2\0\0\0\2\0\xff"
        hashed += b"\0\0\0\6number\0\0\0\nNumber.int\1\0\0\0\x017"
        self.assertEqual(sent["MD5OfMessageAttributes"], hashlib.md5(hashed).hexdigest())
        for field in ["MessageId", "MD5OfMessageAttributes"]:
            self.assertEqual(message[field], sent[field])
        queue.delete(message)
        queue.delete(message)
        self.becomes(queue.counts, [0, 0, 0])

    def test_message_is_hidden_for_its_delay_and_its_visibility_timeout(self):
        queue, began = Queue("hidden"), time.monotonic()
        sent = queue.send("job", DelaySeconds=1)
        self.assertEqual(queue.take(VisibilityTimeout=1)[0]["MessageId"], sent["MessageId"])
        self.assertGreater(time.monotonic() - began, 0.99)
        [message] = queue.take()
        self.assertGreater(time.monotonic() - began, 1.99)
        queue.hide(message, 43200)
        self.assertTrue(queue.is_empty())

    def test_deliveries_are_unlimited_without_a_redrive_policy(self):
        queue = Queue("unlimited")
        queue.send("job")
        for count in range(1, 301):
            [message] = queue.take(VisibilityTimeout=0)
            self.assertEqual(message["Attributes"]["ApproximateReceiveCount"], str(count))

    def test_entries_of_a_batch_fail_alone(self):
        queue = Queue("batches")
        sent = queue.send_message_batch(Entries=entries("MessageBody", ["a", "\0", "b"]))
        self.assertEqual([it["Id"] for it in sent["Failed"]], ["1"])
        first, second = (it["ReceiptHandle"] for it in queue.take(10))
        forged = [second[:at] + "AB"[it == "A"] + second[at + 1 :] for at, it in enumerate(second)]
        for start in range(0, len(forged), 8):
            handles = [first, "nonsense", *forged[start : start + 8]]
            result = queue.delete_message_batch(Entries=entries("ReceiptHandle", handles))
            self.assertEqual(result["Successful"], [{"Id": "0"}])
            self.assertEqual({it["Code"] for it in result["Failed"]}, {"ReceiptHandleIsInvalid"})
        entry = {"Id": "0", "ReceiptHandle": second, "VisibilityTimeout": 0}
        queue.change_message_visibility_batch(Entries=[entry])
        self.assertEqual(bodies(queue.take(10)), ["b"])

    def test_fifo_group_stays_in_order_without_duplicates(self):
        queue = Queue("ordered.fifo", ContentBasedDeduplication="true")
        sent = [queue.send(it, MessageGroupId=it[0]) for it in ["a1", "a2", "b1", "a1"]]
        for field in ["MessageId", "SequenceNumber"]:
            self.assertEqual(sent[0][field], sent[3][field])
        first = queue.take(10, ReceiveRequestAttemptId="attempt")
        self.assertEqual(bodies(first), ["a1", "b1"])
        self.assertEqual(bodies(queue.take(10, ReceiveRequestAttemptId="attempt")), ["a1", "b1"])
        self.assertTrue(queue.is_empty())
        queue.hide(first[0], 0)
        with self.fails("InvalidParameterValue"):
            queue.delete(first[0])
        for expected in ["a1", "a2"]:
            [message] = queue.take(10)
            self.assertEqual(message["Body"], expected)
            queue.delete(message)
        queue.send("a1", MessageGroupId="other")
        self.assertTrue(queue.is_empty())

    def test_poll_of_a_closed_connection_takes_no_message(self):
        queue, endpoint = Queue("abandoned", VisibilityTimeout="3600"), urlsplit(ENDPOINTS[0])
        body = json.dumps({"QueueUrl": queue.url, "WaitTimeSeconds": 20})
        head = f"X-Amz-Target: AmazonSQS.ReceiveMessage\r\nContent-Length: {len(body)}"
        with socket.create_connection((endpoint.hostname, endpoint.port)) as poll:
            poll.sendall(f"POST / HTTP/1.1\r\n{head}\r\n\r\n{body}".encode())
            self.assertNotIn("Messages", queue.receive_message(WaitTimeSeconds=1))
            poll.shutdown(socket.SHUT_WR)
            self.assertEqual(poll.recv(1), b"")
        queue.send("job")
        self.assertEqual(queue.take()[0]["Attributes"]["ApproximateReceiveCount"], "1")


class BadInput(Case):
    def test_invalid_parameters_get_the_errors_of_sqs(self):
        queue, fifo = Queue("strict"), Queue("strict.fifo")

        def batch(values):
            return queue.send_message_batch(Entries=entries("MessageBody", values))

        for code, call in [
            ("InvalidParameterValue", lambda: Queue("a/b")),
            ("InvalidParameterValue", lambda: Queue("__consumer_offsets")),
            ("InvalidParameterValue", lambda: Queue("new", RedrivePolicy=fifo.policy(1))),
            ("InvalidAttributeName", lambda: Queue("new", Colour="red")),
            ("InvalidAttributeValue", lambda: Queue("new", VisibilityTimeout="43201")),
            ("UnsupportedOperation", lambda: Queue("new", KmsMasterKeyId="key")),
            ("UnsupportedOperation", lambda: queue.remove_permission(Label="label")),
            ("InvalidParameterValue", lambda: queue.send("x" * (2**20 + 1))),
            ("InvalidParameterValue", lambda: queue.send("x" * 2**23)),
            ("InvalidParameterValue", lambda: queue.send("x", DelaySeconds=901)),
            ("InvalidParameterValue", lambda: queue.take(11)),
            ("InvalidParameterValue", lambda: queue.take(VisibilityTimeout=-1)),
            ("MissingParameter", lambda: fifo.send("x")),
            ("InvalidParameterValue", lambda: fifo.send("x", MessageGroupId="a")),
            ("EmptyBatchRequest", lambda: batch([])),
            ("TooManyEntriesInBatchRequest", lambda: batch(["x"] * 11)),
            ("BatchRequestTooLong", lambda: batch(["x" * 600_000] * 2)),
        ]:
            with self.subTest(line=call.__code__.co_firstlineno), self.fails(code):
                call()
        self.assertEqual((queue.counts(), fifo.counts()), ([0, 0, 0], [0, 0, 0]))
        self.assertNotIn("QueueUrls", sqs.list_queues(QueueNamePrefix="new"))

    def test_malformed_requests_name_their_cause(self):
        target = {"X-Amz-Target": "AmazonSQS.ListQueues"}
        connection = HTTPConnection(urlsplit(ENDPOINTS[0]).netloc)
        for headers, body, status, text in [
            ({}, b"Action=ListQueues", 400, "only the JSON protocol"),
            (target, b"{", 400, "SerializationException"),
            (target, b"[" * 100_000, 400, "SerializationException"),
            (target, "{}".encode("utf-16"), 400, "SerializationException"),
            ({"X-Amz-Target": "AmazonSQS.Other"}, b"{}", 400, "InvalidAction"),
            (target | {"Origin": "http://page.test"}, b"{}", 403, "MissingAuthenticationToken"),
        ]:
            connection.request("POST", "/", body, headers)
            response = connection.getresponse()
            self.assertIn(text, response.read().decode())
            self.assertEqual(response.status, status)
        connection.close()


unittest.main()
