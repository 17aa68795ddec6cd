"""Runs the benchmarks of docs/benchmarks.md, and keeps their output in a directory."""

import hashlib
import json
import os
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

BENCHES = Path(__file__).resolve().parent.parent

THROUGHPUT_CASES = ["bulk-1", "bulk-12", "bulk-100", "backlog-12"]
RATES = [1_000, 5_000, 10_000, 20_000, 40_000]


@dataclass(frozen=True)
class Setup:
    binary: Path
    # Gets one file for each benchmark, and the brokers' data.
    directory: Path
    # Short runs without a warm-up, whose figures are meaningless.
    is_smoke_test: bool
    is_only_breadth: bool


def commands(setup: Setup) -> dict[str, str]:
    """The script and the arguments of each benchmark. BINARY stands for the build."""
    java_cases = " ".join([*THROUGHPUT_CASES, *(f"rate-{rate}" for rate in RATES)])
    java = f"compare/java_client.py --synod synod=BINARY --kafka default --json {java_cases}"
    queues = "compare/queues.py --synod synod=BINARY --kafka default --rabbitmq --json"
    queues += " backlog flow latency failover"
    cloud = "compare/cloud.py synod=BINARY --kafka --cases sustained"
    sqs = "compare/sqs.py BINARY --only flow --json"
    breadth = "breadth/breadth.py BINARY --json --dir DIRECTORY"
    if setup.is_smoke_test:
        breadth += " --rounds 1 --seconds 0.05 --warm 0 --only waiting"
        java += " --seconds 0.5 --runs 2 --warm 0 --resident-gib 0"
        queues += " --seconds 1 --runs 1 --warm 0"
        cloud += " --seconds 1 --ramp-up 1 --warm 1"
        sqs += " --scale 0.02"
    else:
        java += " --seconds 2 --runs 3 --warm 150"
        queues += " --warm 45"
        cloud += " --warm 50"
    of_breadth = {f"breadth-{count}": f"{breadth} --brokers {count}" for count in [1, 3]}
    if setup.is_only_breadth:
        return of_breadth
    return of_breadth | {
        "java-1": f"{java} --brokers 1 --dir DIRECTORY",
        "java-3": f"{java} --brokers 3 --dir DIRECTORY",
        "queues": f"{queues} --dir DIRECTORY",
        "sqs": f"{sqs} --dir DIRECTORY",
        "cloud": cloud,
    }


def describe(setup: Setup) -> dict[str, str]:
    """The build and the machine."""

    def field(path: str, name: str) -> str:
        lines = Path(path).read_text().splitlines()
        values = (line.partition(":")[2].strip() for line in lines if line.startswith(name))
        return next(values, "unknown")

    memory_kib = int(field("/proc/meminfo", "MemTotal").split()[0])
    return {
        "version": subprocess.check_output([setup.binary, "--version"], text=True).strip(),
        "sha256": hashlib.sha256(setup.binary.read_bytes()).hexdigest(),
        "processor": field("/proc/cpuinfo", "model name"),
        "cores": str(len(os.sched_getaffinity(0))),
        "memory_gib": f"{memory_kib / 2**20:.0f}",
        "kind": "smoke test" if setup.is_smoke_test else "full",
    }


def run_missing(setup: Setup) -> None:
    """Continues an interrupted run, but never mixes two builds or machines."""
    setup.directory.mkdir(parents=True, exist_ok=True)
    description = describe(setup)
    path = setup.directory / "setup.json"
    if path.exists() and json.loads(path.read_text()) != description:
        raise SystemExit(
            f"error: {setup.directory} has results of another build or machine; "
            "delete it, or name another directory with --dir"
        )
    path.write_text(json.dumps(description, indent=2))
    missing = {
        name: command
        for name, command in commands(setup).items()
        if not (setup.directory / f"{name}.json").exists()
    }
    if "cloud" in missing and (os.geteuid() or not shutil.which("fio")):
        raise SystemExit("error: the cloud volumes need root and fio")
    for number, (name, command) in enumerate(missing.items(), 1):
        print(f"==> {name} ({number} of {len(missing)})", file=sys.stderr, flush=True)
        output = run(setup, name, command)
        (setup.directory / f"{name}.json").write_text(output)


def run(setup: Setup, name: str, command: str) -> str:
    script, *words = command.split()
    words = [str(setup.directory) if word == "DIRECTORY" else word for word in words]
    words = [word.replace("BINARY", str(setup.binary)) for word in words]
    environment = os.environ | {"TMPDIR": str(setup.directory)}
    result = subprocess.run(
        [BENCHES / script, *words], env=environment, stdout=subprocess.PIPE, text=True, check=False
    )
    if result.returncode:
        raise SystemExit(f"error: {name} failed; the same command continues with it")
    return result.stdout
