"""What the machine did while something was measured. Without it nobody can tell a slow broker from a
slow minute: other guests take processors, the device stalls."""

from __future__ import annotations

import ctypes
import dataclasses
import fcntl
import mmap
import os
import pathlib
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import repeat

SECTOR_SIZE = 512

# Columns of /proc/stat, in its order.
STATES = ("user", "nice", "system", "idle", "iowait", "irq", "softirq", "steal")


@dataclasses.dataclass(frozen=True)
class Reading:
    """Counters since the machine started."""

    at: float
    # Ticks of all processors in each state.
    ticks: dict[str, int]
    # Bytes written to the device and seconds that it was busy; None where the system does not tell.
    device: tuple[int, float] | None


def read(directory: pathlib.Path) -> Reading:
    """The counters now; those of the device that holds `directory`."""
    columns = pathlib.Path("/proc/stat").read_text().split("\n", 1)[0].split()[1:]
    ticks = dict(zip(STATES, map(int, columns), strict=False))
    return Reading(time.monotonic(), ticks, _device(directory))


def _device(directory: pathlib.Path) -> tuple[int, float] | None:
    number = directory.stat().st_dev
    wanted = [str(os.major(number)), str(os.minor(number))]
    for line in pathlib.Path("/proc/diskstats").read_text().splitlines():
        fields = line.split()
        if fields[:2] == wanted:
            return int(fields[9]) * SECTOR_SIZE, int(fields[12]) / 1000
    return None


def between(before: Reading, after: Reading) -> dict[str, float]:
    """Shares of the processors' time that nobody used, that waited for the device, and that other
    guests of the host took; and what the device did."""
    spent = {state: after.ticks[state] - before.ticks[state] for state in before.ticks}
    total = sum(spent.values()) or 1
    told = {state: spent[state] / total for state in ("idle", "iowait", "steal")}
    if before.device and after.device:
        seconds = after.at - before.at
        told["device_megabytes_per_second"] = (after.device[0] - before.device[0]) / 1e6 / seconds
        told["device_busy"] = (after.device[1] - before.device[1]) / seconds
    return told


@contextmanager
def resident_free_memory(size: int) -> Iterator[None]:
    """Keeps about `size` bytes of free memory from going back to a virtual machine's host.

    The kernel returns free blocks of 2 MiB, and their next user pays for the host's page faults.
    So this touches the memory, and frees all of it but one page in each block. Pipes hold those
    pages, because the kernel's memory compaction would move mapped ones and free their blocks.
    """
    block_size, pipe_size = 2 << 20, 1 << 20
    with ExitStack() as pipes:
        # Portable builds of Python have no os.memfd_create.
        with open(ctypes.CDLL(None).memfd_create(b"resident", 0), "wb") as file:
            file.writelines(repeat(bytes(block_size), size // block_size))
            file.flush()
            for block in range(size // block_size):
                if block % (pipe_size // mmap.PAGESIZE) == 0:
                    read, write = os.pipe()
                    pipes.callback(os.close, read)
                    pipes.callback(os.close, write)
                    fcntl.fcntl(write, fcntl.F_SETPIPE_SZ, pipe_size)
                os.splice(file.fileno(), write, mmap.PAGESIZE, block * block_size)
        yield


@contextmanager
def other_writer(file: pathlib.Path) -> Iterator[None]:
    """Syncs 150 MiB, pauses for 0.7 s and repeats, as a neighbour on the same disk would."""
    stop = threading.Event()
    command = ["dd", "if=/dev/zero", f"of={file}", "bs=1M", "count=150", "conv=fsync"]

    def write() -> None:
        while not stop.wait(0.7):
            subprocess.run([*command, "status=none"], check=True)

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            stop.set()
            writer.result()
