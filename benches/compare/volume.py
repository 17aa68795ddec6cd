"""A loop device with the limits of a cloud volume, below ext4 and the page cache. Needs root."""

import json
import os
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

SIZE = 2 << 30

# Stands for the share of a machine's memory that may be dirty. A run fills it within seconds.
DIRTY_SIZE = 128 << 20


@dataclass(frozen=True)
class Limits:
    bytes_per_second: float
    operations_per_second: float
    latency_us: int


def run(*command: object) -> str:
    return subprocess.check_output([str(it) for it in command], text=True).strip()


def start_hardware(
    stack: ExitStack, work: Path, name: str, *arguments: object
) -> subprocess.Popen[bytes]:
    """Starts a C program of this directory, at a high priority since it stands for hardware."""
    if not (work / name).exists():
        run("cc", "-O2", "-o", work / name, Path(__file__).with_name(f"{name}.c"), "-lm")
    command = [str(it) for it in ["nice", "-n", -15, work / name, *arguments]]
    # An interrupt must not end a volume before its file system is unmounted.
    process = subprocess.Popen(command, stdout=subprocess.PIPE, start_new_session=True)
    stack.enter_context(process)
    stack.callback(process.kill)
    assert process.stdout
    process.stdout.read()
    return process


class Volume:
    def __init__(self, stack: ExitStack, path: Path, limits: Limits) -> None:
        self.path, image = path, path.with_suffix(".image")
        image.touch()
        start_hardware(stack, path.parent, "volume", image, SIZE, *vars(limits).values())
        stack.callback(run, "umount", "--lazy", image)
        self.device = Path(run("losetup", "--find", "--show", "--direct-io=on", image))
        stack.callback(run, "losetup", "--detach", self.device)
        self.settings = Path("/sys/block") / self.device.name
        for name, value, default in [
            ("queue/write_cache", "write through", "write back"),
            ("queue/max_sectors_kb", 256, None),
            ("queue/read_ahead_kb", 128, None),
            ("queue/nomerges", 0, None),
            ("bdi/max_ratio", 100, None),
            ("bdi/max_bytes", DIRTY_SIZE, DIRTY_SIZE),
            ("bdi/strict_limit", 1, None),
        ]:
            setting = self.settings / name
            stack.callback(setting.write_text, str(default or setting.read_text()))
            setting.write_text(str(value))
        run("mkfs.ext4", "-q", "-E", "nodiscard,assume_storage_prezeroed=1", self.device)
        path.mkdir()
        run("mount", "-o", "noatime", self.device, path)
        stack.callback(run, "umount", path)

    def counters(self) -> tuple[int, int]:
        """The bytes and the operations so far, of reads and writes together."""
        fields = [int(it) for it in (self.settings / "stat").read_text().split()]
        return (fields[2] + fields[6]) * 512, fields[0] + fields[4]

    def sync(self) -> None:
        run("sync", "--file-system", self.path)

    def evict(self) -> None:
        self.sync()
        for path in self.path.rglob("*.log"):
            with path.open() as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def measure(self) -> Limits:
        """The limits as fio finds them."""
        file = self.path / "fio"
        file.write_bytes(bytes(32 << 20))
        self.sync()
        common = "--name=a --direct=1 --rw=randwrite --ioengine=libaio --runtime=2 --time_based"
        command = ["fio", f"--filename={file}", "--output-format=json", *common.split()]
        large, small, single = [
            json.loads(run(*command, *options.split()))["jobs"][0]["write"]
            for options in ["--bs=256k --iodepth=8", "--iodepth=16", "--sync=dsync --rate_iops=50"]
        ]
        file.unlink()
        return Limits(large["bw_bytes"], round(small["iops"]), single["lat_ns"]["mean"] // 1000)
