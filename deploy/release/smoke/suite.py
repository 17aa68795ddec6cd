"""Which tests each artifact gets."""

import os
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import tools
from architecture import HOST, OLDEST_GLIBC
from binary import Binary
from process import REPOSITORY, expect, run

from smoke import client, engine, image, isolation, portable, system, wrappers
from smoke.isolation import Test


def require(kinds: Iterable[str]) -> None:
    """Fails if the tests of these artifacts cannot run here."""
    isolation.require()
    tools.require(curl="curl")  # kcat needs its library.
    if {"deb", "rpm"} & set(kinds):
        tools.require(systemctl="systemd", useradd="passwd")
        for path in ("/etc/synod", "/var/lib/synod"):
            expect(not Path(path).exists(), f"cannot test packages on a machine that has {path}")


def check_workflows() -> None:
    actionlint = tools.conda("actionlint", "actionlint=1.7.12") / "bin/actionlint"
    run(actionlint, *REPOSITORY.glob(".github/workflows/*.yml"), cwd=REPOSITORY)


def run_all(tests: Iterable[Test]) -> None:
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        list(pool.map(isolation.isolated, tests))


def tests(kind: str, binary: Binary, artifact: Path) -> list[Test]:
    """Also installs what these tests need, because they have no network."""
    client.kcat_root()
    match kind:
        case "archive":
            if binary.glibc == OLDEST_GLIBC:
                tools.oldest_glibc(binary.architecture)
            return [partial(portable.archive, binary, artifact)]
        case "wheel":
            wrappers.python_packages()
            examples = [partial(wrappers.wheel, artifact)] if binary.architecture == HOST else []
            return [partial(portable.wheel, binary, artifact), *examples]
        case "npm":
            # npm installs a package only on its own architecture.
            wrappers.kafkajs()
            return [partial(wrappers.npm, artifact)] if binary.architecture == HOST else []
        case "deb" | "rpm":
            return [partial(system.installation, binary, artifact)]
    engine.programs()
    found: list[Test] = [partial(image.defaults, binary, artifact)]
    if binary.architecture == HOST:
        image.docker_compose()
        found += [
            partial(it, binary, artifact) for it in (image.command_lines, image.testcontainers)
        ]
        found += [partial(image.compose, binary, artifact, it) for it in image.COMPOSE_FILES]
    return found
