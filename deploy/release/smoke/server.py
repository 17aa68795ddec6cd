"""A broker process whose output goes to a log file in the test's directory."""

import os
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

from process import Argument, expect

from smoke.client import TIMEOUT_SECONDS, wait_until


class Server:
    def __init__(self, name: str, command: Sequence[Argument]) -> None:
        self.name, self.log = name, Path(f"{name}.log")
        with open(self.log, "w") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def expect_running(self) -> None:
        code = self.process.poll()
        expect(code is None, f"{self.name} exited with code {code}")

    def wait_for(self, text: str = "synod ready") -> None:
        def has_printed() -> bool:
            self.expect_running()
            return text in self.log.read_text()

        wait_until(f"{self.name} prints {text!r}", has_printed)

    def broker_pid(self) -> int:
        return self.process.pid

    def wait_for_exit(self) -> None:
        code = self.process.wait(TIMEOUT_SECONDS)
        expect(code == 0, f"{self.name} exited with code {code}")

    def stop(self) -> None:
        os.kill(self.broker_pid(), signal.SIGTERM)
        self.wait_for_exit()
