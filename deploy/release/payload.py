"""The files that archives and packages install below a prefix, such as /usr or /usr/local."""

from pathlib import Path

import sbom
from binary import Binary
from files import compress, write
from process import REPOSITORY

SUMMARY = "Message broker that speaks the Kafka protocol"

DESCRIPTION = """\
Synod works with Kafka's clients and tools, and replicates each partition with
multi-Paxos. One binary is both the broker and its command line.
"""

DOCUMENTATION = "share/doc/synod"
UNIT = "lib/systemd/system/synod.service"

COMPLETIONS = {
    "bash": "share/bash-completion/completions/synod",
    "fish": "share/fish/vendor_completions.d/synod.fish",
    "zsh": "share/zsh/site-functions/_synod",
}


def licenses(binary: Binary) -> dict[str, str]:
    """The files that must accompany every copy of the binary."""
    return {
        "LICENSE": (REPOSITORY / "LICENSE").read_text(),
        "THIRD-PARTY-LICENSES": sbom.notices(sbom.linked_into(binary)),
    }


def install_binary(binary: Binary, prefix: Path) -> None:
    write(prefix / "bin/synod", binary.path, executable=True)
    for name, text in licenses(binary).items():
        write(prefix / DOCUMENTATION / name, text)


def install(binary: Binary, prefix: Path) -> None:
    """Installs the binary with its unit, manual pages, completions and documentation."""
    install_binary(binary, prefix)
    write(prefix / UNIT, REPOSITORY / "deploy/synod.service")
    binary.generate("man", "--directory", prefix / "share/man/man1")
    for page in list(prefix.glob("share/man/man1/*.1")):
        write(page.with_suffix(".1.gz"), compress(page.read_bytes()))
        page.unlink()
    for shell, path in COMPLETIONS.items():
        # zsh loads the file at the first Tab, which the script alone would not complete.
        call = '$_comps[synod] "$@"\n' if shell == "zsh" else ""
        write(prefix / path, binary.generate("completions", shell) + call)
    for page in [*REPOSITORY.glob("docs/**/*.md"), *REPOSITORY.glob("docs/*.png")]:
        write(prefix / DOCUMENTATION / page.relative_to(REPOSITORY / "docs"), page)
    for name in ("alerts.yml", "grafana.json", "prometheus.yml", "synod.toml"):
        write(prefix / DOCUMENTATION / "examples" / name, REPOSITORY / "deploy" / name)
