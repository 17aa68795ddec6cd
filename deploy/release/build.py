"""Compiles the binary for each architecture, with a pinned Rust toolchain and Zig as the linker.

The binary for this machine's architecture gets profile-guided optimization (PGO): an instrumented
build runs `benches/training.py`, and its counters guide the final build.
"""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import tools
from architecture import HOST, OLDEST_GLIBC, Architecture
from process import REPOSITORY, Argument, expect, report, run

DIRECTORY = REPOSITORY / "target/packaging/build"


def build(architectures: Sequence[Architecture], profile: str, *, pgo: bool) -> list[Path]:
    """Returns the binaries. They are built at the same time, because LTO uses only one core."""
    tools.require(cc="gcc")

    def build_one(architecture: Architecture) -> Path:
        directory = DIRECTORY / architecture.name
        command = ["cargo-zigbuild", "zigbuild", f"--target={architecture.target}.{OLDEST_GLIBC}"]
        if not pgo or architecture != HOST:
            return cargo(command, architecture, profile, directory, [])
        counters = train(profile)
        # cargo-zigbuild turns this off, which changes the symbol names.
        command.append("--config=target-applies-to-host=true")
        # Sorting the sections puts all `.text.hot.*` next to each other.
        flags = [f"-Cprofile-use={counters}", "-Clink-arg=-Wl,--sort-section=name"]
        binary = cargo(command, architecture, profile, directory, flags)
        check_symbols(counters, binary.parent / "build/synod-server")
        return binary

    with ThreadPoolExecutor() as pool:
        return list(pool.map(build_one, architectures))


def train(profile: str) -> Path:
    """Returns the merged counters of an instrumented build."""
    directory = DIRECTORY / "instrumented"
    # Counters are found by symbol names, which depend on the toolchain, the target and the profile.
    # The linker and the kind of LTO may differ: Zig cannot link the profiler's runtime, and a quick
    # LTO saves ten minutes. The final build then warns that it discards the counters of `main`.
    command = ["cargo", "rustc", f"--target={HOST.target}", "--", "-Clto=thin", "-Copt-level=1"]
    binary = cargo(command, HOST, profile, directory, ["-Cprofile-generate"])
    counters, merged = directory / "counters", directory / "synod.profdata"
    shutil.rmtree(counters, ignore_errors=True)
    counters.mkdir()
    training = REPOSITORY / "benches/training.py"
    call([sys.executable, "-B", training, binary, "--counters", counters, "--dir", directory])
    profdata = tools.rust().parent / f"lib/rustlib/{HOST.target}/bin/llvm-profdata"
    # Without `--sparse`, the functions that did not run would be optimized for size.
    run(profdata, "merge", "--sparse", "--output", merged, *counters.iterdir())
    return merged


def check_symbols(counters: Path, libraries: Path) -> None:
    """The compiler silently ignores counters whose symbols it does not know.

    The hash in the server's symbols depends on those of all its dependencies.
    """
    name = re.search(rb"synod_server\.[0-9a-f]+-cgu", counters.read_bytes())
    server = max(libraries.glob("*/out/libsynod_server-*.rlib"), key=os.path.getmtime)
    expect(
        name and name[0] in server.read_bytes(),
        "PGO had no effect: the instrumented build has other symbol names; see --no-pgo",
    )


def cargo(
    command: list[str], architecture: Architecture, profile: str, directory: Path, flags: list[str]
) -> Path:
    """Runs a Cargo subcommand that builds the binary in `directory`. Returns the binary."""
    options = ["--locked", f"--profile={profile}", "--package=synod-broker", "--bin=synod"]
    call([*command[:2], *options, *command[2:]], **environment(directory, flags))
    return directory / architecture.target / ("debug" if profile == "dev" else profile) / "synod"


def environment(directory: Path, flags: list[str]) -> dict[str, str]:
    """The variables with which the pinned tools build in `directory`, with these flags of rustc."""
    cargo_home = os.environ.get("CARGO_HOME", Path.home() / ".cargo")
    # Keeps the builder's home directory out of panic messages.
    flags = [f"--remap-path-prefix={cargo_home}=/cargo", *flags]
    return {
        "PATH": os.pathsep.join(map(str, [tools.rust(), *tools.zig(), os.environ["PATH"]])),
        "CARGO_TARGET_DIR": str(directory),
        "CARGO_ZIGBUILD_CACHE_DIR": str(tools.DIRECTORY / "zig-cache"),
        "ZIG_GLOBAL_CACHE_DIR": str(tools.DIRECTORY / "zig-cache"),
        # Overrides the builder's RUSTFLAGS.
        "CARGO_ENCODED_RUSTFLAGS": "\x1f".join(flags),
    }


def call(command: Sequence[Argument], **variables: str) -> None:
    """Runs a long command, with its output on the terminal."""
    shown = " ".join(map(str, command))
    report(shown)
    status = subprocess.call(command, cwd=REPOSITORY, env=os.environ | variables)
    expect(status == 0, f"{shown}: exit code {status}")
