"""Turns the output of the benchmarks into the generated sections of the pages."""

import json
import textwrap
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from measure import RATES

KAFKA = "kafka-default"

# The benchmarks run the oracle's jars.
ORACLE = (Path(__file__).resolve().parents[2] / "broker/tests/oracle/pom.xml").read_text()
KAFKA_VERSION = ORACLE.split("<kafka.version>")[1].split("<")[0].removesuffix(".0")

CLUSTERS = {1: "one broker", 3: "three brokers"}

JAVA_CASES = {
    "bulk-1": "produce to 1 partition",
    "bulk-12": "produce to 12 partitions",
    "bulk-100": "produce to 100 partitions",
    "backlog-12": "consume a backlog of 12 partitions",
}

QUEUE_SYSTEMS = {
    "synod": "Synod",
    "synod-by-key": "Synod, ordered by key",
    KAFKA: "Kafka",
    "rabbitmq": "RabbitMQ",
}

# The benchmark's case and figure, the row's name, and whether more is better.
QUEUE_ROWS = [
    ("flow", "jobs_per_second", "jobs/s, produced and acknowledged", True),
    ("backlog", "jobs_per_second", "jobs/s, draining a backlog", True),
    ("latency", "p50_ms", "from the send to an idle worker, p50 in ms", False),
    ("latency", "p99_ms", "from the send to an idle worker, p99 in ms", False),
    ("failover", "seconds", "seconds until work resumes after `kill -9` of the leader", False),
]


class Results:
    """The files that `measure.run_missing` has written."""

    def __init__(self, directory: Path) -> None:
        def read(name: str) -> str:
            return (directory / f"{name}.json").read_text()

        self.setup: dict[str, str] = json.loads(read("setup"))
        self.java: dict[int, Any] = {count: json.loads(read(f"java-{count}")) for count in CLUSTERS}
        self.queues: list[Any] = json.loads(read("queues"))
        self.sqs: list[dict[str, float]] = json.loads(read("sqs"))
        self.cloud: list[Any] = [json.loads(line) for line in read("cloud").splitlines()]

    def java_figure(self, brokers: int, case: str, system: str, figure: str) -> float:
        return float(
            find(self.java[brokers]["results"], case=case, system=system)["median"][figure]
        )

    def queue_figure(self, case: str, system: str, figure: str) -> float | None:
        """None if the case does not run on that system."""
        rows = [row for row in self.queues if (row["case"], row["system"]) == (case, system)]
        return float(rows[0]["median"][figure]) if rows else None


def find(rows: Iterable[Any], **wanted: object) -> Any:
    return next(row for row in rows if all(row[key] == value for key, value in wanted.items()))


@dataclass(frozen=True)
class Comparison:
    """One figure of Synod and of another system."""

    case: str
    ours: float
    theirs: float
    other: str = "Kafka"
    is_more_better: bool = True

    @property
    def is_lost(self) -> bool:
        return self.ours < self.theirs if self.is_more_better else self.ours > self.theirs

    def cells(self) -> list[str]:
        ratio = number(self.ours / self.theirs, digits=2)
        return [number(self.ours), number(self.theirs), f"**{ratio}**" if self.is_lost else ratio]


def number(value: float | None, digits: int = 3) -> str:
    """Rounds to significant digits."""
    if value is None:
        return ""
    rounded = float(f"{value:.{digits}g}")
    if rounded >= 10 ** (digits - 1):
        return f"{rounded:,.0f}"
    return f"{rounded:#.{digits}g}"


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(row)} |".replace("|  |", "| |") for row in [head, *rows]]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]])


def comparisons_table(unit: str, comparisons: Sequence[Comparison]) -> str:
    head = ["case", f"Synod, {unit}", f"{comparisons[0].other}, {unit}", "ratio"]
    return table(head, ([row.case, *row.cells()] for row in comparisons))


def paragraph(text: str) -> str:
    return textwrap.fill(text, 100, break_long_words=False, break_on_hyphens=False)


def java(results: Results, figure: str, cases: dict[str, str], more: bool) -> list[Comparison]:
    return [
        Comparison(
            f"{cluster}, {name}",
            results.java_figure(brokers, case, "synod", figure),
            results.java_figure(brokers, case, KAFKA, figure),
            is_more_better=more,
        )
        for brokers, cluster in CLUSTERS.items()
        for case, name in cases.items()
    ]


def throughput(results: Results) -> list[Comparison]:
    return java(results, "megabytes_per_second", JAVA_CASES, more=True)


def cpu_time(results: Results) -> list[Comparison]:
    return java(results, "cpu_us_per_record", {"bulk-12": JAVA_CASES["bulk-12"]}, more=False)


def latency(results: Results, figure: str) -> list[Comparison]:
    cases = {f"rate-{rate}": f"{rate:,} records/s" for rate in RATES}
    return java(results, figure, cases, more=False)


def latency_table(results: Results) -> str:
    head = ["case", "Synod, p50", "Kafka, p50", "ratio", "Synod, p99", "Kafka, p99", "ratio"]
    pairs = zip(
        latency(results, "end_to_end_p50_ms"), latency(results, "end_to_end_p99_ms"), strict=True
    )
    return table(head, ([p50.case, *p50.cells(), *p99.cells()] for p50, p99 in pairs))


def cloud(results: Results) -> list[Comparison]:
    def rate(system: str, partitions: int) -> float:
        row = find(results.cloud, system=system, partitions=partitions)
        return float(row["megabytes_per_second"])

    counts = sorted({row["partitions"] for row in results.cloud})
    return [
        Comparison(f"{count} partitions", rate("synod", count), rate("kafka", count))
        for count in counts
    ]


def queue_table(results: Results) -> str:
    rows = []
    for case, figure, name, is_more_better in QUEUE_ROWS:
        values = [results.queue_figure(case, system, figure) for system in QUEUE_SYSTEMS]
        cells = [number(value) for value in values]
        ours, _, *others = (value or 0.0 for value in values)
        if any(Comparison(name, ours, it, is_more_better=is_more_better).is_lost for it in others):
            cells[0] = f"**{cells[0]}**"
        rows.append([name, *cells])
    return table(["case", *QUEUE_SYSTEMS.values()], rows)


def sqs(results: Results) -> list[Comparison]:
    comparisons = []
    for row in results.sqs:
        clients = "one client" if row["clients"] == 1 else f"{row['clients']} clients"
        batch = "single messages" if row["batch"] == 1 else f"batches of {row['batch']}"
        case = f"{clients}, {batch}"
        comparisons.append(Comparison(case, row["synod"], row["elasticmq"], "ElasticMQ"))
    return comparisons


def machine(setup: dict[str, str]) -> str:
    processor = setup["processor"].replace("(R)", "")
    return f"{setup['cores']} cores ({processor}) and {setup['memory_gib']} GiB of memory"


def setup_text(results: Results, build: str) -> str:
    text = f"The figures are from one run of {build}, on a machine with {machine(results.setup)}."
    for brokers, cluster in CLUSTERS.items():
        warm_up = results.java[brokers]["warm_up"].get(KAFKA, {"seconds": 0, "steady": False})
        if not warm_up["steady"]:
            text += (
                f" With {cluster}, Kafka was still getting faster after its warm-up of "
                f"{warm_up['seconds']:.0f} s, which favours Synod."
            )
    return paragraph(text)


def headline(results: Results, build: str) -> str:
    """One case of each kind, and the worst case of throughput and of latency."""

    def ratio(comparison: Comparison) -> float:
        return comparison.ours / comparison.theirs

    rates = throughput(results)
    shown = [row for row in rates if row.case.endswith(JAVA_CASES["bulk-12"])]
    slowest = min(rates, key=ratio)
    rows = [(f"{row.case}, MB/s", row) for row in shown if row != slowest]
    rows.append((f"{slowest.case}, MB/s (the lowest ratio)", slowest))
    volumes = cloud(results)[0]
    rows.append((f"three brokers on cloud volumes, {volumes.case}, MB/s", volumes))
    latest = max(latency(results, "end_to_end_p99_ms"), key=ratio)
    rows.append((f"{latest.case}, end-to-end p99 in ms (the highest ratio)", latest))
    jobs = [results.queue_figure("flow", it, "jobs_per_second") or 0.0 for it in ["synod", KAFKA]]
    rows.append(("three brokers, a job queue, jobs/s", Comparison("", jobs[0], jobs[1])))
    intro = (
        f"One run of {build} against Kafka {KAFKA_VERSION}, under the Java client at its defaults, "
        f"with 1 KiB records. All brokers and clients share one disk, {machine(results.setup)}. Synod "
        "syncs before it acknowledges, and Kafka does not. Bold marks the cases that Synod loses."
    )
    cells = ([name, *row.cells()] for name, row in rows)
    return f"{paragraph(intro)}\n\n{table(['case', 'Synod', 'Kafka', 'ratio'], cells)}"


def pages(results: Results, build: str) -> dict[str, dict[str, str]]:
    """The sections of each page, by their names."""
    return {
        "README.md": {"headline": headline(results, build)},
        "docs/benchmarks.md": {
            "setup": setup_text(results, build),
            "throughput": comparisons_table("MB/s", throughput(results)),
            "cpu-time": comparisons_table("µs", cpu_time(results)),
            "latency": latency_table(results),
            "cloud": comparisons_table("MB/s", cloud(results)),
            "queues": queue_table(results),
            "sqs": comparisons_table("messages/s", sqs(results)),
        },
    }
