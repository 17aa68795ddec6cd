#!/usr/bin/env python3
"""Measure how closely ten workers on three brokers keep to the limits of a queue.

Five workers are `synod queue work`, and five use the SQS API. Prints one line of JSON for each case.
"""

import argparse
import http.client
import json
import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

WORKERS_OF_EACH_KIND = 5
PARTITION_COUNT = 6

# The time in which all workers join. It is not measured.
RAMP_UP_SECONDS = 3

CASES = ["--max-rate=1", "--max-rate=20", "--max-rate=200", "--max-in-flight=1"]


def work_over_sqs(queue: str, log: Path, end: float) -> None:
    connection = http.client.HTTPConnection(urlsplit(os.environ["AWS_ENDPOINT_URL_SQS"]).netloc)

    def call(operation: str, **fields: object) -> Any:
        body = json.dumps({"QueueUrl": f"/000000000000/{queue}"} | fields)
        connection.request("POST", "/", body, {"x-amz-target": f"AmazonSQS.{operation}"})
        response = connection.getresponse()
        if response.status != 200:
            raise RuntimeError(response.read())
        return json.load(response)

    while time.time() < end:
        for message in call("ReceiveMessage", WaitTimeSeconds=1).get("Messages", []):
            subprocess.run(["sh", "-c", job(log)], check=True)
            call("DeleteMessage", ReceiptHandle=message["ReceiptHandle"])


def job(log: Path) -> str:
    """A command that logs its start and its end."""
    return f"date '+%s.%N 1' >> {log}; date '+%s.%N -1' >> {log}"


def measure(synod: str, case: str, seconds: float, directory: Path) -> dict[str, object]:
    queue = case.strip("-").replace("=", "-")
    log = directory / queue
    create = [synod, "queue", "create", queue, f"--partitions={PARTITION_COUNT}", case]
    subprocess.run(create, check=True, stdout=subprocess.DEVNULL)
    jobs = "".join(f"{number}:job\n" for number in range(int(500 * (seconds + RAMP_UP_SECONDS))))
    subprocess.run([synod, "produce", queue, "-K", ":"], input=jobs.encode(), check=True)
    start = time.time() + RAMP_UP_SECONDS
    end = start + seconds
    work = [synod, "queue", "work", queue, "--", "sh", "-c", job(log)]
    processes = [subprocess.Popen(work) for _ in range(WORKERS_OF_EACH_KIND)]
    try:
        with ThreadPoolExecutor(WORKERS_OF_EACH_KIND) as pool:
            list(pool.map(lambda _: work_over_sqs(queue, log, end), range(WORKERS_OF_EACH_KIND)))
    finally:
        for process in processes:
            process.terminate()
        for process in processes:
            process.wait()
    started = running = most = 0
    for at, change in sorted(tuple(map(float, it.split())) for it in log.read_text().splitlines()):
        running += int(change)
        most = max(most, running)
        started += change > 0 and start <= at < end
    return {"case": case, "jobs_per_second": round(started / seconds, 2), "most_at_once": most}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("synod", metavar="BINARY")
    parser.add_argument("--seconds", type=float, default=20, help="measure this long (20)")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.inside:
        dev = [options.synod, "dev", "--brokers=3", "--", sys.executable, *sys.argv, "--inside"]
        os.execvp(options.synod, dev)
    with tempfile.TemporaryDirectory(prefix="limits-") as directory:
        for case in CASES:
            figures = measure(options.synod, case, options.seconds, Path(directory))
            print(json.dumps(figures), flush=True)


if __name__ == "__main__":
    main()
