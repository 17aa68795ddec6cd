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

import boto3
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

    def test_queue_has_up_to_fifty_tags(self):
        queue, tags = Queue("tagged"), {f"{n:0128}": "<" * 256 for n in range(50)}
        queue.tag_queue(Tags=tags)
        for _ in ENDPOINTS:
            self.becomes(lambda: queue.list_queue_tags().get("Tags"), tags)
        with self.fails("InvalidParameterValue"):
            queue.tag_queue(Tags={"one": "more"})

    def test_dead_letter_queue_chooses_its_sources(self):
        arn = Queue("allowed").attributes()["QueueArn"]
        policy = {"redrivePermission": "byQueue", "sourceQueueArns": [arn]}
        dead = Queue("selective", RedriveAllowPolicy=json.dumps(policy))
        self.assertEqual(json.loads(dead.attributes()["RedriveAllowPolicy"]), policy)
        Queue("allowed").set_queue_attributes(Attributes={"RedrivePolicy": dead.policy(1)})
        with self.fails("InvalidParameterValue"):
            Queue("excluded", RedrivePolicy=dead.policy(1))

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

    @unittest.skipUnless(hasattr(sqs, "start_message_move_task"), "this boto3 has no such tasks")
    def test_move_task_returns_dead_letters(self):
        dead = Queue("moved-dead")
        queue = Queue("moved", RedrivePolicy=dead.policy(1))
        queue.send("job")
        queue.hide(queue.take()[0], 0)
        self.becomes(dead.counts, [1, 0, 0])
        source = {"SourceArn": dead.attributes()["QueueArn"]}
        handle = sqs.start_message_move_task(**source, MaxNumberOfMessagesPerSecond=9)["TaskHandle"]
        self.assertEqual(queue.take()[0]["Attributes"]["ApproximateReceiveCount"], "1")

        def progress():
            tasks = sqs.list_message_move_tasks(**source).get("Results", [])
            return [(it["Status"], it["ApproximateNumberOfMessagesMoved"]) for it in tasks]

        self.becomes(progress, [("COMPLETED", 1)])
        with self.fails("ResourceNotFoundException"):
            sqs.cancel_message_move_task(TaskHandle=handle)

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
        self.assertEqual(bodies(first), ["a1", "a2", "b1"])
        self.assertEqual(bodies(queue.take(10, ReceiveRequestAttemptId="attempt")), bodies(first))
        queue.hide(first[1], 0)
        self.assertTrue(queue.is_empty(), "its predecessor is still in flight")
        queue.hide(first[0], 0)
        with self.fails("InvalidParameterValue"):
            queue.delete(first[0])
        for expected in ["a1", "a2"]:
            [message] = queue.take()
            self.assertEqual(message["Body"], expected)
            queue.delete(message)
        queue.send("a1", MessageGroupId="other")
        self.assertTrue(queue.is_empty())

    def test_fifo_order_and_deduplication_outlast_a_change_of_the_delay(self):
        queue = Queue("late.fifo", ContentBasedDeduplication="true", DelaySeconds="900")
        queue.send("1", MessageGroupId="a")
        self.becomes(queue.counts, [0, 0, 1])
        self.assertTrue(queue.is_empty())
        queue.set_queue_attributes(Attributes={"DelaySeconds": "0"})
        for body in "21":
            queue.send(body, MessageGroupId="a")
        self.assertEqual(bodies(queue.take(10)), ["1", "2"])

    def test_fifo_dead_letter_can_be_sent_back(self):
        dead = Queue("letters.fifo")
        queue = Queue("source.fifo", RedrivePolicy=dead.policy(1))
        sent = queue.send("job", MessageGroupId="a", MessageDeduplicationId="one")
        queue.hide(queue.take()[0], 0)
        found = dead.take()[0]["Attributes"]
        self.assertEqual(found["MessageDeduplicationId"], sent["MessageId"])
        ids = {it: found[it] for it in ["MessageGroupId", "MessageDeduplicationId"]}
        queue.send("job", **ids)
        self.assertEqual(bodies(queue.take()), ["job"])

    def test_older_handle_deletes_a_message_which_then_is_no_dead_letter(self):
        dead = Queue("unused")
        queue = Queue("slow", RedrivePolicy=dead.policy(2))
        queue.send("job")
        [first] = queue.take(VisibilityTimeout=0)
        queue.take(VisibilityTimeout=1)
        self.becomes(lambda: queue.counts()[1], 0)
        queue.delete(first)
        self.assertTrue(queue.is_empty())
        queue.send("failing")
        for _ in range(2):
            queue.hide(queue.take()[0], 0)
        self.assertEqual(bodies(dead.take(10)), ["failing"])

    def test_dead_letter_keeps_its_receive_count_and_the_trace_of_its_request(self):
        dead = Queue("traces")
        queue = Queue("traced", RedrivePolicy=dead.policy(2))
        client = boto3.client("sqs", endpoint_url=ENDPOINTS[0])
        client.meta.events.register(
            "before-sign", lambda request, **_: request.headers.add_header("X-Amzn-Trace-Id", "R=1")
        )
        client.send_message(QueueUrl=queue.url, MessageBody="job")
        for _ in range(2):
            queue.take(VisibilityTimeout=0)
        self.assertTrue(queue.is_empty())
        found = dead.take()[0]["Attributes"]
        self.assertEqual((found["ApproximateReceiveCount"], found["AWSTraceHeader"]), ("3", "R=1"))

    def test_failing_message_does_not_starve_the_others(self):
        queue = Queue("poisoned")
        queue.send_message_batch(Entries=entries("MessageBody", ["bad", *"12345678"]))
        seen = []
        for _ in range(20):
            [message] = queue.take()
            seen.append(message["Body"])
            queue.hide(message, 0) if message["Body"] == "bad" else queue.delete(message)
        self.assertEqual([it for it in seen if it != "bad"], list("12345678"))
        self.assertIn("bad", seen[1 : seen.index("8")])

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

        incomplete = {"Id": "0", "MessageBody": "x", "MessageDeduplicationId": "a"}
        whole = incomplete | {"Id": "1", "MessageGroupId": "a"}
        for code, call in [
            ("InvalidParameterValue", lambda: Queue("a/b")),
            ("InvalidParameterValue", lambda: Queue("__consumer_offsets")),
            ("InvalidParameterValue", lambda: Queue("new", RedrivePolicy=fifo.policy(1))),
            ("InvalidAttributeName", lambda: Queue("new", Colour="red")),
            ("InvalidAttributeValue", lambda: Queue("new", VisibilityTimeout="43201")),
            ("UnsupportedOperation", lambda: Queue("new", KmsMasterKeyId="key")),
            ("UnsupportedOperation", lambda: Queue("new", SqsManagedSseEnabled="true")),
            ("UnsupportedOperation", lambda: queue.remove_permission(Label="label")),
            ("InvalidParameterValue", lambda: queue.send("x" * (2**20 + 1))),
            ("InvalidParameterValue", lambda: queue.send("x" * 2**23)),
            ("InvalidParameterValue", lambda: queue.send("x", DelaySeconds=901)),
            ("InvalidParameterValue", lambda: queue.take(11)),
            ("InvalidParameterValue", lambda: queue.take(VisibilityTimeout=-1)),
            ("MissingParameter", lambda: fifo.send("x")),
            ("InvalidParameterValue", lambda: fifo.send("x", MessageGroupId="a")),
            ("MissingParameter", lambda: fifo.send_message_batch(Entries=[whole, incomplete])),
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
            ({}, b"", 400, "<Code>MissingAction</Code>"),
            ({}, b"Action=Other", 400, "<Code>InvalidAction</Code>"),
            ({"Origin": "http://page.test"}, b"Action=ListQueues", 403, "MissingAuthentication"),
            (target, b'{"MaxResults": 0}', 400, "#InvalidParameterValueException"),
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
        for path, status in [("/?Action=ListQueues", 403), ("/readyz", 200)]:
            connection.request("GET", path)
            response = connection.getresponse()
            self.assertEqual(response.status, status, response.read())
        connection.close()


unittest.main()
