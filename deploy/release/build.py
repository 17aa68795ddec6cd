"""Compiles the binary for each architecture, with a pinned Rust toolchain and Zig as the linker."""

import os
import subprocess
from collections.abc import Sequence
from pathlib import Path

import tools
from architecture import OLDEST_GLIBC, Architecture
from process import REPOSITORY, expect, report

DIRECTORY = REPOSITORY / "target/packaging/build"


def build(architectures: Sequence[Architecture], profile: str) -> list[Path]:
    """Returns the binaries. One Cargo process builds them all, so that they share the cores."""
    tools.require(cc="gcc")
    path = os.pathsep.join(map(str, [tools.rust(), *tools.zig(), os.environ["PATH"]]))
    cargo_home = os.environ.get("CARGO_HOME", Path.home() / ".cargo")
    environment = {
        **os.environ,
        "PATH": path,
        "CARGO_TARGET_DIR": str(DIRECTORY),
        "CARGO_ZIGBUILD_CACHE_DIR": str(tools.DIRECTORY / "zig-cache"),
        "ZIG_GLOBAL_CACHE_DIR": str(tools.DIRECTORY / "zig-cache"),
        # Keeps the builder's home directory out of panic messages, and overrides its RUSTFLAGS.
        "CARGO_ENCODED_RUSTFLAGS": f"--remap-path-prefix={cargo_home}=/cargo",
    }
    command = ["cargo-zigbuild", "zigbuild", "--locked", f"--profile={profile}", "--bin=synod"]
    command += [f"--target={it.target}.{OLDEST_GLIBC}" for it in architectures]
    report(" ".join(command))
    status = subprocess.call(command, cwd=REPOSITORY, env=environment)
    expect(status == 0, "the build failed")
    subdirectory = "debug" if profile == "dev" else profile
    return [DIRECTORY / it.target / subdirectory / "synod" for it in architectures]
