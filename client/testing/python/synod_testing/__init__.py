"""A throwaway Synod cluster for tests, with faults on request. It runs `synod dev`."""

from __future__ import annotations

import http.client
import json
import os
import shutil
import subprocess
import sysconfig
import tempfile
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal

if TYPE_CHECKING:
    from typing import Self

__all__ = ["Cluster", "SynodError"]

_Request = Literal[
    "produce", "fetch", "commit", "join", "heartbeat", "transaction", "sqs", "registry"
]


class SynodError(Exception):
    """The cluster has not started, or has rejected an action."""


def _binary() -> str:
    # The wheel installs it as a script, which is on the PATH only in an activated environment.
    beside = shutil.which("synod", path=sysconfig.get_path("scripts"))
    return os.environ.get("SYNOD_BINARY") or beside or "synod"


class Cluster:
    """Starts a cluster on free ports. Each fault returns when it has taken effect."""

    def __init__(
        self,
        *,
        brokers: int = 1,
        apply: str | os.PathLike[str] | None = None,
        settings: Mapping[str, str] | None = None,
        sasl: bool = False,
        tls: bool = False,
        flags: Sequence[str] = (),
    ) -> None:
        command = [_binary(), "dev", "--json", *flags]
        # The default would conflict with `--regions` in the flags.
        command += [f"--brokers={brokers}"] if brokers != 1 else []
        command += ["--sasl"] * sasl + ["--tls"] * tls
        command += [f"--apply={os.fspath(apply)}"] if apply is not None else []
        command += [f"--set={key}={value}" for key, value in (settings or {}).items()]
        # The file stays open until `close`.
        self._log = tempfile.TemporaryFile()  # noqa: SIM115
        try:
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=self._log
            )
        except OSError as error:
            self._log.close()
            raise SynodError(f"cannot run {command[0]}: {error}; set SYNOD_BINARY") from None
        assert self._process.stdout
        with self._process.stdout as output:
            line = output.readline()
        if not line:
            self._process.wait()
            with self._log:
                raise SynodError(f"the cluster has not started:\n{self.log()}")
        addresses = json.loads(line)
        self.brokers: str = addresses["brokers"]
        self.registry: str = addresses["registry"]
        self.sqs: str = addresses["sqs"]
        self.kv: str = addresses["kv"]
        self.http: str = addresses["http"]
        self.protocol: str = addresses["protocol"]
        self.user: str | None = addresses.get("user")
        self.password: str | None = addresses.get("password")
        self.ca_file: str | None = addresses.get("ca_file")
        self.env: dict[str, str] = addresses["env"]
        self._control: str = addresses["control"].removeprefix("http://")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stops the cluster, and deletes its data."""
        self._process.terminate()
        self._process.wait()
        self._log.close()

    def log(self) -> str:
        """The faults so far, and the brokers' warnings."""
        if self._log.closed:
            return ""
        # A seek would also move the position at which the cluster writes.
        descriptor = self._log.fileno()
        return os.pread(descriptor, os.fstat(descriptor).st_size, 0).decode(errors="replace")

    def status(self) -> dict[str, Any]:
        """The brokers, and under `pending` the faults that wait for their request."""
        return self._call("status")

    def leader(self, topic: str, partition: int = 0) -> int:
        """The id of the broker that leads a partition."""
        return int(self._call("leader", topic=topic, partition=partition)["leader"])

    def kill(self, broker: int) -> None:
        """Kills a broker with SIGKILL."""
        self._call("kill", broker=broker)

    def restart(self, broker: int) -> None:
        """Starts a broker again with its data, after killing it if it runs."""
        self._call("restart", broker=broker)

    def pause(self, broker: int) -> None:
        """Stops a broker with SIGSTOP."""
        self._call("pause", broker=broker)

    def resume(self, broker: int) -> None:
        """Continues a paused broker."""
        self._call("resume", broker=broker)

    def isolate(self, broker: int, *, keep_clients: bool = False) -> None:
        """Cuts a broker's connections."""
        self._call("isolate", broker=broker, keep_clients=keep_clients)

    def move_leader(self, topic: str, partition: int = 0, *, to: int | None = None) -> int:
        """Makes another broker the leader of a partition, and returns its id."""
        return int(self._call("move-leader", topic=topic, partition=partition, to=to)["leader"])

    def latency(self, ms: int, *, broker: int | None = None) -> None:
        """Adds milliseconds to every round trip of clients."""
        self._call("latency", ms=ms, broker=broker)

    def drop_response(self, request: _Request, *, operation: str | None = None) -> None:
        """Has the next such request carried out, and its connection reset."""
        self._call("drop-response", request=request, operation=operation)

    def fail(
        self,
        request: _Request,
        error: str,
        *,
        topic: str | None = None,
        group: str | None = None,
        operation: str | None = None,
        count: int = 1,
    ) -> None:
        """Has the next such requests fail with a Kafka error, or with "500" or "throttle"."""
        only = {"topic": topic, "group": group, "operation": operation}
        self._call("fail", request=request, error=error, count=count, **only)

    def reject_commit(self, group: str | None = None) -> None:
        """Takes a consumer's partitions away at its next offset commit, which then fails."""
        self._call("reject-commit", group=group)

    def make_due(self) -> None:
        """Delivers all delayed jobs and scheduled records, and ends all backoffs and locks."""
        self._call("make-due")

    def wait_for_records(self, topic: str, count: int, *, timeout: float = 30) -> None:
        """Waits until a topic has this many committed records, for at most `timeout` seconds."""
        self._call("wait-for-records", topic=topic, count=count, timeout_ms=round(timeout * 1000))

    def wait_for_group(self, group: str, *, timeout: float = 30) -> None:
        """Waits until a group or a queue has no lag, for at most `timeout` seconds."""
        self._call("wait-for-group", group=group, timeout_ms=round(timeout * 1000))

    def heal(self) -> None:
        """Ends all faults."""
        self._call("heal")

    def reset(self) -> None:
        """Ends all faults, and deletes all data."""
        self._call("reset")

    def _call(self, action: str, **arguments: object) -> dict[str, Any]:
        # Unlike urllib, this ignores the user's proxy.
        connection = http.client.HTTPConnection(self._control)
        try:
            headers = {"Content-Type": "application/json"}
            connection.request("POST", f"/{action}", json.dumps(arguments), headers)
            outcome: dict[str, Any] = json.load(connection.getresponse())
        finally:
            connection.close()
        if "error" in outcome:
            raise SynodError(f"{action}: {outcome['error']}")
        return outcome
