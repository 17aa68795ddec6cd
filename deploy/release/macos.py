#!/usr/bin/env python3
"""Checks that Synod compiles for macOS on Apple silicon. The release also links it with this file.

It needs no Mac and no Apple SDK, because Zig has the interface of the system's C library.
"""

import argparse
import dataclasses
import struct
import sys
from pathlib import Path

import build
import tools
from architecture import MACOS
from binary import Binary
from files import write
from process import ReleaseError, expect

DIRECTORY = build.DIRECTORY / "macos"

# The frameworks that dependencies name, with the functions that they need. Those of CoreFoundation
# find the time zone.
FRAMEWORKS = {
    "CoreFoundation": (
        "CFRelease",
        "CFStringGetBytes",
        "CFStringGetCStringPtr",
        "CFStringGetLength",
        "CFTimeZoneCopySystem",
        "CFTimeZoneGetName",
        "CFTimeZoneResetSystem",
    ),
    "Security": (),
}

# From <mach-o/loader.h>: the magic number and the CPU type, and two load commands.
ARM64_HEADER = (0xFEEDFACF, 0x0100000C)
CODE_SIGNATURE = 0x1D
BUILD_VERSION = 0x32


def check() -> None:
    """Warnings are errors. This also checks the features that users build, without the tests'."""
    packages = ["--package=synod-broker", "--package=synod-system"]
    command = ["cargo-zigbuild", "check", "--locked", f"--target={MACOS.target}", *packages]
    build.call(command, **build.environment(DIRECTORY / "check", ["-Dwarnings"]))


def link(profile: str) -> Path:
    """Returns the binary. Stubs that list the functions stand in for the frameworks."""
    tools.require(cc="gcc")
    stubs = DIRECTORY / "frameworks"
    for name, functions in FRAMEWORKS.items():
        installed = f"/System/Library/Frameworks/{name}.framework/Versions/A/{name}"
        stub = ["--- !tapi-tbd", "tbd-version: 4", "targets: [ arm64-macos ]"]
        stub += [f"install-name: '{installed}'"]
        if functions:
            symbols = ", ".join(f"_{function}" for function in functions)
            stub += ["exports:", "  - targets: [ arm64-macos ]", f"    symbols: [ {symbols} ]"]
        stub += ["...", ""]
        write(stubs / f"{name}.framework/{name}.tbd", "\n".join(stub))
    command = ["cargo-zigbuild", "zigbuild", f"--target={MACOS.target}"]
    return build.cargo(command, MACOS, profile, DIRECTORY, [f"-Lframework={stubs}"])


def is_mach_o(path: Path) -> bool:
    with open(path, "rb") as file:
        return file.read(8) == struct.pack("<2I", *ARM64_HEADER)


def load_commands(path: Path) -> dict[int, bytes]:
    """The content of the last command of each kind."""
    content = path.read_bytes()
    commands = {}
    position = 32
    for _ in range(struct.unpack_from("<I", content, 16)[0]):
        kind, size = struct.unpack_from("<2I", content, position)
        commands[kind] = content[position + 8 : position + size]
        position += size
    return commands


def oldest_version(path: Path) -> int:
    """The oldest major version of macOS that starts this binary."""
    version: int = struct.unpack_from("<I", load_commands(path)[BUILD_VERSION], 4)[0]
    return version >> 16


def inspect(path: Path, sibling: Binary) -> Binary:
    """It cannot run here, so a Linux binary of the same checkout provides its version and pages."""
    expect(CODE_SIGNATURE in load_commands(path), f"{path} is not signed, so macOS would kill it")
    return dataclasses.replace(sibling, path=path, architecture=MACOS, needs_libgcc=False)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--link", metavar="PROFILE", help="link the binary, and print its path")
    profile = parser.parse_args().link
    try:
        if profile:
            print(link(profile))
        else:
            check()
    except (ReleaseError, OSError) as error:
        sys.exit(f"macos: {error}")


if __name__ == "__main__":
    main()
