"""Lists third-party software with its licence texts, as a CycloneDX SBOM and as plain text."""

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from urllib.parse import quote

import tools
from binary import Binary
from files import timestamp
from process import REPOSITORY, expect, run

LICENSE_FILE = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)

# Crates without a licence file, each with a crate of the same author and licence that has one.
LICENSED_WITH = {
    "jsonschema-graph": "jsonschema",
    "jsonschema-regex": "jsonschema",
    "jsonschema-value": "jsonschema",
    "mimalloc": "libmimalloc-sys",
    "uuid-simd": "outref",
    "vsimd": "outref",
}


@dataclass(frozen=True)
class Component:
    name: str
    version: str
    purl: str
    # An SPDX expression. Debian packages have none; their copyright files name the licences.
    license: str | None
    # The licence texts by file name.
    texts: dict[str, str]


@cache
def linked_into(binary: Binary) -> list[Component]:
    """The crates that Cargo.lock gives a binary of this architecture, and the runtime libraries."""
    tools.require(cargo="cargo")
    target = binary.architecture.target
    # Unlike the metadata, the tree omits crates that only tests and other packages enable.
    options = ["--locked", "--edges=normal,no-proc-macro", "--prefix=none", f"--target={target}"]
    tree = run("cargo", "tree", "--package=synod-broker", *options, cwd=REPOSITORY)
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))
    options = ["--locked", "--format-version=1", f"--filter-platform={target}"]
    packages = json.loads(run("cargo", "metadata", *options, cwd=REPOSITORY))["packages"]
    directories = {it["name"]: Path(it["manifest_path"]).parent for it in packages}
    crates = []
    for package in packages:
        name, version = package["name"], package["version"]
        if package["source"] and (name, version) in linked:
            texts = license_texts(Path(package["manifest_path"]).parent)
            expression = re.sub(r" */ *", " OR ", package["license"] or "")
            if not texts and "Apache-2.0" in expression.split(" OR "):
                # Unlike the MIT licence, this text names no author, so any copy of it will do.
                texts = {"LICENSE-APACHE": (REPOSITORY / "LICENSE").read_text()}
            if not texts and name in LICENSED_WITH:
                texts = license_texts(directories[LICENSED_WITH[name]])
            expect(texts and expression, f"the crate {name} lacks a licence or its text")
            purl = f"pkg:cargo/{name}@{quote(version)}"
            crates.append(Component(name, version, purl, expression, texts))
    return crates + runtime_libraries(binary)


def runtime_libraries(binary: Binary) -> list[Component]:
    found = re.search(rb"rustc version ([0-9.]+)", binary.path.read_bytes())
    version = found[1].decode() if found else "unknown"
    texts = {"LICENSE-APACHE": (REPOSITORY / "LICENSE").read_text()}
    purl = f"pkg:generic/rust-std@{version}"
    libraries = [Component("rust-std", version, purl, "MIT OR Apache-2.0", texts)]
    if not binary.needs_libgcc:
        zig, version = tools.zig()[1], tools.ZIG_VERSION
        texts = {it: (zig / it).read_text() for it in ("LICENSE", "lib/libunwind/LICENSE.TXT")}
        purl = f"pkg:generic/zig-runtime@{version}"
        expression = "MIT AND Apache-2.0 WITH LLVM-exception"
        libraries.append(Component("zig-runtime", version, purl, expression, texts))
    return libraries


def license_texts(directory: Path) -> dict[str, str]:
    """Includes those of bundled C code, such as zstd's."""
    paths = sorted(it for it in directory.rglob("*") if LICENSE_FILE.match(it.name))
    return {
        str(it.relative_to(directory)): it.read_text(errors="replace")
        for it in paths
        if it.is_file() and it.suffix != ".rs"
    }


def debian_package(package: Path, copyright_directory: Path) -> Component:
    fields = "${Package} ${Version} ${Architecture}"
    name, version, architecture = run("dpkg-deb", "-W", f"--showformat={fields}", package).split()
    purl = f"pkg:deb/debian/{name}@{quote(version)}?arch={architecture}"
    text = (copyright_directory / name / "copyright").read_text(errors="replace")
    return Component(name, version, purl, None, {"copyright": text})


def cyclonedx(binary: Binary, kind: str, components: Sequence[Component]) -> str:
    """The SBOM of an "application" or a "container"."""
    synod = {
        "type": kind,
        "bom-ref": "synod",
        "name": "synod",
        "version": binary.version,
        "licenses": [{"expression": "Apache-2.0"}],
        "properties": [
            {"name": "synod:commit", "value": binary.commit},
            {"name": "synod:target", "value": binary.architecture.target},
        ],
    }
    time = datetime.fromtimestamp(timestamp(), UTC).isoformat()
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"timestamp": time, "component": synod},
        "components": [cyclonedx_component(it) for it in components],
        "dependencies": [{"ref": "synod", "dependsOn": [it.purl for it in components]}],
    }
    return json.dumps(document, indent=1) + "\n"


def cyclonedx_component(component: Component) -> dict[str, object]:
    texts = [{"name": name, "text": {"content": text}} for name, text in component.texts.items()]
    return {
        "type": "library",
        "bom-ref": component.purl,
        "name": component.name,
        "version": component.version,
        "purl": component.purl,
        "licenses": [{"expression": component.license}] if component.license else [],
        "evidence": {"licenses": [{"license": it} for it in texts]},
    }


def notices(components: Sequence[Component]) -> str:
    """Each distinct licence text once, below the components that it applies to."""
    users: dict[str, list[str]] = {}
    for it in components:
        for name, text in it.texts.items():
            users.setdefault(text.strip(), []).append(f"{it.name} {it.version}: {name}\n")
    rule = "=" * 80 + "\n"
    return "".join(f"{rule}{''.join(names)}{rule}\n{text}\n\n" for text, names in users.items())
