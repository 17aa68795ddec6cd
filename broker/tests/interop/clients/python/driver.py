"""The job loop that the Python drivers share: JSON in, JSON out, bytes as base64."""

import base64
import json
import os
import ssl
import sys
import time
from collections.abc import Iterator


def unpack(data):
    return None if data is None else base64.b64decode(data)


def pack(data):
    return None if data is None else base64.b64encode(data).decode("ascii")


def unpack_record(record):
    record["key"] = unpack(record["key"])
    record["value"] = unpack(record["value"])
    record["headers"] = [(name, unpack(value)) for name, value in record["headers"]]
    return record


def pack_record(topic, partition, offset, key, value, headers, timestamp):
    return {
        "topic": topic,
        "partition": partition,
        "offset": offset,
        "key": pack(key),
        "value": pack(value),
        "headers": [[name, pack(header)] for name, header in headers or []],
        "timestamp": timestamp,
    }


def until(condition):
    """Tells whether the condition holds, now or soon: metadata may lag behind an answer."""
    deadline = time.monotonic() + 30
    while not condition():
        if time.monotonic() > deadline:
            return False
    return True


class Reader:
    """What a group's member has read and is to commit.

    With "commit" in its job, a member commits after that many records and goes on reading without
    another word; with "want", it is done after that many, which it then commits."""

    def __init__(self, job):
        self.places, self.job, self.told = {}, job, False

    def add(self, partition, offset):
        """Takes a record; tells what to commit now, if anything, as offsets by partition."""
        if self.told:
            return None
        self.places[(partition, offset)] = True
        if len(self.places) < self.job.get("commit", self.job.get("want")):
            return None
        self.told = True
        nexts = {}
        for partition, offset in self.places:
            nexts[partition] = max(nexts.get(partition, 0), offset + 1)
        return nexts

    def done(self):
        return self.told and "want" in self.job

    def result(self):
        return [list(place) for place in self.places]


def rounds(job: dict[str, str]) -> Iterator[None]:
    """Once, and then at a slow pace until the file "until" is there, if the job names one."""
    yield
    while "until" in job and not os.path.exists(job["until"]):
        time.sleep(0.1)
        yield


def token(job: dict[str, str]) -> str:
    with open(job["token"]) as file:
        return file.read()


def security(job: dict[str, str], tokens: object) -> dict[str, object]:
    """The settings of a job "secured", as kafka-python and aiokafka both call them."""
    context = ssl.create_default_context(cafile=job["authority"])
    if "identity" in job:
        context.load_cert_chain(job["identity"])
    return {
        "bootstrap_servers": job["address"],
        "client_id": job["value"],
        "security_protocol": job["protocol"],
        "ssl_context": context if job["protocol"].endswith("SSL") else None,
        "sasl_mechanism": job.get("mechanism"),
        "sasl_plain_username": job.get("user"),
        "sasl_plain_password": job.get("password"),
        "sasl_oauth_token_provider": tokens,
    }


def run(handlers):
    """Does every job with `handlers[job["do"]](bootstrap, job)`."""
    request = json.load(sys.stdin)
    results = []
    for job in request["jobs"]:
        if "records" in job:
            job["records"] = [unpack_record(record) for record in job["records"]]
        results.append(handlers[job["do"]](request["bootstrap"], job))
    json.dump(results, sys.stdout)
