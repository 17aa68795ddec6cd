"""Writes files and tar archives that depend only on their content and on the commit."""

import gzip
import io
import os
import tarfile
from collections.abc import Mapping
from functools import cache
from pathlib import Path

from process import REPOSITORY, expect, run


@cache
def timestamp() -> int:
    """The time of every packaged file: SOURCE_DATE_EPOCH, or the time of the commit."""
    given = os.environ.get("SOURCE_DATE_EPOCH")
    expect(not given or given.isdecimal(), "SOURCE_DATE_EPOCH must be a number of seconds")
    return int(given or run("git", "log", "-1", "--format=%ct", cwd=REPOSITORY))


def write(path: Path, content: str | bytes | Path, *, executable: bool = False) -> None:
    """Writes a file and its parent directories. A `Path` is copied."""
    if isinstance(content, Path):
        content = content.read_bytes()
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    path.chmod(0o755 if executable else 0o644)


def link(path: Path, target: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.symlink_to(target)


def compress(content: bytes) -> bytes:
    return gzip.compress(content, compresslevel=6, mtime=0)


def tar(root: Path, owners: Mapping[str, int] | None = None) -> bytes:
    """Archives the content of a directory. Root owns each path that `owners` does not name."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.GNU_FORMAT) as archive:

        def normalize(entry: tarfile.TarInfo) -> tarfile.TarInfo:
            entry.uid = entry.gid = (owners or {}).get(entry.name, 0)
            entry.uname = entry.gname = ""
            entry.mtime = timestamp()
            return entry

        for path in sorted(root.iterdir()):
            archive.add(path, path.name, filter=normalize)
    return buffer.getvalue()
