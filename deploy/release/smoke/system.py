"""Tests of the .deb and the .rpm, which are installed into a throwaway overlay of this machine."""

import configparser
import shutil
import time
from pathlib import Path

import tools
from architecture import HOST, Architecture
from binary import Binary, launcher
from linux_packages import CONFIGURATION
from process import Argument, expect, report, run

from smoke.client import Client, report_first_record
from smoke.server import Server

UNIT = "usr/lib/systemd/system/synod.service"
ENABLED = "etc/systemd/system/multi-user.target.wants/synod.service"

# By suffix. Container images of Debian tell dpkg to skip documentation, and their RPM database is
# empty, so it cannot satisfy a dependency.
INSTALL = {".deb": ["dpkg", "--path-include=*", "--install"], ".rpm": ["rpm", "--nodeps", "-U"]}
FOREIGN = {".deb": ["--force-architecture", "--force-depends"], ".rpm": ["--ignorearch"]}
REMOVE = {".deb": ["dpkg", "--purge"], ".rpm": ["rpm", "--erase"]}


class Machine:
    """An overlay of the root file system, whose changes stay in memory. systemd does not run."""

    def __init__(self, architecture: Architecture) -> None:
        self.architecture = architecture
        self.root = Path("overlay/root").resolve()
        run("mount", "--mkdir", "-t", "tmpfs", "none", "overlay")
        for name in ("upper", "work", "root"):
            Path("overlay", name).mkdir()
        options = "lowerdir=/,upperdir=overlay/upper,workdir=overlay/work"
        run("mount", "-t", "overlay", "-o", options, "none", self.root)
        for kind, directory in (("proc", "proc"), ("tmpfs", "run"), ("tmpfs", "tmp")):
            run("mount", "-t", kind, "none", self.root / directory)
        run("mount", "--rbind", "/dev", self.root / "dev")
        run("mount", "--mkdir", "--bind", tools.DIRECTORY, self.root / "run/tools")

    def has(self, path: str) -> bool:
        return (self.root / path).exists() or (self.root / path).is_symlink()

    def run(self, *command: Argument) -> str:
        return run("chroot", self.root, *command)

    def install(self, package: Path) -> str:
        shutil.copy(package, self.root / "tmp")
        program, *options = INSTALL[package.suffix]
        foreign = FOREIGN[package.suffix] if self.architecture != HOST else []
        return self.run(program, *foreign, *options, f"/tmp/{package.name}")

    def start(self) -> Server:
        """Runs the command of the installed unit as the unit's user."""
        unit = configparser.ConfigParser(strict=False)
        unit.read(self.root / UNIT)
        service = unit["Service"]
        user = ["setpriv", f"--reuid={service['User']}", f"--regid={service['Group']}"]
        prefix = launcher(self.architecture)
        command = [str(it).replace(str(tools.DIRECTORY), "/run/tools") for it in prefix]
        command += service["ExecStart"].split()
        broker = Server("synod", ["chroot", self.root, *user, "--clear-groups", *command])
        broker.wait_for()
        return broker


def installation(binary: Binary, package: Path) -> None:
    machine = Machine(binary.architecture)
    start = time.monotonic()
    printed = machine.install(package)
    broker = machine.start()
    Client().round_trip()
    report_first_record(package, start)
    expect("systemctl enable --now synod" in printed, f"the installation printed: {printed}")
    addresses = [line.split()[3] for line in run("ss", "-Hltn").splitlines()]
    is_private = addresses and all(it.startswith("127.0.0.1:") for it in addresses)
    expect(is_private, f"the broker listens on {addresses}")
    broker.stop()
    for path in ("man/man1/synod-topic-create.1.gz", "bash-completion/completions/synod"):
        expect(machine.has(f"usr/share/{path}"), f"the package lacks /usr/share/{path}")
    machine.run("systemd-analyze", "verify", "--man=no", f"/{UNIT}")


def upgrade(old: Path, new: Path) -> None:
    machine, client = Machine(HOST), Client()
    machine.install(old)
    machine.run("systemctl", "enable", "synod")
    configuration = machine.root / CONFIGURATION.lstrip("/")
    edited = configuration.read_text() + "num_partitions = 2\n"
    configuration.write_text(edited)
    broker = machine.start()
    client.round_trip()
    before = machine.run("synod", "--version").strip()
    printed = machine.install(new)
    expect("systemctl restart synod" in printed, f"the upgrade printed: {printed}")
    expect(configuration.read_text() == edited, "the upgrade changed the configuration")
    expect(machine.has(ENABLED), "the upgrade disabled the service")
    client.round_trip()
    broker.stop()
    broker = machine.start()
    client.round_trip()
    broker.stop()
    machine.run(*REMOVE[new.suffix], "synod")
    for path in ("usr/bin/synod", UNIT, ENABLED, "usr/share/doc/synod"):
        expect(not machine.has(path), f"the removal left /{path}")
    machine.install(new)
    broker = machine.start()
    client.round_trip()
    broker.stop()
    report(f"{new.name}: an upgrade from {before}, a removal and a reinstallation kept the data")
