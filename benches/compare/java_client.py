#!/usr/bin/env python3
"""Compare builds of Synod and Apache Kafka in turn, under Kafka's Java client at default settings.

Prints medians, and each system's ratios to the first Kafka, or else to the first system. Needs a
JDK 25, Maven (for Kafka's jars, which are kept in TEST_ORACLE_DIR), and a C compiler for
--sync-delay-us.
"""

import argparse
import importlib
import itertools
import json
import os
import random
import select
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections import deque
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, Protocol, cast
from unittest import mock

import machine
import ratios

# An import statement would make `mypy --strict` check this untyped module. `Cluster` has the types.
systems = importlib.import_module("systems")

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent

# A figure is None if the case or the machine does not provide it.
Figures = dict[str, float | None]

# Runs one case once on one system.
Load = Callable[[], Figures]


@dataclass(frozen=True)
class Case:
    """A load. Records have random keys if there are several partitions."""

    partitions: int
    size: int = 1024
    # Records per second of all producers together; 0 is as fast as possible.
    rate: int = 0
    producers: int = 1
    consumers: int = 0
    # The consumers start when the producers have finished, and the throughput is theirs.
    is_backlog: bool = False


RATES = (1_000, 5_000, 10_000, 20_000, 40_000)

CASES = {
    "bulk-1": Case(1),
    "bulk-12": Case(12),
    "bulk-100": Case(100),
    "small-12": Case(12, size=100),
    "tail-12": Case(12, rate=10_000, producers=2, consumers=1),
    "tail-100": Case(100, rate=10_000, producers=2, consumers=1),
    "fan-out-12": Case(12, rate=5_000, consumers=4),
    "backlog-12": Case(12, consumers=1, is_backlog=True),
} | {f"rate-{rate}": Case(12, rate=rate, consumers=1) for rate in RATES}

# The flags that add a variant of each build, and their variants in systems.py.
SYNOD_VARIANTS = {"without-wal": "nowal", "one-shard": "oneshard"}
SYNOD_VARIANTS |= {"bypass-always": "always", "bypass-never": "never"}

# The values of --kafka, and their variants in systems.py.
KAFKA_VARIANTS = {"default": "", "synced": "synced"}

# The values of --bare. All but the first are values of `synod-ceiling sink --store`.
BARE_LAYOUTS = ("none", "shared", "partitions", "wal")

# What the client has in flight to one partition.
WINDOW_SIZE = 80 << 10

# Kafka is warm when no case has beaten its best throughput by WARM_GAIN for WARM_ROUNDS rounds.
WARM_CASES = ("bulk-1", "tail-12", "small-12")
WARM_GAIN = 1.03
WARM_ROUNDS = 2
WARM_RUN_SECONDS = 3.0

# The client is warm for a case when its JIT compiler has used less than this share of a core.
WARM_JIT_CORES = 0.1

# More than the page cache that one run takes.
RESIDENT_FREE_GIB = 4

SLOW_SYNC_LIBRARY = "slow_sync.so"

# Longest wait for the brokers to remove a deleted topic's files.
DELETE_SECONDS = 10.0

COLUMNS = {
    "megabytes_per_second": "MB/s",
    "ack_p50_ms": "ack p50 ms",
    "ack_p99_ms": "ack p99 ms",
    "end_to_end_p50_ms": "e2e p50 ms",
    "end_to_end_p99_ms": "e2e p99 ms",
    "cpu_us_per_record": "CPU µs/record",
    "device_bytes_per_byte": "device B/B",
}

RATIO_COLUMNS = {
    "megabytes_per_second": "MB/s ratio",
    "cpu_us_per_record": "CPU ratio",
    "ack_p99_ms": "ack p99 ratio",
}


class Cluster(Protocol):
    """The used part of `systems.System`."""

    bootstrap: str
    brokers: int
    directory: Path
    processes: list[subprocess.Popen[bytes]]

    def cpu_seconds(self) -> float: ...


@dataclass
class System:
    name: str
    cluster: Cluster
    is_kafka: bool = False
    # It serves no fetches, so its cases run without their consumers.
    is_bare: bool = False


def progress(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


class Client:
    """The JVM that runs the class `main` of this directory, with the jars in `libraries`."""

    def __init__(
        self,
        stack: ExitStack,
        main: str,
        libraries: list[Path],
        work: Path,
        launcher: tuple[str, ...] = (),
    ) -> None:
        classes = ["-cp", ":".join([*(f"{it}/*" for it in libraries), str(work)])]
        sources = ["-sourcepath", str(HERE), str(HERE / f"{main}.java")]
        subprocess.run(["javac", "-proc:none", *classes, "-d", str(work), *sources], check=True)
        heap = ["-Xms2g", "-Xmx2g", "-XX:+AlwaysPreTouch", "-XX:+UseParallelGC"]
        self.process = subprocess.Popen(
            [*launcher, "java", *heap, "-Dlog4j2.level=OFF", *classes, main],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
        )
        stack.enter_context(self.process)
        stack.callback(self.process.kill)
        self.topic_count = 0

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def read_line(self, cluster: Cluster) -> bytes:
        """Empty if the client has exited, or most of the brokers that it waits for."""
        assert self.process.stdout
        while not select.select([self.process.stdout], [], [], 1)[0]:
            if 2 * sum(it.poll() is not None for it in cluster.processes) > len(cluster.processes):
                return b""
        return self.process.stdout.readline()

    def call(self, system: System, command: str) -> Any:
        assert self.process.stdin
        with suppress(BrokenPipeError):
            self.process.stdin.write(f"{command}\n".encode())
        while line := self.read_line(system.cluster):
            if line.startswith(b"{"):
                return json.loads(line)
            progress(line.decode(errors="replace").rstrip())
        lines = [f"{system.name}: the Java client failed in '{command}'; the brokers' logs end in:"]
        for log in sorted(system.cluster.directory.glob("*.log")):
            lines.append(f"{log.name}: {log.read_text(errors='replace').strip()[-600:]}")
        raise RuntimeError("\n".join(lines))

    def run(self, system: System, case: Case, seconds: float, *, sync: bool = True) -> Figures:
        """Runs a case on a new topic. Without `sync`, device bytes are not reported."""
        cluster = system.cluster
        case = replace(case, consumers=0) if system.is_bare else case
        self.topic_count += 1
        options = asdict(case) | {
            "bootstrap": cluster.bootstrap,
            "topic": f"load-{self.topic_count}",
            "replicas": cluster.brokers,
            "seconds": seconds,
        }
        directories = count_directories(cluster)
        self.call(system, "prepare " + " ".join(f"{key}={it}" for key, it in options.items()))
        if sync:
            os.sync()
        before, cpu_before = machine.read(cluster.directory), cluster.cpu_seconds()
        figures: Figures = self.call(system, "load")
        if any(process.poll() is not None for process in cluster.processes):
            raise RuntimeError(f"{system.name}: a broker exited during the run")
        cpu = cluster.cpu_seconds() - cpu_before
        figures |= machine.between(before, machine.read(cluster.directory))
        records = figures["records"]
        if not records:
            raise RuntimeError(f"{system.name}: no record was acknowledged")
        figures["cpu_us_per_record"] = cpu * 1e6 / records
        figures["device_bytes_per_byte"] = None
        if sync:
            # Deleting the topic first would drop its dirty pages, which then would not count.
            os.sync()
            after = machine.read(cluster.directory)
            if before.device and after.device:
                payload = records * case.size * cluster.brokers
                figures["device_bytes_per_byte"] = (after.device[0] - before.device[0]) / payload
        self.call(system, "delete")
        deadline = time.monotonic() + DELETE_SECONDS
        while sync and time.monotonic() < deadline:
            if count_directories(cluster) <= directories and not has_deleted_files(cluster):
                break
            time.sleep(0.05)
        return figures


def count_directories(cluster: Cluster) -> int:
    """Both systems have one directory per partition, so the count shows when a topic is gone."""
    return sum(1 for _ in os.walk(cluster.directory))


def has_deleted_files(cluster: Cluster) -> bool:
    """Synod frees their space in the background, which would slow down the next run's syncs."""
    for process in cluster.processes:
        for descriptor in Path(f"/proc/{process.pid}/fd").iterdir():
            with suppress(FileNotFoundError):
                if os.readlink(descriptor).endswith(".log (deleted)"):
                    return True
    return False


def start_cluster(stack: ExitStack, kind: Any, *arguments: object) -> Cluster:
    """Starts a class of systems.py. Its brokers end with `stack`, even if startup fails."""
    cluster: Cluster = kind.__new__(kind)
    cluster.processes = []

    def kill() -> None:
        # The data is discarded, and a Kafka cluster needs up to 20 s for a clean shutdown.
        for process in cluster.processes:
            process.kill()
            process.wait()

    stack.callback(kill)
    kind.__init__(cluster, *arguments)
    return cluster


def start_bare(stack: ExitStack, arguments: argparse.Namespace, layout: str, work: Path) -> Cluster:
    sink: Any = start_cluster(stack, systems.System, f"bare-{layout}", work)
    sink.brokers = arguments.brokers
    command = [arguments.ceiling, "sink"]
    if layout != "none":
        command += ["--store", layout, "--dir", sink.directory, "--replicas", str(sink.brokers)]
    sink.spawn("sink", command)
    sink.wait_for("address", lambda: "\n" in sink.text("sink"))
    sink.bootstrap = sink.text("sink").split()[-1]
    return cast(Cluster, sink)


def slow_sync_environment(delay_us: int, work: Path) -> dict[str, str]:
    if not delay_us:
        return {}
    library, source = work / SLOW_SYNC_LIBRARY, HERE / "slow_sync.c"
    subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", library, source], check=True)
    return {"LD_PRELOAD": str(library), "SYNC_DELAY_US": str(delay_us)}


def start_systems(
    stack: ExitStack,
    arguments: argparse.Namespace,
    jars: Path,
    work: Path,
    environment: dict[str, str],
) -> list[System]:
    started = []
    with mock.patch.dict(os.environ, environment):
        for index, (name, binary) in enumerate(arguments.synod):
            progress(f"starting {name}")
            directory = work / str(index)
            cluster = start_cluster(stack, systems.Synod, directory, binary, arguments.brokers)
            started.append(System(name, cluster))
            for label in arguments.variants:
                variant = (directory, binary, arguments.brokers, SYNOD_VARIANTS[label])
                cluster = start_cluster(stack, systems.Synod, *variant)
                started.append(System(f"{name}-{label}", cluster))
        for mode in arguments.kafka:
            progress(f"starting kafka-{mode}")
            options = (work, jars, arguments.brokers, KAFKA_VARIANTS[mode])
            cluster = start_cluster(stack, systems.Kafka, *options)
            started.append(System(f"kafka-{mode}", cluster, is_kafka=True))
        for layout in arguments.bare:
            cluster = start_bare(stack, arguments, layout, work)
            started.append(System(f"bare-{layout}", cluster, is_bare=True))
    for system in started if environment else []:
        maps = Path(f"/proc/{system.cluster.processes[0].pid}/maps").read_text()
        if SLOW_SYNC_LIBRARY not in maps:
            raise RuntimeError(f"{system.name}: --sync-delay-us needs a dynamically linked binary")
    return started


def warm_kafka(client: Client, system: System, limit: float) -> dict[str, float | bool]:
    began = time.monotonic()
    best = dict.fromkeys(WARM_CASES, 0.0)
    flat_runs = 0
    while flat_runs < WARM_ROUNDS * len(WARM_CASES):
        for name in WARM_CASES:
            elapsed = time.monotonic() - began
            if elapsed >= limit:
                progress(f"warning: {system.name} may not be warm after {limit:g} s; raise --warm")
                return {"seconds": elapsed, "steady": False}
            seconds = min(WARM_RUN_SECONDS, max(0.5, limit - elapsed))
            rate = client.run(system, CASES[name], seconds, sync=False)["megabytes_per_second"] or 0
            progress(f"warming {system.name}, {name}: {rate:.1f} MB/s")
            flat_runs = 0 if rate > best[name] * WARM_GAIN else flat_runs + 1
            best[name] = max(best[name], rate)
    return {"seconds": time.monotonic() - began, "steady": True}


def warm_brokers(client: Client, started: list[System], limit: float) -> dict[str, Any]:
    """Returns how each Kafka's warm-up ended."""
    if limit == 0:
        return {}
    report = {it.name: warm_kafka(client, it, limit) for it in started if it.is_kafka}
    for system in started:
        if not system.is_kafka and not system.is_bare:
            # A new broker zero-fills its WAL files, once.
            progress(f"warming {system.name}")
            client.run(system, CASES["bulk-12"], min(limit, WARM_RUN_SECONDS))
    return report


def warm_client(client: Client, started: list[System], name: str, limit: float) -> bool:
    """Runs a case on all systems in turn, until the client has compiled the code that it needs.

    Its compiler would otherwise take a core from the first runs. Returns False after `limit`.
    """
    deadline, recent = time.monotonic() + limit, deque[float](maxlen=max(3, len(started)))
    for system in itertools.cycle(started):
        if time.monotonic() >= deadline:
            break
        figures = client.run(system, CASES[name], min(limit, 1.0), sync=False)
        recent.append(figures["client_jit_cores"] or 0)
        progress(f"warming the client, {name}: its compiler used {recent[-1]:.2f} cores")
        if len(recent) == recent.maxlen and statistics.mean(recent) < WARM_JIT_CORES:
            return True
    progress(f"warning: the client may not be warm for {name} after {limit:g} s; raise --warm")
    return False


def measure(case: str, loads: dict[str, Load], count: int) -> dict[str, list[Figures]]:
    runs: dict[str, list[Figures]] = {system: [] for system in loads}
    for run in range(count):
        # A run inherits the device's and the memory's state, so no system always follows the same.
        for system in random.Random(run).sample(list(loads), len(loads)):
            figures = loads[system]()
            runs[system].append(figures)
            shown = [f"{COLUMNS[key]} {number(figures[key])}" for key in COLUMNS if figures[key]]
            progress(f"{case}, run {run + 1}/{count}, {system}: {', '.join(shown)}")
    return runs


def measure_window(
    arguments: argparse.Namespace, work: Path, environment: dict[str, str]
) -> Figures:
    """Bare processes that commit one window at a time, without Kafka's protocol and client."""
    options = f"--processes {arguments.brokers} --batch {WINDOW_SIZE} --window 1 --rate 1 --json"
    command = [arguments.ceiling, "--dir", work, "--seconds", "1", *options.split()]
    report = json.loads(subprocess.check_output(command, env=os.environ | environment))
    rate = report["reached"][0]["megabytes_per_second"]
    return dict.fromkeys(COLUMNS) | {"megabytes_per_second": rate}


def medians(runs: list[Figures]) -> Figures:
    columns = {key: [it for run in runs if (it := run[key]) is not None] for key in runs[0]}
    return {key: statistics.median(values) if values else None for key, values in columns.items()}


def ratios_to(reference: list[Figures], runs: list[Figures]) -> dict[str, ratios.Ratio | None]:
    """A figure has no ratio if it is missing or zero in any round."""
    result = {}
    for key in RATIO_COLUMNS:
        pairs = [(run[key], base[key]) for run, base in zip(runs, reference, strict=True)]
        rounds = [value / base for value, base in pairs if value and base]
        result[key] = ratios.summarize(rounds) if len(rounds) == len(pairs) else None
    return result


def number(value: float | None) -> str:
    if value is None:
        return "-"
    return f"{value:.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


def print_table(results: list[dict[str, Any]]) -> None:
    rows = [["case", "system", *COLUMNS.values(), *RATIO_COLUMNS.values(), "MB/s of each run"]]
    for result in results:
        figures = [number(result["median"][key]) for key in COLUMNS]
        figures += [ratios.text(result["ratio"][key]) for key in RATIO_COLUMNS]
        rates = " ".join(number(run["megabytes_per_second"]) for run in result["runs"])
        rows.append([result["case"], result["system"], *figures, rates])
    print_rows(rows)
    if results:
        print(f"Ratios to {results[0]['reference']}: geometric mean ± twice its standard error.")


def print_rows(rows: list[list[str]]) -> None:
    """Aligns the first two columns and the last to the left, and the others to the right."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        cells = zip(row, widths, "<<" + ">" * (len(row) - 3) + "<", strict=True)
        print("  ".join(f"{cell:{side}{width}}" for cell, width, side in cells).rstrip())


def named_binary(text: str) -> tuple[str, Path]:
    name, _, path = text.rpartition("=")
    binary = Path(path).resolve()
    if not binary.is_file() or not os.access(binary, os.X_OK):
        raise argparse.ArgumentTypeError(f"{path} is not an executable file")
    return name or Path(path).name, binary


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("cases", nargs="*", metavar="CASE", help=f"run only these of: {', '.join(CASES)}")
    add(
        "--synod",
        action="append",
        default=[],
        type=named_binary,
        metavar="[NAME=]BINARY",
        help="measure this build; may be repeated",
    )
    variant = partial(add, dest="variants", action="append_const", default=[])
    variant("--without-wal", const="without-wal", help="measure each build with its WAL off too")
    variant("--one-shard", const="one-shard", help="measure each build with one shard too")
    for mode in ("always", "never"):
        text = f"measure each build with storage.wal_bypass={mode} too"
        variant(f"--bypass-{mode}", const=f"bypass-{mode}", help=text)
    add("--shared-disk", action="store_true", help="let another writer sync 150 MiB every 0.7 s")
    add(
        "--kafka",
        action="append",
        default=[],
        choices=KAFKA_VARIANTS,
        help="measure Kafka at its defaults, or with flush.messages=1; may be repeated",
    )
    add(
        "--bare",
        action="append",
        default=[],
        choices=BARE_LAYOUTS,
        help="measure a process that only writes and syncs in this layout; may be repeated",
    )
    add(
        "--ceiling",
        type=Path,
        default=ROOT / "target/dist/synod-ceiling",
        metavar="BINARY",
        help="use this program for --bare (target/dist/synod-ceiling)",
    )
    add("--brokers", type=int, choices=(1, 3), default=1, help="set brokers and replicas (1)")
    add("--runs", type=int, default=3, help="take medians of this many runs (3)")
    add("--seconds", type=float, default=4, help="measure this long, after 1 s of ramp-up (4)")
    add("--warm", type=float, default=180, help="limit each warm-up to this many s (180)")
    add("--sync-delay-us", type=int, default=0, metavar="N", help="make each sync N µs slower")
    add(
        "--resident-gib",
        type=int,
        default=RESIDENT_FREE_GIB,
        metavar="N",
        help="keep N GiB of free memory resident (%(default)s)",
    )
    add("--dir", type=Path, default=ROOT / "target", help="put the data here (target)")
    add("--json", action="store_true", help="print JSON, with the figures of every run")
    arguments = parser.parse_args()
    arguments.cases = list(dict.fromkeys(arguments.cases or CASES))
    arguments.bare = list(dict.fromkeys(arguments.bare))
    if unknown := [name for name in arguments.cases if name not in CASES]:
        parser.error(f"unknown case {unknown[0]}; the cases are {', '.join(CASES)}")
    names = [name for name, _ in arguments.synod] + [f"kafka-{it}" for it in arguments.kafka]
    names += [f"bare-{it}" for it in arguments.bare]
    if not names:
        parser.error("select at least one system with --synod, --kafka or --bare")
    if arguments.bare and not os.access(arguments.ceiling, os.X_OK):
        parser.error(f"{arguments.ceiling} is missing: cargo build --profile dist -p synod-benches")
    if len(set(names)) < len(names):
        parser.error("two systems have the same name; name the builds with --synod NAME=BINARY")
    if arguments.runs <= 0 or arguments.seconds <= 0:
        parser.error("--runs and --seconds must be positive")
    if arguments.warm < 0 or arguments.sync_delay_us < 0:
        parser.error("--warm and --sync-delay-us must not be negative")
    return arguments


def kafka_jars() -> Path:
    subprocess.run([ROOT / "broker/tests/oracle/oracle", "jars"], check=True)
    return Path(os.environ.get("TEST_ORACLE_DIR") or ROOT / "target/oracle").resolve() / "jars"


def compare(arguments: argparse.Namespace) -> dict[str, Any]:
    jars = kafka_jars()
    arguments.dir.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        temporary = tempfile.TemporaryDirectory(prefix="java-client-", dir=arguments.dir)
        work = Path(stack.enter_context(temporary)).resolve()
        if not machine.read(work).device:
            progress(f"warning: /proc/diskstats has no device for {arguments.dir}: no device bytes")
        client = Client(stack, "JavaLoad", [jars], work)
        environment = slow_sync_environment(arguments.sync_delay_us, work)
        started = start_systems(stack, arguments, jars, work, environment)
        warm_up = warm_brokers(client, started, arguments.warm)
        stack.enter_context(machine.resident_free_memory(arguments.resident_gib << 30))
        if arguments.shared_disk:
            stack.enter_context(machine.other_writer(work / "other"))
        reference = next((it for it in started if it.is_kafka), started[0]).name
        results, is_client_warm = [], {}
        for name in arguments.cases:
            # A bare process serves no consumers.
            able = [it for it in started if not (it.is_bare and CASES[name].is_backlog)]
            is_client_warm[name] = warm_client(client, able, name, arguments.warm)
            loads: dict[str, Load] = {
                it.name: partial(client.run, it, CASES[name], arguments.seconds) for it in able
            }
            if arguments.bare and name == "bulk-1":
                loads["bare-window"] = partial(measure_window, arguments, work, environment)
            runs = measure(name, loads, arguments.runs)
            for system, figures in runs.items():
                results.append(
                    {
                        "case": name,
                        "system": system,
                        "median": medians(figures),
                        "reference": reference,
                        "ratio": ratios_to(runs[reference], figures),
                        "runs": figures,
                    }
                )
    return {
        "brokers": arguments.brokers,
        "seconds": arguments.seconds,
        "sync_delay_us": arguments.sync_delay_us,
        "shared_disk": arguments.shared_disk,
        "cases": {name: asdict(CASES[name]) for name in arguments.cases},
        "warm_up": warm_up,
        "is_client_warm": is_client_warm,
        "results": results,
    }


def main() -> None:
    arguments = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        report = compare(arguments)
    except (OSError, RuntimeError, subprocess.CalledProcessError) as error:
        raise SystemExit(f"error: {error}") from None
    except KeyboardInterrupt:
        raise SystemExit("interrupted; all brokers are stopped") from None
    if arguments.json:
        print(json.dumps(report, indent=2))
    else:
        print_table(report["results"])


if __name__ == "__main__":
    main()
