"""Runs the examples of the test wrappers with the installed wheel and npm package."""

import shutil
import sys
from pathlib import Path

import tools
from process import REPOSITORY, run

SOURCES = REPOSITORY / "client/testing"
CLIENTS = REPOSITORY / "broker/tests/interop/clients"
SERVICE = {"SYNOD_TEST_SERVICE": str(SOURCES / "service/service.toml")}


def python_packages() -> Path:
    requirements = CLIENTS / "python/pytest.txt"
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps"]
    recipe = tuple(requirements.read_text().split())
    return tools.once(
        "pytest", recipe, lambda path: run(*pip, "--target", path, "-r", requirements)
    )


def kafkajs() -> Path:
    tools.require(node="nodejs", npm="npm")
    package = "kafkajs@2.2.4"
    directory = tools.once(
        "kafkajs", (package,), lambda path: run("npm", "pack", package, cwd=path)
    )
    return next(directory.glob("*.tgz"))


def wheel(artifact: Path) -> None:
    run(sys.executable, "-m", "venv", "--without-pip", "venv")
    run(sys.executable, "-m", "pip", "--python=venv/bin/python", "install", "--no-index", artifact)
    shutil.copytree(SOURCES / "python/tests", "tests")
    variables = {"PYTHONPATH": str(python_packages()), **SERVICE}
    run("venv/bin/python", "-m", "pytest", "tests", env=variables)


def npm(artifact: Path) -> None:
    Path("package.json").write_text("{}")
    run("npm", "install", "--offline", "--no-audit", "--cache=cache", artifact, kafkajs())
    run("node_modules/.bin/synod", "version")
    shutil.copytree(SOURCES / "node/tests", "tests")
    run("node", "--test", *Path("tests").iterdir(), env=SERVICE)
