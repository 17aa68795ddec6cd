"""The environment with which all Python benchmarks start a Synod broker."""

import os
import subprocess
from functools import cache
from pathlib import Path


def environment(binary: Path | str) -> dict[str, str]:
    """Default settings, except that deleted topics are erased at once. `--set` overrides it."""
    variables = _without_settings()
    # Older releases erase them anyway, and reject a variable that they do not know.
    if "deleted_topic_retention" in _default_config(binary):
        variables["SYNOD_DELETED_TOPIC_RETENTION"] = "0s"
    return variables


def _without_settings() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith("SYNOD_")}


@cache
def _default_config(binary: Path | str) -> str:
    command = [binary, "config", "show-default"]
    return subprocess.check_output(command, env=_without_settings(), text=True)
