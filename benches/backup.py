#!/usr/bin/env python3
"""Backups, restores and tiered reads beside rclone's copy to and from the same MinIO."""

import argparse
import os
import shutil
import socket
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from growth import Cluster, shown

PROGRAMS = Path(__file__).resolve().parent.parent / "target/compare/minio"
KEY, SECRET = "dummy-key", "dummy-secret"
TIERED = "--set remote.storage.enable=true --set local.retention.ms=1"


def install() -> None:
    if not (PROGRAMS / "bin/rclone").exists():
        line = "micromamba create --yes --quiet --no-deps --override-channels --channel conda-forge"
        packages = ["minio-server=2025.01.20.14.49.07", "rclone=1.73.3"]
        subprocess.run([*line.split(), "--prefix", PROGRAMS, *packages], check=True)


def timed(work: Callable[..., Any], *arguments: Any) -> float:
    os.sync()
    began = time.monotonic()
    work(*arguments)
    return time.monotonic() - began


class Proxy:
    """Forwards to a port, counts the responses, and delays the first bytes of each."""

    def __init__(self, port: int, delay: float) -> None:
        self.delay = delay
        self.request_count = 0
        self.response_size = 0
        self.counting = threading.Lock()
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
        threading.Thread(target=self.accept, args=[port], daemon=True).start()

    def accept(self, port: int) -> None:
        while True:
            client, turn = self.listener.accept()[0], [False]
            server = socket.create_connection(("127.0.0.1", port))
            for arguments in [(client, server, turn, False), (server, client, turn, True)]:
                threading.Thread(target=self.pump, args=arguments, daemon=True).start()

    def pump(
        self, source: socket.socket, sink: socket.socket, turn: list[bool], responds: bool
    ) -> None:
        buffer = memoryview(bytearray(1 << 20))
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with suppress(OSError):
            while count := source.recv_into(buffer):
                begins_response = responds and not turn[0]
                with self.counting:
                    self.request_count += begins_response
                    self.response_size += count if responds else 0
                if begins_response:
                    time.sleep(self.delay)
                turn[0] = responds
                sink.sendall(buffer[:count])
            sink.shutdown(socket.SHUT_WR)


class Site:
    """An empty MinIO on loopback, and the clusters that use it."""

    def __init__(self, stack: ExitStack, options: argparse.Namespace, delay: float = 0) -> None:
        self.synod = str(options.synod.resolve())
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.dir)))
        self.directory = self.directory.resolve()
        (self.directory / "minio/bucket").mkdir(parents=True)
        credentials = f"AWS_ACCESS_KEY_ID={KEY}\nAWS_SECRET_ACCESS_KEY={SECRET}\n"
        (self.directory / "credentials").write_text(credentials)
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        line = f"server --quiet --address 127.0.0.1:{port} --certs-dir certs minio"
        settings = dict.fromkeys(["MINIO_UPDATE", "MINIO_CALLHOME_ENABLE", "MINIO_BROWSER"], "off")
        settings |= {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET, "HOME": "."}
        command = [str(PROGRAMS / "bin/minio"), *line.split()]
        minio = stack.enter_context(subprocess.Popen(command, cwd=self.directory, env=settings))
        stack.callback(minio.kill)
        self.endpoint = f"http://127.0.0.1:{port}"
        self.rclone("lsf :s3:bucket")
        if delay:
            self.add_proxy(delay)

    def add_proxy(self, delay: float) -> Proxy:
        proxy = Proxy(int(self.endpoint.rpartition(":")[2]), delay)
        self.endpoint = f"http://127.0.0.1:{proxy.listener.getsockname()[1]}"
        return proxy

    def rclone(self, line: str) -> None:
        line += f" --s3-provider Minio --s3-endpoint {self.endpoint} --s3-access-key-id {KEY}"
        line += f" --s3-secret-access-key {SECRET} --config /dev/null --transfers 16"
        line += " --s3-disable-checksum --ignore-checksum --s3-no-head --s3-no-check-bucket"
        settings = {"AWS_EC2_METADATA_DISABLED": "true", "HOME": "."}
        command = [str(PROGRAMS / "bin/rclone"), *line.split()]
        subprocess.run(command, cwd=self.directory, env=settings, check=True)
        os.sync()

    @contextmanager
    def cluster(self, count: int, options: str = "") -> Iterator[Cluster]:
        options += " --set storage.retention_check_interval=1s --set object_store.url=s3://bucket/s"
        options += f" --set object_store.endpoint_url={self.endpoint}"
        options += " --set object_store.credentials_file=../credentials"
        with tempfile.TemporaryDirectory(dir=self.directory) as directory, ExitStack() as stack:
            yield Cluster(stack, self.synod, Path(directory), count, options)

    def restore(self, count: int, name: str) -> float:
        """Seconds from the start of the processes until all of them serve clients."""
        with ExitStack() as stack:
            return timed(stack.enter_context, self.cluster(count, f"--restore {name}"))


def wait_until_remote(cluster: Cluster) -> None:
    while any(it["size"] != 0 for it in cluster.run("topic list bulk")):
        time.sleep(0.2)


def transfer_ratios(site: Site, records: int) -> dict[str, float]:
    (site.directory / "plain").mkdir()
    for number in range(32):
        (site.directory / f"plain/{number}").write_bytes(os.urandom(records * 1033 // 32))
    upload = timed(site.rclone, "copy plain :s3:bucket/plain")
    shutil.rmtree(site.directory / "plain")
    download = timed(site.rclone, "copy :s3:bucket/plain plain")
    megabytes = records * 1033 / 1e6
    found = {"plain upload MB/s": megabytes / upload, "plain download MB/s": megabytes / download}
    with site.cluster(1) as cluster:
        cluster.run(f"bench produce --topic bulk --keep -p 4 -n {records}")
        found["backup"] = upload / timed(cluster.run, "backup create first --wait")
        cluster.run(f"topic alter bulk {TIERED}")
        wait_until_remote(cluster)
        found["cold read"] = download / timed(cluster.run, "bench consume --topic bulk --as-is")
    return found | {"restore": download / site.restore(1, "first")}


def transfers(options: argparse.Namespace) -> None:
    for delay in [0, 0.05]:
        runs = []
        for _ in range(options.runs):
            with ExitStack() as stack:
                runs.append(transfer_ratios(Site(stack, options, delay), options.records))
        for name in runs[0]:
            values = [it[name] for it in runs]
            spread = f"{min(values):.2f} to {max(values):.2f}"
            print(
                f"{delay * 1000:.0f} ms added, {name}: {statistics.median(values):.2f} ({spread})"
            )


def interference(options: argparse.Namespace) -> None:
    seconds = max(1, options.records / 400_000)
    with ExitStack() as stack, Site(stack, options).cluster(3) as cluster:
        full = cluster.run(f"bench produce --topic bulk --keep -p 6 -n {options.records}")
        print(f"full rate: {shown(full)}")
        rate = int(full["records_per_second"] / 2)
        produce = f"bench produce --topic bulk --rate {rate} --seconds {2 * seconds}"
        print(f"half of it: {shown(cluster.run(produce))}")
        backup = cluster.begin("backup create first --wait")
        half = cluster.run(produce)
        state = cluster.run("backup status")["jobs"][0]["state"]
        print(f"half of it during a backup (then {state}): {shown(half)}")
        backup()
    with ExitStack() as stack, Site(stack, options).cluster(3) as cluster:
        cluster.run("topic create live -p 100")
        for has_cuts in [False, True]:
            load = cluster.begin(f"bench latency --topic live --rate 1000 --seconds {2 * seconds}")
            end, count = time.monotonic() + 2 * seconds, 0
            while has_cuts and time.monotonic() < end:
                cluster.run(f"backup create b{(count := count + 1)} --wait")
            print(f"1,000 records/s beside {count} backups: {shown(load())}")


def heap_mib(cluster: Cluster) -> float:
    statuses = [Path(f"/proc/{it.pid}/status").read_text() for it in cluster.running.values()]
    return max(int(it.split("RssAnon:")[1].split()[0]) for it in statuses) / 1024


def peak_heap_mib(cluster: Cluster, lines: list[str]) -> float:
    waiting = [threading.Thread(target=cluster.begin(it)) for it in lines]
    peak = heap_mib(cluster)
    for thread in waiting:
        thread.start()
    while any(it.is_alive() for it in waiting):
        peak = max(peak, heap_mib(cluster))
        time.sleep(0.02)
    return peak


def replace_disk(cluster: Cluster) -> float:
    cluster.running[3].kill()
    cluster.running[3].wait()
    shutil.rmtree(cluster.directory / "3")
    cluster.start(3)
    time.sleep(2)
    return timed(cluster.run, "cluster replace 3 --wait=600")


def scaling(options: argparse.Namespace) -> None:
    for factor in [1, 10]:
        with ExitStack() as stack, (site := Site(stack, options)).cluster(3) as cluster:
            part = options.records // 5
            cluster.run(f"bench produce --topic local --keep -p 6 -n {part // 2}")
            cluster.run(f"topic create bulk -p 30 {TIERED.replace('--set', '-c')}")
            for _ in range(factor):
                cluster.run(f"bench produce --topic bulk -n {part}")
                wait_until_remote(cluster)
            cluster.run("backup create first --wait")
            replaced, restored = replace_disk(cluster), site.restore(3, "first")
            with site.cluster(1, "--restore first") as single:
                readers = ["bench consume --topic bulk --as-is", "backup verify first"]
                memory = peak_heap_mib(single, readers)
            print(
                f"{part * factor * 1033 / 1e9:.1f} GB tiered: replacing a disk {replaced:.2f} s, "
                f"restoring {restored:.2f} s, heap during a read and a verify {memory:.0f} MiB"
            )


def main() -> None:
    cases = {it.__name__: it for it in [transfers, interference, scaling]}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("synod", type=Path)
    parser.add_argument("--dir", help="directory for the data")
    parser.add_argument("--records", type=int, default=2_000_000, help="records of 1 KiB")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--only", choices=cases)
    options = parser.parse_args()
    install()
    for name in [options.only] if options.only else cases:
        cases[name](options)


if __name__ == "__main__":
    main()
