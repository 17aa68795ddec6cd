"""Turns the output of breadth.py into the generated section of docs/benchmarks.md."""

import json
from itertools import batched
from pathlib import Path
from typing import Any

from tables import CLUSTERS, Comparison, machine, number, paragraph, table


def cells(row: Any) -> list[str]:
    rate = row["synod"][0]["rate"]
    ratio = Comparison("", rate, row["peer"]["rate"]).cells()[2] if row["peer"] else ""
    return [number(rate), ratio]


def cluster_table(path: Path) -> str:
    rows = []
    results = map(json.loads, path.read_text().splitlines())
    for usual, tenfold in batched(results, 2, strict=True):
        case = [usual["interface"], usual["case"].format("N"), f"{usual['size']:,}"]
        peer = usual["peer"]["name"] if usual["peer"] else ""
        rows.append([*case, *cells(usual), *cells(tenfold), peer])
    return table(
        ["interface", "items, and the case", "N", "at N", "ratio", "at 10 N", "ratio", "peer"], rows
    )


def section(directory: Path, setup: dict[str, str], build: str) -> str:
    parts = [paragraph(f"Items a second in one run of {build}, on {machine(setup)}.")]
    for count, cluster in CLUSTERS.items():
        parts += [f"With {cluster}:", cluster_table(directory / f"breadth-{count}.json")]
    return "\n\n".join(parts)
