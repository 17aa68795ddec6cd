"""The servers that are measured, and the form of a case."""

import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

BENCHES = Path(__file__).resolve().parent.parent
sys.path += [str(BENCHES), str(BENCHES / "compare")]

import serve
from first_record import free_ports
from java_client import kafka_jars, systems


@dataclass(frozen=True, eq=False)
class Target:
    """A running cluster. Clients use its first node."""

    binary: Path
    directory: Path
    node_count: int
    ports: dict[str, int]
    pids: list[int]

    def cpu_seconds(self) -> float:
        # The id of a process's clock of CPU time, as clock_getcpuclockid makes it.
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in self.pids)

    def synod(self, *words: str | Path, **options: Any) -> bytes:
        command = [self.binary, *words, "-b", f"127.0.0.1:{self.ports['kafka']}"]
        options.setdefault("stdout", subprocess.PIPE)
        result = subprocess.run(command, stderr=subprocess.PIPE, check=False, **options)
        if result.returncode:
            raise RuntimeError(f"synod {words[0]} failed: {result.stderr.decode()}")
        return bytes(result.stdout or b"")


# Works for about that many seconds, and returns the number of finished items.
type Load = Callable[[float], int]

# Prepares one run at a size. Its time does not count.
type Prepare = Callable[[Target, int], Load]


@dataclass(frozen=True)
class Peer:
    name: str
    # Where the peer is another client or another request, it runs against Synod.
    server: str = "Synod"
    prepare: Prepare | None = None


KAFKA, ETCD = Peer("Kafka", "Kafka"), Peer("etcd", "etcd")


@dataclass(frozen=True)
class Case:
    # With a place for the size. It begins with the items that are counted.
    name: str
    usual_size: int
    prepare: Prepare
    peer: Peer | None = None
    is_run_on_clusters: bool = False


def spawn(stack: ExitStack, command: list[str | Path], log: Path, **options: Any) -> Any:
    with log.open("w") as errors:
        process = stack.enter_context(subprocess.Popen(command, stderr=errors, **options))
    stack.callback(process.kill)
    return process


def start_synod(stack: ExitStack, binary: Path, directory: Path, count: int) -> Target:
    names = ["kafka", "peer", "http", "kv", "sqs", "registry"]
    free = iter(free_ports(len(names) * count))
    nodes = {node: {name: next(free) for name in names} for node in range(1, count + 1)}
    cluster = ",".join(f"{node}@127.0.0.1:{ports['peer']}" for node, ports in nodes.items())
    directory.mkdir()
    processes = []
    for node, ports in nodes.items():
        command: list[str | Path] = [binary, "serve", "--data-dir", directory / str(node)]
        command += [f"--{name}-listen=127.0.0.1:{ports[name]}" for name in names[1:]]
        command += [f"--listen=127.0.0.1:{ports['kafka']}", f"--node-id={node}"]
        command += [f"--cluster={cluster}"]
        log = directory / f"{node}.log"
        environment = serve.environment(binary)
        processes.append(spawn(stack, command, log, env=environment, stdout=subprocess.DEVNULL))
    target = Target(binary, directory, count, nodes[1], [process.pid for process in processes])
    target.synod("cluster", "health", "--wait")
    return target


def start_kafka(stack: ExitStack, synod: Path, directory: Path, count: int) -> Target:
    kafka = systems.Kafka(directory, kafka_jars(), count, "")
    for process in kafka.processes:
        stack.enter_context(process)
        stack.callback(process.kill)
    port = int(kafka.bootstrap.split(",")[0].rpartition(":")[2])
    return Target(synod, directory, count, {"kafka": port}, kafka.pids())


def start_etcd(stack: ExitStack, synod: Path, directory: Path, count: int) -> Target:
    build: list[str | Path] = ["go", "-C", BENCHES / "kv", "tool", "-n", "server"]
    etcd = subprocess.check_output(build, text=True).strip()
    ports = free_ports(2 * count)
    urls = [f"http://127.0.0.1:{port}" for port in ports]
    cluster = ",".join(f"{node}={url}" for node, url in enumerate(urls[count:]))
    directory.mkdir()
    pids = []
    for node, (client, peer) in enumerate(zip(urls[:count], urls[count:], strict=True)):
        command: list[str | Path] = [etcd, f"--name={node}", f"--initial-cluster={cluster}"]
        command += [f"--listen-client-urls={client}", f"--advertise-client-urls={client}"]
        command += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
        pids.append(spawn(stack, command, directory / f"{node}.log", cwd=directory).pid)
    deadline = time.monotonic() + 60
    while "ready to serve client requests" not in (directory / "0.log").read_text():
        if time.monotonic() > deadline:
            raise RuntimeError(f"etcd does not start: {(directory / '0.log').read_text()[-500:]}")
        time.sleep(0.1)
    return Target(synod, directory, count, {"kv": ports[0]}, pids)


STARTS = {"Synod": start_synod, "Kafka": start_kafka, "etcd": start_etcd}
