#!/usr/bin/env python3
"""Builds Synod's archives, packages, wheels and images with their SBOMs, and smoke-tests them."""

import argparse
import dataclasses
import hashlib
import os
import sys
import tempfile
from functools import partial
from pathlib import Path

import archive
import container_image
import linux_packages
import macos
import npm_package
import python_wheel
import tools
from architecture import ARCHITECTURES, HOST, MACOS, OLDEST_GLIBC
from binary import Binary
from build import build
from files import timestamp, write
from process import REPOSITORY, ReleaseError, expect, report
from smoke import suite, system
from smoke.isolation import Test

# Each function takes a binary, an empty directory to work in, and the output directory.
ARTIFACTS = {
    "archive": archive.create,
    "deb": linux_packages.create_deb,
    "rpm": linux_packages.create_rpm,
    "wheel": python_wheel.create,
    "npm": npm_package.create,
    "image": container_image.create,
}

MACOS_ARTIFACTS = ("archive", "wheel", "npm")


def existing_file(text: str) -> Path:
    if not Path(text).is_file():
        raise argparse.ArgumentTypeError(f"there is no file {text}")
    return Path(text).resolve()


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    source = parser.add_mutually_exclusive_group()
    names = [it.debian for it in (*ARCHITECTURES, MACOS)]
    source.add_argument("--arch", nargs="+", choices=names, default=names, help="default: all")
    source.add_argument(
        "--binary",
        nargs="+",
        type=existing_file,
        metavar="FILE",
        help="package these binaries, one for each architecture, instead of compiling",
    )
    parser.add_argument("--profile", default="dist", help="Cargo profile (default: dist)")
    parser.add_argument(
        "--no-pgo", action="store_true", help="skip profile-guided optimization, which builds twice"
    )
    parser.add_argument(
        "--only", nargs="+", choices=ARTIFACTS, default=list(ARTIFACTS), help="default: all"
    )
    parser.add_argument(
        "--output",
        type=lambda text: Path(text).resolve(),
        default=REPOSITORY / "target/packages",
        metavar="DIR",
        help="directory for the artifacts (default: target/packages)",
    )
    parser.add_argument(
        "--max-image-size",
        type=float,
        default=24,
        metavar="MB",
        help="fail if a compressed image is larger (default: 24)",
    )
    parser.add_argument(
        "--upgrade-from",
        type=existing_file,
        metavar="FILE",
        help="binary of an earlier release for the upgrade test (default: the new binary)",
    )
    parser.add_argument("--no-test", action="store_true", help="skip the smoke tests")
    return parser.parse_args()


def check_prerequisites(options: argparse.Namespace) -> None:
    """Fails before the long build, instead of after it."""
    tools.require(git="git", cargo="cargo", readelf="binutils")
    timestamp()
    if "rpm" in options.only:
        tools.require(rpmbuild="rpm")
    if not options.no_test:
        suite.require(options.only)
        suite.check_workflows()


def obtain_binaries(options: argparse.Namespace, work: Path) -> list[Binary]:
    architectures = [it for it in ARCHITECTURES if it.debian in options.arch]
    expect(architectures, "the packages for macOS need a binary for Linux; add it to --arch")
    paths = options.binary or build(architectures, options.profile, pgo=not options.no_pgo)
    if MACOS.debian in options.arch and not options.binary:
        paths.append(macos.link(options.profile))
    for_macos = [path for path in paths if macos.is_mach_o(path)]
    binaries = [Binary.copy(path, new_directory(work)) for path in paths if path not in for_macos]
    expect(binaries, "the packages for macOS need a binary for Linux; add it to --binary")
    for it in binaries:
        name = it.architecture.debian
        report(f"{name}: version {it.version}, commit {it.commit}, needs glibc {it.glibc}")
        is_portable = it.glibc == OLDEST_GLIBC and not it.needs_libgcc
        expect(is_portable or options.binary, f"it must need only glibc {OLDEST_GLIBC}")
    binaries += [macos.inspect(path, binaries[0]) for path in for_macos]
    is_unique = len({it.architecture for it in binaries}) == len(binaries)
    expect(is_unique, "--binary takes one file for each architecture")
    return binaries


def new_directory(parent: Path) -> Path:
    directory = Path(tempfile.mkdtemp(dir=parent))
    directory.chmod(0o755)
    return directory


def smoke_tests(
    kind: str, binary: Binary, path: Path, previous: Path | None, work: Path
) -> list[Test]:
    tests = suite.tests(kind, binary, path)
    if kind in ("deb", "rpm") and binary.architecture == HOST:
        older = dataclasses.replace(binary, version="0.0.1", path=previous or binary.path)
        old = ARTIFACTS[kind](older, new_directory(work), new_directory(work))
        tests.append(partial(system.upgrade, old, path))
    return tests


def release(options: argparse.Namespace, work: Path) -> None:
    check_prerequisites(options)
    staged = new_directory(work)
    tests: list[Test] = []
    for binary in obtain_binaries(options, work):
        is_for_macos = binary.architecture == MACOS
        if is_for_macos:
            report("the packages for macOS cannot be tested here")
        for kind in (kind for kind in options.only if not is_for_macos or kind in MACOS_ARTIFACTS):
            path = ARTIFACTS[kind](binary, new_directory(work), staged)
            size, limit = path.stat().st_size / 1e6, options.max_image_size
            report(f"{path.name}: {size:.1f} MB")
            expect(kind != "image" or size <= limit, f"the image may have at most {limit:g} MB")
            if not options.no_test and not is_for_macos:
                tests += smoke_tests(kind, binary, path, options.upgrade_from, work)
    suite.run_all(tests)
    publish(staged, options.output)


def publish(staged: Path, output: Path) -> None:
    """Copies the artifacts only after their tests, and lists their checksums."""
    sums = ""
    for path in sorted(staged.iterdir()):
        write(output / path.name, path)
        sums += f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n"
    write(output / "SHA256SUMS", sums)
    report(f"the release is in {output}")


def main() -> None:
    options = parse_arguments()
    os.umask(0o022)
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    try:
        with tempfile.TemporaryDirectory(prefix="synod-release-") as work:
            release(options, Path(work))
    except (ReleaseError, OSError) as error:
        sys.exit(f"release: {error}")
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
