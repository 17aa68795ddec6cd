"""The npm package, which has the binary and the wrapper for tests."""

import json
from pathlib import Path

import payload
from architecture import MACOS
from binary import Binary
from files import compress, tar, write
from process import REPOSITORY

SOURCES = REPOSITORY / "client/testing/node"


def create(binary: Binary, work: Path, output: Path) -> Path:
    system = "darwin" if binary.architecture == MACOS else "linux"
    cpu = {"x86_64": "x64", "aarch64": "arm64"}[binary.architecture.name]
    manifest = json.loads((SOURCES / "package.json").read_text())
    manifest |= {"version": binary.version, "os": [system], "cpu": [cpu]}
    manifest["bin"] = {"synod": "bin/synod"}
    package = work / "package"
    payload.install_binary(binary, package)
    write(package / "package.json", json.dumps(manifest, indent=2) + "\n")
    for name in (manifest["main"], manifest["types"]):
        write(package / name, SOURCES / name)
    path = output / f"{manifest['name']}-{binary.version}-{system}-{cpu}.tgz"
    write(path, compress(tar(work)))
    return path
