"""Runs a test in new network, mount and PID namespaces, in an empty directory.

The test cannot reach any other server, so it may use the default ports. Its mounts and its
processes end with it.
"""

import os
import pickle
import subprocess
import sys
import tempfile
from functools import partial
from pathlib import Path

import tools
from process import ReleaseError, expect, run

TIMEOUT_SECONDS = 600

Test = partial[None]


def require() -> None:
    expect(os.geteuid() == 0, "the smoke tests need root: use sudo, or pass --no-test")
    tools.require(ip="iproute2", unshare="util-linux", nsenter="util-linux", setpriv="util-linux")


def isolated(test: Test) -> None:
    """The test is pickled, and cannot download anything: its tools must be installed."""
    command = ["timeout", "--foreground", "--signal=KILL", str(TIMEOUT_SECONDS), "unshare"]
    command += ["--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
    command += [sys.executable, "-B", "-m", __name__]
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": str(Path(__file__).parents[1])}
    with tempfile.TemporaryDirectory(prefix="synod-smoke-") as directory:
        os.chmod(directory, 0o755)
        job = pickle.dumps(test)
        result = subprocess.run(command, cwd=directory, env=environment, input=job, check=False)
    name = " ".join([test.func.__name__, *(it.name for it in test.args if isinstance(it, Path))])
    expect(result.returncode == 0, f"smoke test failed: {name}")


def main() -> None:
    try:
        run("ip", "link", "set", "lo", "up")
        pickle.load(sys.stdin.buffer)()
    except ReleaseError as error:
        for log in sorted(Path().glob("*.log")):
            print(f"--- {log}", *log.read_text().splitlines()[-20:], sep="\n", file=sys.stderr)
        sys.exit(str(error))


if __name__ == "__main__":
    main()
