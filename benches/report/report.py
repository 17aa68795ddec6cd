#!/usr/bin/env python3
"""Measure one build on this machine, and write the figures of docs/benchmarks.md and README.md.

It takes about 45 minutes. It needs root, FUSE, fio, a JDK 25, Maven, a C compiler and apt-get.
After an interruption, the same command continues with the first benchmark that has no result.
"""

import argparse
import os
from pathlib import Path

import breadth_tables
import curves
import measure
import tables

ROOT = measure.BENCHES.parent

PAGE = "docs/benchmarks.md"
END = "<!-- end of generated -->"


def replace_sections(page: str, sections: dict[str, str]) -> str:
    for name, text in sections.items():
        marker = f"<!-- generated: {name} -->\n"
        before, _, rest = page.partition(marker)
        _, end, after = rest.partition(END)
        if not end:
            raise SystemExit(f"error: a page lacks {marker.strip()} or its {END}")
        page = f"{before}{marker}\n{text}\n\n{END}{after}"
    return page


def write(setup: measure.Setup, build: str | None, out: Path) -> None:
    description = measure.describe(setup)
    build = build or f"`{description['version']}`"
    files: dict[str, str] = {}
    pages: dict[str, dict[str, str]] = {PAGE: {}}
    if not setup.is_only_breadth:
        results = tables.Results(setup.directory)
        files["docs/latency.svg"] = curves.latency_against_load(results)
        pages = tables.pages(results, build)
    pages[PAGE]["breadth"] = breadth_tables.section(setup.directory, description, build)
    for name, sections in pages.items():
        files[name] = replace_sections((ROOT / name).read_text(), sections)
    for name, text in files.items():
        (out / name).parent.mkdir(parents=True, exist_ok=True)
        (out / name).write_text(text)
        print(f"wrote {out / name}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("binary", type=Path, help="the build of synod")
    add("--build", help="describe the build in these words (its --version)")
    add("--dir", type=Path, default=ROOT / "target/report", help="keep results and data here")
    add("--smoke", action="store_true", help="run briefly, and write the pages only into --dir")
    add("--breadth", action="store_true", help="measure and write only the breadth tables")
    arguments = parser.parse_args()
    if not arguments.binary.is_file() or not os.access(arguments.binary, os.X_OK):
        parser.error(f"{arguments.binary} is not an executable file")
    setup = measure.Setup(
        arguments.binary.resolve(), arguments.dir.resolve(), arguments.smoke, arguments.breadth
    )
    try:
        measure.run_missing(setup)
        write(setup, arguments.build, setup.directory if arguments.smoke else ROOT)
    except OSError as error:
        raise SystemExit(f"error: {error}") from None
    except KeyboardInterrupt:
        raise SystemExit("interrupted; the same command continues") from None


if __name__ == "__main__":
    main()
