"""Installs tools and other downloads under `target/packaging/tools`, each on first use."""

import fcntl
import os
import shutil
import sys
import zlib
from collections.abc import Callable
from functools import cache
from pathlib import Path

from architecture import ARCHITECTURES, HOST, MACOS, OLDEST_GLIBC, Architecture
from process import REPOSITORY, Argument, expect, report, run

DIRECTORY = REPOSITORY / "target/packaging/tools"

RUST_VERSION = "1.100.1"
ZIG_VERSION = "0.17.1"


def require(**packages: str) -> None:
    """Fails unless each program is on the PATH. The values name the Debian packages."""
    missing = [program for program in packages if not shutil.which(program)]
    names = " ".join(sorted({packages[program] for program in missing}))
    expect(not missing, f"cannot find {', '.join(missing)}; run: apt-get install {names}")


def once(name: str, recipe: tuple[str, ...], install: Callable[[Path], object]) -> Path:
    """Returns the directory that `install` fills. It runs again only if the recipe changes."""
    done = DIRECTORY / f"{name}-{zlib.crc32(' '.join(recipe).encode()):08x}"
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    with open(DIRECTORY / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not done.exists():
            report(f"installing {name}: {' '.join(recipe)}")
            partial = DIRECTORY / f"{name}-partial"
            shutil.rmtree(partial, ignore_errors=True)
            partial.mkdir()
            install(partial)
            partial.rename(done)
    return done


def conda(name: str, *packages: str) -> Path:
    """Installs packages of conda-forge, without their dependencies. Returns the prefix."""

    def install(directory: Path) -> None:
        expect(shutil.which("micromamba"), f"cannot find micromamba, which installs {name}")
        options = ["--yes", "--quiet", "--no-deps", "--override-channels", "--channel=conda-forge"]
        prefixes = [f"--prefix={directory}/env", f"--root-prefix={directory}/cache"]
        run("micromamba", "create", *options, *prefixes, *packages)
        shutil.rmtree(directory / "cache")

    return once(name, packages, install) / "env"


def rust() -> Path:
    """The directory of `cargo` and `rustc`, with the standard library of every target."""
    targets = [architecture.target for architecture in (MACOS, *ARCHITECTURES)]
    options = ["--profile=minimal", "--component=llvm-tools", f"--target={','.join(targets)}"]

    def install(directory: Path) -> None:
        expect(shutil.which("rustup"), "cannot find rustup, which installs the Rust toolchain")
        rustup = ["env", f"RUSTUP_HOME={directory}", "rustup", "toolchain", "install"]
        run(*rustup, "--no-self-update", *options, RUST_VERSION)

    home = once("rust", (RUST_VERSION, *options), install)
    return home / f"toolchains/{RUST_VERSION}-{HOST.target}/bin"


def zig() -> list[Path]:
    """The directories of `cargo-zigbuild` and `zig`, which links against any version of glibc."""
    packages = ("cargo-zigbuild==0.25.1", f"ziglang=={ZIG_VERSION}")
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile"]
    directory = once("zig", packages, lambda it: run(*pip, "--target", it, *packages))
    return [directory / "bin", directory / "ziglang"]


def oldest_glibc(architecture: Architecture) -> Path:
    """The root directory of a system with the oldest supported glibc."""
    prefix = conda(f"glibc-{architecture.name}", f"sysroot_{architecture.conda}={OLDEST_GLIBC}")
    return prefix / f"{architecture.name}-conda-linux-gnu/sysroot"


def emulator(architecture: Architecture) -> list[Path]:
    """The command prefix that runs a program of this architecture: QEMU, or nothing."""
    if architecture == HOST:
        return []
    return [debian("qemu", "qemu-user-static") / f"root/usr/bin/qemu-{architecture.name}-static"]


def debian(name: str, *packages: str, architecture: Architecture = HOST) -> Path:
    """Downloads packages of this machine's distribution, and unpacks all of them into `root`.

    Returns the directory with `root` and the .deb files.
    """

    def install(directory: Path) -> None:
        run(*apt(architecture), "download", *packages, cwd=directory)
        for package in directory.glob("*.deb"):
            run("dpkg-deb", "--extract", package, directory / "root")

    return once(f"{name}-{architecture.debian}", packages, install)


@cache
def apt(architecture: Architecture) -> list[Argument]:
    """`apt-get` with package lists of its own: the machine's may be old, and belong to root."""
    require(**{"apt-get": "apt", "dpkg-deb": "dpkg"})
    state = DIRECTORY / f"apt-{architecture.debian}"
    options = {
        "APT::Architecture": architecture.debian,
        "APT::Architectures": architecture.debian,
        "Acquire::Languages": "none",
        "Dir::Cache": state,
        "Dir::State::lists": state,
        "Dir::State::status": os.devnull,
    }
    command: list[Argument] = ["apt-get", *(f"-o{key}={value}" for key, value in options.items())]
    (state / "partial").mkdir(parents=True, exist_ok=True)
    run(*command, "update")
    return command
