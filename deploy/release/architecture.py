"""The CPU architectures that are released, and their names in each ecosystem."""

import platform
from dataclasses import dataclass

# The oldest version of glibc that a released binary runs on.
OLDEST_GLIBC = "2.17"


@dataclass(frozen=True)
class Architecture:
    # The name in Linux, Rust, RPM and Python.
    name: str
    # The name in Debian and OCI.
    debian: str
    # The name in conda-forge.
    conda: str
    # The machine in the header of an ELF file.
    elf_machine: int
    # The file name of the dynamic loader.
    loader: str
    # The vendor and the operating system in Rust's name of the target.
    system: str = "unknown-linux-gnu"

    @property
    def target(self) -> str:
        return f"{self.name}-{self.system}"


ARCHITECTURES = (
    Architecture("x86_64", "amd64", "linux-64", 62, "ld-linux-x86-64.so.2"),
    Architecture("aarch64", "arm64", "linux-aarch64", 183, "ld-linux-aarch64.so.1"),
)

# It is for development. It has no Debian package, ELF header or loader.
MACOS = Architecture("aarch64", "macos", "osx-arm64", 0, "", system="apple-darwin")

HOST = next(it for it in ARCHITECTURES if it.name == platform.machine())
