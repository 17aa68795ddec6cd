"""A compiled `synod`: its architecture, the libraries that it needs, and how to run it here."""

import json
import re
import shutil
from dataclasses import dataclass
from pathlib import Path

import tools
from architecture import ARCHITECTURES, HOST, OLDEST_GLIBC, Architecture
from process import Argument, ReleaseError, expect, run


@dataclass(frozen=True)
class Binary:
    path: Path
    # The program that prints the manual pages and completions. It is another one for macOS, and
    # when the upgrade test packages an earlier release, which lacks those commands.
    generator: Path
    architecture: Architecture
    # The newest version of glibc that one of its symbols needs.
    glibc: str
    # Zig links the unwinder statically. GCC takes it from this library.
    needs_libgcc: bool
    version: str
    commit: str

    @staticmethod
    def copy(source: Path, directory: Path) -> "Binary":
        """Copies a binary into a directory, strips a native one, and inspects it."""
        tools.require(readelf="binutils", strip="binutils")
        architecture = architecture_of(source)
        path = directory / "synod"
        elf = run("readelf", "--wide", "--sections", "--dynamic", "--version-info", source)
        if ".symtab" in elf and architecture == HOST:
            run("strip", "-o", path, source)
        else:
            shutil.copyfile(source, path)
        path.chmod(0o755)
        needed = [OLDEST_GLIBC, *re.findall(r"Name: GLIBC_(\d+\.\d+)", elf)]
        glibc = max(needed, key=lambda version: tuple(map(int, version.split("."))))
        try:
            about = json.loads(run(*launcher(architecture), path, "version", "--json"))
            version, commit = about["version"], about["commit"]
        except (ValueError, KeyError):
            raise ReleaseError(f"{source} is not a binary of Synod") from None
        return Binary(path, path, architecture, glibc, "libgcc_s" in elf, version, commit)

    def generate(self, *arguments: Argument) -> str:
        return run(*launcher(architecture_of(self.generator)), self.generator, *arguments)


def architecture_of(path: Path) -> Architecture:
    with open(path, "rb") as file:
        header = file.read(20)
    machine = int.from_bytes(header[18:], "little") if header.startswith(b"\x7fELF") else None
    found = [it for it in ARCHITECTURES if it.elf_machine == machine]
    expect(found, f"{path} is not a Linux binary for x86-64 or arm64")
    return found[0]


def launcher(architecture: Architecture) -> list[Argument]:
    """The command prefix for a binary of this architecture: QEMU with Debian's libc, or nothing."""
    if architecture == HOST:
        return []
    libraries = tools.debian("libc", "libc6", "libgcc-s1", architecture=architecture)
    return [*tools.emulator(architecture), "-L", libraries / "root"]
