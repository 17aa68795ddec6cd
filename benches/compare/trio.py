"""Three brokers of Synod or Apache Kafka, in places that the caller has prepared."""

from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import serve
from java_client import HERE, System, kafka_jars, start_cluster, systems
from volume import run

KAFKA_SETTINGS = """\
process.roles=broker,controller
inter.broker.listener.name=PEERS
controller.listener.names=CONTROLLER
listener.security.protocol.map=CLIENTS:PLAINTEXT,PEERS:PLAINTEXT,CONTROLLER:PLAINTEXT
log.segment.delete.delay.ms=1000
log.retention.check.interval.ms=10000
default.replication.factor=3
min.insync.replicas=2
"""


@dataclass(frozen=True)
class Place:
    """One broker's data directory and addresses."""

    data: Path
    client: str
    peer: str
    # Where the other brokers connect in order to reach `peer`.
    advertised: str
    # The listener of Kafka's controller.
    voter: str
    # The command that starts a program in this place.
    launcher: tuple[str, ...] = ()


@dataclass(frozen=True)
class Software:
    """A build of Synod, or Kafka if there is no `binary`."""

    name: str
    binary: Path | None
    # Synod's environment variables, or Kafka's properties.
    settings: dict[str, str]


class Trio:
    def __init__(
        self, stack: ExitStack, work: Path, places: list[Place], software: Software
    ) -> None:
        self.places = places
        self.clients = [it.client for it in places]
        self.cluster: Any = start_cluster(stack, systems.System, software.name, work)
        self.cluster.bootstrap = ",".join(self.clients)
        self.cluster.brokers = 3
        self.system = System(software.name, self.cluster)
        if software.binary:
            self.commands = [self.synod(it, software.binary) for it in range(3)]
            self.environment: dict[str, str] | None = (
                serve.environment(software.binary) | software.settings
            )
            self.ready = "synod ready"
        else:
            self.commands = [self.kafka(it, software.settings) for it in range(3)]
            self.environment = None
            self.ready = "Kafka Server started"
        self.start(0, 1, 2)

    def synod(self, node: int, binary: Path) -> list[Any]:
        place = self.places[node]
        members = ",".join(f"{id}@{it.advertised}" for id, it in enumerate(self.places))
        line = f"serve --node-id {node} --cluster {members} --listen {place.client}"
        line += f" --peer-listen {place.peer} --set peer_advertise={place.advertised}"
        line += f" --set rack=rack-{node} --http-listen=127.0.0.1:0"
        return [binary, *line.split(), "--data-dir", place.data]

    def kafka(self, node: int, settings: dict[str, str]) -> list[Any]:
        place = self.places[node]
        path = self.cluster.directory / str(node)
        clients = f"CLIENTS://{place.client}"
        properties = settings | {
            "node.id": str(node),
            "log.dirs": str(place.data),
            "listeners": f"{clients},PEERS://{place.peer},CONTROLLER://{place.voter}",
            "advertised.listeners": f"{clients},PEERS://{place.advertised}",
            "controller.quorum.voters": ",".join(
                f"{id}@{it.voter}" for id, it in enumerate(self.places)
            ),
        }
        path.write_text(KAFKA_SETTINGS + "".join(f"{k}={v}\n" for k, v in properties.items()))
        logging = f"-Dlog4j2.configurationFile=file:{HERE}/log4j2.properties"
        java = ["java", *systems.KAFKA_JVM, logging, "-cp", f"{kafka_jars()}/*"]
        run(*java, "kafka.tools.StorageTool", "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", path)
        return [*java, "kafka.Kafka", path]

    def start(self, *nodes: int) -> None:
        for node in nodes:
            command = [*self.places[node].launcher, *self.commands[node]]
            self.cluster.spawn(node, command, env=self.environment)
        self.cluster.wait_for(
            "start", lambda: all(self.ready in self.cluster.text(it) for it in nodes)
        )
