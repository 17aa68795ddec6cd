"""Debian's packages, unpacked into a directory instead of installed."""

import subprocess
from pathlib import Path


def unpacked(target: Path, *packages: str) -> Path:
    """Downloads and unpacks each package once. Returns the root of their files."""
    root = target / "debian"
    for package in packages:
        if (root / f".{package}").exists():
            continue
        root.mkdir(parents=True, exist_ok=True)
        subprocess.run(
            ["apt-get", "download", "-qq", package], cwd=root, check=True, stderr=subprocess.DEVNULL
        )
        for file in root.glob(f"{package}_*.deb"):
            subprocess.run(["dpkg", "-x", file.name, "."], cwd=root, check=True)
        (root / f".{package}").touch()
    return root
