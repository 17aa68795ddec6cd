"""The job "work": members of a share group that acknowledge each record as its value says."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from confluent_kafka import AcknowledgeType, ShareConsumer


def verdict(value: bytes, count: int) -> AcknowledgeType:
    """This client cannot renew a lock."""
    if value == b"poison" or (value == b"release" and count == 1):
        return AcknowledgeType.RELEASE
    return AcknowledgeType.REJECT if value == b"reject" else AcknowledgeType.ACCEPT


def run(bootstrap: str, job: dict[str, Any]) -> list[tuple[int, int, bool]]:
    deliveries: list[tuple[int, int, bool]] = []
    finished: set[int] = set()
    confirmed: set[int] = set()
    together = threading.Barrier(job.get("together", 1))

    def work(_worker: int) -> None:
        consumer = ShareConsumer(
            {
                "bootstrap.servers": bootstrap,
                "group.id": job["group"],
                "share.acknowledgement.mode": "explicit",
            }
        )
        consumer.subscribe([job["topic"]])
        is_first = True
        while len(finished) < job["count"]:
            records = consumer.poll(0.1)
            if not records:
                continue
            if is_first:
                together.wait()
                is_first = False
            last = []
            for record in records:
                if record.error():
                    raise RuntimeError(record.error())
                offset, count = record.offset(), record.delivery_count()
                deliveries.append((offset, count, offset in confirmed))
                time.sleep(job.get("seconds", 0))
                kind = verdict(record.value(), count)
                consumer.acknowledge(record, kind)
                if kind != AcknowledgeType.RELEASE or count == 5:
                    last.append(offset)
            if all(error is None for error in consumer.commit_sync().values()):
                confirmed.update(last)
                if "ready" in job:
                    Path(job["ready"]).touch()
            finished.update(last)
        consumer.close()

    with ThreadPoolExecutor() as pool:
        list(pool.map(work, range(job["workers"])))
    return deliveries
