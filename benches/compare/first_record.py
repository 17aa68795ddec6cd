#!/usr/bin/env python3
"""Measure the time from the launch of a test cluster to the first record that a group receives.

`synod dev` and one Kafka node take turns, under librdkafka at its defaults. Kafka has no rebalance
delay and four partitions of offsets, and its time includes the formatting of its directory. It runs
with the JVM options of its start script, and with some that favour a quick start and little memory.
Memory is the proportional set size (PSS) of all the cluster's processes at that moment.
"""

import argparse
import importlib
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any

REPOSITORY = Path(__file__).resolve().parents[2]
ORACLE = REPOSITORY / "broker/tests/oracle/oracle"
JARS = Path(os.environ.get("TEST_ORACLE_DIR") or REPOSITORY / "target/oracle") / "jars"
REQUIREMENTS = REPOSITORY / "broker/tests/interop/clients/python/confluent-kafka.txt"
TIMEOUT_SECONDS = 120

KAFKA_PROPERTIES = """
process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://127.0.0.1:{0},CONTROLLER://127.0.0.1:{1}
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:{1}
log.dirs={2}/data
offsets.topic.replication.factor=1
offsets.topic.num.partitions=4
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
group.initial.rebalance.delay.ms=0
"""

JVM_OPTIONS = {
    "Kafka": "-Xms1G -Xmx1G -XX:+UseG1GC -XX:MaxGCPauseMillis=20 "
    "-XX:InitiatingHeapOccupancyPercent=35 -XX:MaxInlineLevel=15",
    "Kafka, tuned": "-Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1",
}

# The bootstrap address, and the id of the process that has started all others.
Started = tuple[str, int]
Start = Callable[[], AbstractContextManager[Started]]


@contextmanager
def synod(binary: Path) -> Iterator[Started]:
    with subprocess.Popen([binary, "dev", "--json"], stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout
            yield json.loads(process.stdout.readline())["brokers"], process.pid
        finally:
            process.terminate()


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        held = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [listener.getsockname()[1] for listener in held]


def is_listening(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def kafka(jvm_options: str) -> Iterator[Started]:
    with tempfile.TemporaryDirectory() as directory:
        port, controller = free_ports(2)
        properties = Path(directory, "server.properties")
        properties.write_text(KAFKA_PROPERTIES.format(port, controller, directory))
        formatter = ["kafka.tools.StorageTool", "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c"]
        subprocess.run([ORACLE, "tool", *formatter, properties], capture_output=True, check=True)
        logging = f"-Dlog4j2.configurationFile=file:{ORACLE.with_name('log4j2.properties')}"
        command = ["java", *jvm_options.split(), logging, "-cp", f"{JARS}/*"]
        command += ["kafka.Kafka", str(properties)]
        with (
            open(Path(directory, "log"), "w") as log,
            subprocess.Popen(command, stdout=log, stderr=log) as process,
        ):
            try:
                while not is_listening(port):
                    if process.poll() is not None:
                        sys.exit(f"Kafka has ended:\n{Path(log.name).read_text()}")
                    time.sleep(0.01)
                yield f"127.0.0.1:{port}", process.pid
            finally:
                process.kill()


def memory_size(process: int) -> int:
    lines = Path(f"/proc/{process}/smaps_rollup").read_text().splitlines()
    own = next(int(line.split()[1]) for line in lines if line.startswith("Pss:")) * 1024
    lists = Path(f"/proc/{process}/task").glob("*/children")
    return own + sum(memory_size(int(id)) for path in lists for id in path.read_text().split())


def measure(client: Any, start: Start) -> tuple[float, int]:
    began = time.monotonic()
    with start() as (address, process):
        producer = client.Producer({"bootstrap.servers": address})
        producer.produce("orders", b"apples")
        producer.flush(TIMEOUT_SECONDS)
        group = {"group.id": "billing", "auto.offset.reset": "earliest"}
        consumer = client.Consumer({"bootstrap.servers": address, **group})
        consumer.subscribe(["orders"])
        record = consumer.poll(TIMEOUT_SECONDS)
        result = time.monotonic() - began, memory_size(process)
        if record is None or record.value() != b"apples":
            sys.exit("the record has not arrived")
        consumer.close()
        del producer
        return result


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--rounds", type=int, default=7)
    options = parser.parse_args()
    subprocess.run([ORACLE, "jars"], check=True)
    with tempfile.TemporaryDirectory() as modules:
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--root-user-action=ignore"]
        subprocess.run([*pip, "--target", modules, "-r", REQUIREMENTS], check=True)
        sys.path.insert(0, modules)
        client = importlib.import_module("confluent_kafka")
        systems: dict[str, Start] = {"Synod": partial(synod, options.binary)}
        systems |= {name: partial(kafka, flags) for name, flags in JVM_OPTIONS.items()}
        runs: dict[str, list[tuple[float, int]]] = {name: [] for name in systems}
        for _ in range(options.rounds):
            for name, start in systems.items():
                runs[name].append(measure(client, start))
    print(f"{'':14}{'ms':>8}{'MiB':>8}")
    for name, results in runs.items():
        seconds = median(seconds for seconds, _ in results)
        size = median(size for _, size in results)
        print(f"{name:14}{seconds * 1000:8.0f}{size / 2**20:8.1f}")


if __name__ == "__main__":
    main()
