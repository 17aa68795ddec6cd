"""The Python wheel, which installs the binary as a script, and the pytest fixture."""

import base64
import hashlib
import stat
import time
import zipfile
from pathlib import Path

import macos
import payload
from architecture import MACOS
from binary import Binary
from files import timestamp
from process import REPOSITORY

SOURCES = REPOSITORY / "client/testing/python"


def platform_tag(binary: Binary) -> str:
    if binary.architecture == MACOS:
        return f"macosx_{macos.oldest_version(binary.path)}_0_arm64"
    return f"manylinux_{binary.glibc.replace('.', '_')}_{binary.architecture.name}"


def create(binary: Binary, work: Path, output: Path) -> Path:
    # Another project has the name `synod` on PyPI.
    name, tag = f"synod_broker-{binary.version}", f"py3-none-{platform_tag(binary)}"
    info, script = f"{name}.dist-info", f"{name}.data/scripts/synod"
    licenses = payload.licenses(binary)
    metadata = [
        "Metadata-Version: 2.4",
        "Name: synod-broker",
        f"Version: {binary.version}",
        f"Summary: {payload.SUMMARY}",
        "License-Expression: Apache-2.0",
        "Requires-Python: >=3.15",
        *(f"License-File: {it}" for it in licenses),
        "",
        payload.DESCRIPTION,
    ]
    wheel = f"Wheel-Version: 1.0\nGenerator: synod\nRoot-Is-Purelib: false\nTag: {tag}\n"
    modules = [*sorted(SOURCES.glob("synod_testing/*.py")), SOURCES / "synod_testing/py.typed"]
    files = {
        script: binary.path.read_bytes(),
        **{str(path.relative_to(SOURCES)): path.read_bytes() for path in modules},
        f"{info}/entry_points.txt": b"[pytest11]\nsynod = synod_testing.plugin\n",
        **{f"{info}/licenses/{it}": text.encode() for it, text in licenses.items()},
        f"{info}/METADATA": "\n".join(metadata).encode(),
        f"{info}/WHEEL": wheel.encode(),
    }
    record = "".join(record_line(*it) for it in files.items()) + f"{info}/RECORD,,\n"
    files[f"{info}/RECORD"] = record.encode()
    path = output / f"{name}-{tag}.whl"
    with zipfile.ZipFile(path, "w") as archive:
        for member, content in files.items():
            entry = zipfile.ZipInfo(member, time.gmtime(timestamp())[:6])
            entry.external_attr = (stat.S_IFREG | (0o755 if member == script else 0o644)) << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return path


def record_line(member: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{member},sha256={digest},{len(content)}\n"
