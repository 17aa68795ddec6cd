"""Three network namespaces as regions, with real TCP over links that delay packets. Needs root."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from volume import run, start_hardware

ROUND_TRIPS_MS = {(0, 1): 70, (1, 2): 140, (0, 2): 200}

MTU = 9000

SINK = """
import socket, time
listener = socket.create_server(("", 5001))
print(flush=True)
connection, buffer, size = listener.accept()[0], bytearray(1 << 20), 0
begin = time.monotonic() + {ramp_up}
while time.monotonic() < begin + {seconds}:
    received = connection.recv_into(buffer)
    size += received if time.monotonic() >= begin else 0
print(size / {seconds} / 1e6)
"""

SOURCE = """
import contextlib, socket
with socket.create_connection(("{host}", 5001)) as connection, contextlib.suppress(OSError):
    while True:
        connection.sendall(bytes(1 << 18))
"""


def host(region: int) -> str:
    """An address from the range that is reserved for documentation."""
    return f"192.0.2.{region + 1}"


class Network:
    def __init__(self, stack: ExitStack, work: Path, buffer_size: int) -> None:
        self.namespaces = [Path(f"/run/netns/region-{os.getpid()}-{it}") for it in range(3)]
        for region, namespace in enumerate(self.namespaces):
            run("ip", "netns", "add", namespace.name)
            stack.callback(run, "ip", "netns", "delete", namespace.name)
            self.ip(region, "link set lo up")
            self.ip(region, f"address add {host(region)}/32 dev lo")
            for setting in [
                f"tcp_rmem=4096 131072 {buffer_size}",
                f"tcp_wmem=4096 131072 {buffer_size}",
                "tcp_slow_start_after_idle=0",
            ]:
                run(*self.launcher(region), "sysctl", f"net.ipv4.{setting}")
        self.links = {ends: self.connect(stack, work, *ends) for ends in ROUND_TRIPS_MS}

    def launcher(self, region: int) -> tuple[str, ...]:
        return "nsenter", f"--net={self.namespaces[region]}"

    def ip(self, region: int, line: str) -> None:
        run(*self.launcher(region), "ip", *line.split())

    def connect(self, stack: ExitStack, work: Path, a: int, b: int) -> subprocess.Popen[bytes]:
        device = f"link{a}{b}"
        ends = self.namespaces[a], self.namespaces[b]
        link = start_hardware(stack, work, "link", device, *ends, ROUND_TRIPS_MS[a, b] * 500)
        for own, other in [(a, b), (b, a)]:
            self.ip(own, f"link set {device} mtu {MTU} txqueuelen 10000 up")
            self.ip(own, f"route add {host(other)} dev {device} src {host(own)}")
        return link

    @contextmanager
    def cutting_off(self, region: int) -> Iterator[None]:
        links = [link for ends, link in self.links.items() if region in ends]
        for link in links:
            link.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            for link in links:
                link.send_signal(signal.SIGCONT)

    def measure_tcp(self, source: int, sink: int, ramp_up: float, seconds: float) -> float:
        """The megabytes per second of one connection."""
        program = SINK.format(ramp_up=ramp_up, seconds=seconds)
        command = [*self.launcher(sink), sys.executable, "-c", program]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as receiver:
            assert receiver.stdout
            receiver.stdout.readline()
            run(*self.launcher(source), sys.executable, "-c", SOURCE.format(host=host(sink)))
            return float(receiver.stdout.read())
