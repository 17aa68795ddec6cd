"""Fetches the jars that the pom.xml of a folder beside this file names."""

import subprocess
from pathlib import Path

HERE = Path(__file__).resolve().parent


def class_path(folder: str) -> str:
    jars = HERE.parents[1] / "target/compare" / folder
    if not jars.exists():
        goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
        command = ["mvn", "-q", "-B", goal, f"-DoutputDirectory={jars}"]
        subprocess.run(command, cwd=HERE / folder, check=True, stdout=2)
    return f"{jars}/*"
