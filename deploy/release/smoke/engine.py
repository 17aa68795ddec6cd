"""Runs containers of the image without a container engine.

skopeo reads the archive as Podman does, umoci unpacks it, and bubblewrap isolates a container.
As under Docker, each container has the image's user and variables, a host name, an address on a
bridge, and a copy of the image's directory for each volume. Its root is always read-only.
"""

import json
import os
import shutil
import socket
import subprocess
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import tools
from binary import Binary
from process import Argument, run

from smoke.client import wait_until
from smoke.server import Server


def programs() -> Path:
    libraries = ("libassuan0", "libdevmapper1.02.1", "libgpgme11")
    return tools.debian("containers", "bubblewrap", "skopeo", "umoci", *libraries) / "root/usr/bin"


def unpack(archive: Path, bundle: Path) -> None:
    # umoci reads only layers that are compressed with gzip.
    copy = ["--insecure-policy", "copy", "--dest-compress-format=gzip", "--dest-compress-level=1"]
    libraries = os.pathsep.join(map(str, programs().parents[1].glob("**/lib/*-linux-gnu")))
    source, image = f"oci-archive:{archive}", "converted:image"
    # The last two variables keep its cache out of /var/lib/containers.
    env = {"LD_LIBRARY_PATH": libraries, "_CONTAINERS_ROOTLESS_UID": "1", "XDG_DATA_HOME": "."}
    run(programs() / "skopeo", *copy, source, f"oci:{image}", env=env)
    run(programs() / "umoci", "unpack", f"--image={image}", bundle)


class Engine:
    """The unpacked image, and the network that its containers share."""

    def __init__(self, binary: Binary, archive: Path) -> None:
        layout, bundle = Path("layout"), Path("bundle").resolve()
        layout.mkdir()
        run("tar", "-C", layout, "-xf", archive)
        unpack(archive, bundle)
        bundle.chmod(0o755)
        self.root = bundle / "rootfs"
        (docker,) = json.loads((layout / "manifest.json").read_text())
        self.tags: list[str] = docker["RepoTags"]
        self.config = json.loads((layout / docker["Config"]).read_text())["config"]
        # The image's user may be unable to enter the repository.
        self.bwrap = Path(shutil.copy(programs() / "bwrap", bundle))
        self.emulator = tools.emulator(binary.architecture)
        self.hosts = bundle / "hosts"
        self.hosts.write_text("127.0.0.1 localhost\n")
        self.addresses: dict[str, str] = {}
        run("mount", "-t", "tmpfs", "none", "/run")
        run("ip", "link", "add", "bridge0", "up", "type", "bridge")
        run("ip", "address", "add", "10.0.0.1/24", "dev", "bridge0")

    def connect(self, name: str) -> str:
        """Creates the network namespace of a container, if it has none. Returns its address."""
        if name not in self.addresses:
            number = len(self.addresses) + 2
            self.addresses[name] = address = f"10.0.0.{number}"
            run("ip", "netns", "add", name)
            peer = f"type veth peer name eth0 netns {name}"
            run("ip", "-batch", "-", stdin=f"link add veth{number} up master bridge0 {peer}\n")
            inside = f"link set lo up\nlink set eth0 up\naddress add {address}/24 dev eth0\n"
            run("ip", "-netns", name, "-batch", "-", stdin=inside)
            with open(self.hosts, "a") as hosts:
                hosts.write(f"{address} {name}\n")
        return self.addresses[name]

    def publish(self, port: int, name: str, target: int) -> None:
        """Forwards a loopback port to a port of a container."""
        listener = socket.create_server(("127.0.0.1", port))
        address = (self.connect(name), target)

        def accept() -> None:
            while True:
                outside, _ = listener.accept()
                try:
                    inside = socket.create_connection(address)
                except OSError:
                    outside.close()
                    continue
                for ends in ((outside, inside), (inside, outside)):
                    threading.Thread(target=forward, args=ends, daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()


def forward(source: socket.socket, sink: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(65536):
            sink.sendall(data)
    with suppress(OSError):
        sink.shutdown(socket.SHUT_WR)


class Container(Server):
    """A running container. A later one of the same name has the same volumes and address."""

    def __init__(
        self,
        engine: Engine,
        name: str,
        command: Sequence[str] | None = None,
        environment: Mapping[str, str] | None = None,
        volumes: Sequence[str] = (),
    ) -> None:
        config = engine.config
        engine.connect(name)
        user, group = config["User"].split(":")
        self.sandbox: list[Argument] = [
            *("nsenter", f"--net=/run/netns/{name}"),
            *("setpriv", f"--reuid={user}", f"--regid={group}", "--clear-groups", engine.bwrap),
            *("--unshare-user", "--unshare-pid", "--as-pid-1", "--unshare-uts", "--hostname", name),
            *("--ro-bind", engine.root, "/", "--ro-bind", engine.hosts, "/etc/hosts"),
            *("--proc", "/proc", "--dev", "/dev", "--chdir", config["WorkingDir"], "--clearenv"),
        ]
        self.volumes = Path("volumes", name).resolve()
        for path in sorted({"/tmp", *config["Volumes"], *volumes}):
            volume = self.volumes / path.lstrip("/")
            if not volume.exists():
                volume.parent.mkdir(parents=True, exist_ok=True)
                run("cp", "--archive", engine.root / path.lstrip("/"), volume)
            self.sandbox += ["--bind", volume, path]
        variables = dict(it.split("=", 1) for it in config["Env"]) | dict(environment or {})
        for variable in variables.items():
            self.sandbox += ["--setenv", *variable]
        self.health_check: list[str] = config["Healthcheck"]["Test"]
        self.is_emulated = bool(engine.emulator)
        arguments = [*config["Entrypoint"], *(command or config["Cmd"])]
        if self.is_emulated:
            # An emulated program cannot start another one, so the entrypoint is bypassed.
            shutil.copy(engine.emulator[0], self.volumes / "tmp/emulator")
            arguments = ["synod", *(command or config["Cmd"])]
        super().__init__(name, self.command(arguments))

    def command(self, arguments: Sequence[str]) -> list[Argument]:
        """The command that runs a program in this container, like `docker exec`."""
        if self.is_emulated:
            return [*self.sandbox, "/tmp/emulator", f"/usr/bin/{arguments[0]}", *arguments[1:]]
        return [*self.sandbox, *arguments]

    def execute(self, *arguments: str) -> str:
        return run(*self.command(arguments))

    def succeeds(self, *arguments: str) -> bool:
        result = subprocess.run(self.command(arguments), capture_output=True, check=False)
        return result.returncode == 0

    def wait_until_healthy(self) -> None:
        kind, *check = self.health_check
        arguments = ["sh", "-c", *check] if kind == "CMD-SHELL" else check

        def is_healthy() -> bool:
            self.expect_running()
            return self.succeeds(*arguments)

        wait_until(f"{self.name} is healthy", is_healthy)

    def broker_pid(self) -> int:
        """Process 1 of the container, to which `docker stop` sends its signal."""
        pid = self.process.pid
        return int(Path(f"/proc/{pid}/task/{pid}/children").read_text())
