"""Tests of the image: `docker run`, Testcontainers and compose files."""

import json
import time
from pathlib import Path

import tools
from binary import Binary
from files import write
from process import REPOSITORY, expect, report, run

from smoke.client import Client, report_first_record
from smoke.engine import Container, Engine

COMPOSE_FILES = [
    *sorted(REPOSITORY.glob("deploy/compose/*.yml")),
    Path(__file__).with_name("kafka.yml"),
]

# What org.testcontainers.kafka.KafkaContainer 1.21.3 and 2.0.1 give a container.
STARTER = "/tmp/testcontainers_start.sh"
TESTCONTAINERS_COMMAND = ["sh", "-c", f"while [ ! -f {STARTER} ]; do sleep 0.1; done; {STARTER}"]
TESTCONTAINERS_ENVIRONMENT = {
    "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9094",
    "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
    "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER",
    "KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": (
        "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"
    ),
    "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": "9223372036854775807",
    "KAFKA_NODE_ID": "1",
    "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": "1",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": "1",
    "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": "1",
}


def docker_compose() -> Path:
    return tools.conda("docker-compose", "docker-compose=5.5.1") / "bin/docker-compose"


def defaults(binary: Binary, archive: Path) -> None:
    start = time.monotonic()
    engine = Engine(binary, archive)
    engine.publish(9092, "synod", 9092)
    broker, client = Container(engine, "synod"), Client()
    broker.wait_until_healthy()
    client.round_trip()
    report_first_record(archive, start)
    expect(Path(f"/proc/{broker.broker_pid()}").stat().st_uid != 0, "the broker runs as root")
    broker.execute("bash", "-c", "echo > /dev/tcp/localhost/9092")
    broker.execute("nc", "-z", "localhost", "9092")
    broker.stop()
    expect(not broker.succeeds(*broker.health_check[1:]), "a stopped broker is healthy")
    broker = Container(engine, "synod")
    broker.wait_until_healthy()
    client.round_trip()
    broker.stop()


def command_lines(binary: Binary, archive: Path) -> None:
    engine = Engine(binary, archive)
    broker = Container(engine, "synod", ["--node-id", "7"])
    broker.wait_for("synod ready node=7")
    for command in (["--version"], ["synod", "version"], ["topic", "create", "a", "-bsynod:9092"]):
        Container(engine, "client", command).wait_for_exit()
    server = ("--bootstrap-server", "localhost:9092")
    create = ["--create", "--topic=b", "--partitions", "2", "--config", "cleanup.policy=compact"]
    broker.execute("kafka-topics.sh", *server, *create)
    topics = broker.execute("kafka-topics.sh", *server, "--list")
    expect(topics == "a\nb\n", f"kafka-topics.sh listed {topics!r}")
    broker.execute("kafka-cluster.sh", "cluster-id", *server)
    for call in (create, ["--delete", "--topic", "a"], ["--create", "--topic"], []):
        expect(not broker.succeeds("kafka-topics.sh", *server, *call), f"{call} succeeded")
    broker.stop()
    is_up = broker.succeeds("kafka-topics.sh", *server, "--list")
    expect(not is_up, "kafka-topics.sh succeeded without a broker")
    report(f"{archive.name}: the entrypoint and the stand-ins for Kafka's scripts work")


def testcontainers(binary: Binary, archive: Path) -> None:
    """Repeats the steps of Testcontainers' KafkaContainer."""
    engine = Engine(binary, archive)
    name, port = "3f2a9c0d41be", 32768
    engine.publish(port, name, 9092)
    broker = Container(engine, name, TESTCONTAINERS_COMMAND, TESTCONTAINERS_ENVIRONMENT)
    advertised = f"KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://{name}:9093"
    script = broker.volumes / "starter"
    write(script, f"#!/bin/bash\nexport {advertised}\n/etc/kafka/docker/run \n", executable=True)
    script.rename(broker.volumes / STARTER.lstrip("/"))
    broker.wait_for("Transitioning from RECOVERY to RUNNING")
    client = Client(f"localhost:{port}")
    client.round_trip()
    expect(f"broker 1 at localhost:{port}" in client.kcat("-L"), "wrong advertised address")
    report(f"{archive.name}: serves when it is started as Testcontainers does")


def compose(binary: Binary, archive: Path, file: Path) -> None:
    """Runs the services that Compose renders, and then restarts each broker in turn."""
    services = json.loads(run(docker_compose(), "-f", file, "config", "--format=json"))["services"]
    engine = Engine(binary, archive)
    published = []
    for name, service in services.items():
        expect(service["image"] in engine.tags, f"{file}: the image is {engine.tags[0]}")
        engine.connect(name)
        for port in service.get("ports", []):
            engine.publish(int(port["published"]), name, port["target"])
        published += [f"127.0.0.1:{it['published']}" for it in service.get("ports", [])[:1]]

    def start(name: str) -> Container:
        service = services[name]
        command = service.get("command")
        volumes = [it["target"] for it in service.get("volumes", [])]
        container = Container(engine, name, command, service.get("environment"), volumes)
        container.health_check = service.get("healthcheck", {}).get("test", container.health_check)
        return container

    brokers = [start(name) for name in services if "depends_on" not in services[name]]
    for broker in brokers:
        broker.wait_until_healthy()
    for job in (name for name in services if "depends_on" in services[name]):
        start(job).wait_for_exit()
    client = Client(",".join(published))
    client.round_trip()
    for broker in brokers:
        broker.stop()
        if len(brokers) > 1:
            client.round_trip()
        start(broker.name).wait_until_healthy()
    client.round_trip()
    report(f"{file.name}: {len(brokers)} broker(s) served, and kept the records over a restart")
