"""The main job, done by kcat: produce records and consume them."""

import time
from collections.abc import Callable
from pathlib import Path

import tools
from architecture import HOST
from process import Argument, ReleaseError, expect, report, run

TIMEOUT_SECONDS = 120

# The longest time from the start of an installation to the first record that is read back.
FIRST_RECORD_SECONDS = 60


def kcat_root() -> Path:
    return tools.debian("kcat", "kcat", "librdkafka1", "libyajl2") / "root"


class Client:
    def __init__(self, address: str = "127.0.0.1:9092") -> None:
        self.command: list[Argument] = [kcat_root() / "usr/bin/kcat", "-b", address, "-t", "smoke"]
        self.environment = {"LD_LIBRARY_PATH": f"{kcat_root()}/usr/lib/{HOST.name}-linux-gnu"}
        self.records: list[str] = []

    def kcat(self, *arguments: str, stdin: str = "") -> str:
        command = [*self.command, *arguments]
        return run(*command, env=self.environment, stdin=stdin, timeout=TIMEOUT_SECONDS)

    def round_trip(self) -> None:
        """Produces one more record, and expects to consume all that this client has produced."""
        # It is long enough to be compressed, so that the broker uses its C code.
        record = f"{len(self.records)} {'record ' * 100}"
        self.kcat("-P", "-p0", "-zzstd", "-Xenable.idempotence=true", stdin=f"{record}\n")
        self.records.append(record)
        consumed = self.kcat("-C", "-p0", "-obeginning", "-e").splitlines()
        expect(consumed == self.records, f"consumed {consumed}, but produced {self.records}")


def report_first_record(artifact: Path, start: float) -> None:
    seconds = time.monotonic() - start
    report(f"{artifact.name}: {seconds:.1f} s from the installation to the first record read back")
    expect(seconds < FIRST_RECORD_SECONDS, f"the limit is {FIRST_RECORD_SECONDS} s")


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise ReleaseError(f"timed out waiting until {what}")
        time.sleep(0.1)
