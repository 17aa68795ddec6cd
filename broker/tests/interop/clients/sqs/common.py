"""Clients of the endpoints in SQS_ENDPOINTS, and `synod` commands for SYNOD_BROKERS."""

import itertools
import os
import subprocess
import time
import unittest
from contextlib import contextmanager

import boto3
from botocore.exceptions import ClientError

ENDPOINTS = os.environ["SQS_ENDPOINTS"].split(",")
# Versions with the query protocol have only the older name of this parameter.
IS_QUERY = boto3.__version__.startswith("1.26.")
SYSTEM_NAMES = "AttributeNames" if IS_QUERY else "MessageSystemAttributeNames"
ALL = {SYSTEM_NAMES: ["All"], "MessageAttributeNames": ["All"]}


class AnyBroker:
    """Sends each request to another broker than the one before."""

    def __init__(self, **options):
        clients = [boto3.client("sqs", endpoint_url=it, **options) for it in ENDPOINTS]
        self.clients = itertools.cycle(clients)

    def __getattr__(self, operation):
        return getattr(next(self.clients), operation)


def synod(line, data=b""):
    return subprocess.check_output(["synod", *line.split()], input=data).decode()


class Case(unittest.TestCase):
    @contextmanager
    def fails(self, code):
        with self.assertRaises(ClientError) as caught:
            yield
        found = caught.exception.response["Error"]["Code"]
        self.assertEqual(found.removeprefix("AWS.SimpleQueueService."), code, caught.exception)

    def becomes(self, read, expected):
        deadline = time.monotonic() + 60
        while (found := read()) != expected and time.monotonic() < deadline:
            time.sleep(0.02)
        self.assertEqual(found, expected)
