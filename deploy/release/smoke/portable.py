"""Tests of the artifacts that need no package manager of the system: the archive and the wheel."""

import json
import sys
import time
from collections.abc import Sequence
from pathlib import Path

import python_wheel
import tools
from architecture import HOST, OLDEST_GLIBC
from binary import Binary, launcher
from process import Argument, expect, report, run

from smoke.client import Client, report_first_record
from smoke.server import Server


def serve_one_record(synod: Sequence[Argument], artifact: Path, start: float) -> None:
    broker = Server("synod", [*synod, "serve"])
    broker.wait_for()
    Client().round_trip()
    report_first_record(artifact, start)
    broker.stop()


def archive(binary: Binary, artifact: Path) -> None:
    architecture = binary.architecture
    prefix = launcher(architecture)
    if binary.glibc == OLDEST_GLIBC:
        report(f"{artifact.name}: running with glibc {OLDEST_GLIBC}")
        glibc = tools.oldest_glibc(architecture)
        if architecture == HOST:
            prefix = [glibc / "lib64" / architecture.loader, "--library-path", glibc / "lib64"]
        else:
            prefix = [*tools.emulator(architecture), "-L", glibc]
    start = time.monotonic()
    run("tar", "--strip-components=1", "-xf", artifact)
    synod = [*prefix, Path("bin/synod").resolve()]
    serve_one_record(synod, artifact, start)
    target = json.loads(run(*synod, "version", "--json"))["target"]
    expect(target == architecture.target, f"the binary is for {target}")


def wheel(binary: Binary, artifact: Path) -> None:
    start = time.monotonic()
    run(sys.executable, "-m", "venv", "--without-pip", "venv")
    foreign = [f"--platform={python_wheel.platform_tag(binary)}", "--target=foreign"]
    options, prefix = ([], "venv") if binary.architecture == HOST else (foreign, "foreign")
    pip = [sys.executable, "-m", "pip", "--python=venv/bin/python"]
    run(*pip, "install", "--no-index", "--only-binary=:all:", *options, artifact)
    serve_one_record([*launcher(binary.architecture), f"{prefix}/bin/synod"], artifact, start)
