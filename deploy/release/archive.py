"""The .tar.gz archive, which has the layout of /usr/local below one directory, and its SBOM."""

from pathlib import Path

import payload
import sbom
from binary import Binary
from files import compress, tar, write


def create(binary: Binary, work: Path, output: Path) -> Path:
    name = f"synod-{binary.architecture.target}-v{binary.version}"
    payload.install(binary, work / name)
    components = sbom.linked_into(binary)
    write(output / f"{name}.cdx.json", sbom.cyclonedx(binary, "application", components))
    path = output / f"{name}.tar.gz"
    write(path, compress(tar(work)))
    return path
