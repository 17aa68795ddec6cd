"""Runs other programs, and reports progress and failures."""

import shlex
import subprocess
from collections.abc import Mapping
from os import environ
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]

Argument = str | Path


class ReleaseError(Exception):
    """A failure whose message is enough for the user, without a traceback."""


def report(message: str) -> None:
    print(f"==> {message}\n", end="", flush=True)


def expect(condition: object, message: str) -> None:
    if not condition:
        raise ReleaseError(message)


def run(
    *command: Argument,
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
    stdin: str = "",
    timeout: float | None = None,
) -> str:
    """Returns the standard output of a command that must succeed. `env` adds variables."""
    shown = shlex.join(map(str, command))
    try:
        result = subprocess.run(
            command,
            cwd=cwd,
            env={**environ, **(env or {})},
            input=stdin,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=timeout,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ReleaseError(f"{shown}: {error}") from None
    output = result.stdout + result.stderr
    expect(result.returncode == 0, f"{shown}: exit code {result.returncode}\n{output}")
    return result.stdout
