"""A cluster of RabbitMQ from Debian's packages, with every listener on loopback."""

import os
import secrets
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any, cast

from debian_packages import unpacked
from java_client import ROOT, Cluster, start_cluster, systems

CACHE = ROOT / "target/compare"
CLIENT = "com.rabbitmq:amqp-client:5.25.0"
ERLANG = "base asn1 crypto public-key mnesia runtime-tools ssl eldap inets os-mon syntax-tools"
PACKAGES = ["rabbitmq-server", *(f"erlang-{it}" for it in f"{ERLANG} tools xmerl".split())]


def client_jars() -> Path:
    directory = CACHE / "amqp-client"
    if not any(directory.glob("*.jar")):
        goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy"
        options = [f"-Dartifact={CLIENT}", f"-DoutputDirectory={directory}"]
        subprocess.run(["mvn", "-q", "-B", goal, *options], check=True, stdout=2)
    return directory


def relocate(erlang: Path) -> None:
    """Debian's start scripts name the directory in which the package would be installed."""
    for script in erlang.glob("**/bin/erl"):
        text = script.read_text()
        script.write_text(text.replace("ROOTDIR=/usr/lib/erlang", f"ROOTDIR='{erlang}'"))


def start(stack: ExitStack, work: Path, brokers: int) -> Cluster:
    libraries = unpacked(CACHE, *PACKAGES) / "usr/lib"
    erlang = libraries / "erlang"
    relocate(erlang)
    server = next(libraries.glob("rabbitmq/lib/*/sbin/rabbitmq-server"))
    cluster: Any = start_cluster(stack, systems.System, "rabbitmq", work)
    cluster.brokers = brokers
    epmd, *ports = systems.free_ports(1 + 2 * brokers)
    shared = {
        "PATH": f"{erlang}/bin:{os.environ['PATH']}",
        "HOME": str(cluster.directory),
        "LANG": "C.UTF-8",
        "ERL_EPMD_ADDRESS": "127.0.0.1",
        "ERL_EPMD_PORT": str(epmd),
        "ERL_AFLAGS": "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
        # With this variable the script executes the server in its own process.
        "RUNNING_UNDER_SYSTEMD": "true",
        # By default a node binds its schedulers to cores, which suits only one node on a machine.
        "RABBITMQ_SCHEDULER_BIND_TYPE": "u",
        "RABBITMQ_LOGS": "-",
    }
    cookie = cluster.directory / ".erlang.cookie"
    cookie.touch(0o600)
    cookie.write_text(secrets.token_hex(16))
    cluster.spawn("epmd", [erlang / "bin/epmd"], env=shared)
    for index in range(brokers):
        name = f"broker-{index + 1}"
        home = cluster.directory / name
        home.mkdir()
        (home / "rabbitmq.conf").write_text(
            f"listeners.tcp.1 = 127.0.0.1:{ports[index]}\n"
            "cluster_formation.peer_discovery_backend = classic_config\n"
            "cluster_formation.classic_config.nodes.1 = broker-1@localhost\n"
        )
        own = {
            "RABBITMQ_NODENAME": f"{name}@localhost",
            "RABBITMQ_DIST_PORT": str(ports[brokers + index]),
            "RABBITMQ_CONFIG_FILE": str(home / "rabbitmq.conf"),
            "RABBITMQ_CONF_ENV_FILE": str(home / "rabbitmq-env.conf"),
            "RABBITMQ_ADVANCED_CONFIG_FILE": str(home / "advanced.config"),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(home / "enabled_plugins"),
            "RABBITMQ_MNESIA_BASE": str(home),
            "RABBITMQ_LOG_BASE": str(home),
        }
        cluster.spawn(name, [server], env=shared | own, cwd=home)
        cluster.wait_for("start", lambda it=name: "startup complete" in cluster.text(it))
    # As in the other systems, broker N is process N - 1.
    cluster.processes.append(cluster.processes.pop(0))
    cluster.bootstrap = ",".join(f"127.0.0.1:{port}" for port in ports[:brokers])
    return cast(Cluster, cluster)
