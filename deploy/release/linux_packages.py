"""The .deb and the .rpm. Both have the same files, and the scripts in `package/`."""

import hashlib
import os
from email.utils import formatdate
from pathlib import Path
from textwrap import indent

import payload
import tools
from binary import Binary
from files import compress, timestamp, write
from process import expect, run

SOURCES = Path(__file__).parent / "package"

CONFIGURATION = "/etc/synod/synod.toml"
MAINTAINER = "The Synod developers <synod@localhost>"

# How the unit of a package differs from that of an archive.
UNIT_CHANGES = {
    "ExecStart=/usr/local/bin/synod": "ExecStart=/usr/bin/synod",
    "DynamicUser=yes": "User=synod\nGroup=synod\nRemoveIPC=yes",
}

# The scripts by their names in Debian, and their sections in an RPM spec.
SCRIPTS = {"postinst": "%post", "prerm": "%preun", "postrm": "%postun"}


def install(binary: Binary, root: Path) -> None:
    payload.install(binary, root / "usr")
    write(root / CONFIGURATION.lstrip("/"), SOURCES / "synod.toml")
    unit = root / "usr" / payload.UNIT
    for old, new in UNIT_CHANGES.items():
        expect(old in unit.read_text(), f"deploy/synod.service no longer has {old}")
        write(unit, unit.read_text().replace(old, new))


def files_below(root: Path) -> list[Path]:
    return sorted(it.relative_to(root) for it in root.rglob("*") if it.is_file())


def create_deb(binary: Binary, root: Path, output: Path) -> Path:
    tools.require(**{"dpkg-deb": "dpkg"})
    install(binary, root)
    # Debian's zsh does not search site-functions below /usr.
    (root / "usr/share/zsh/site-functions").rename(root / "usr/share/zsh/vendor-completions")
    documentation = root / "usr" / payload.DOCUMENTATION
    (documentation / "LICENSE").unlink()
    write(documentation / "copyright", SOURCES / "copyright")
    changelog = (
        f"synod ({binary.version}) stable; urgency=medium\n\n  * See upgrades.md.\n\n"
        f" -- {MAINTAINER}  {formatdate(timestamp()).replace('-0000', '+0000')}\n"
    )
    write(documentation / "changelog.gz", compress(changelog.encode()))
    files = {it: (root / it).read_bytes() for it in files_below(root)}
    libgcc = ", libgcc-s1" if binary.needs_libgcc else ""
    control = f"""\
Package: synod
Version: {binary.version}
Architecture: {binary.architecture.debian}
Maintainer: {MAINTAINER}
Installed-Size: {sum(len(it) // 1024 + 1 for it in files.values())}
Depends: libc6 (>= {binary.glibc}){libgcc}, passwd
Section: net
Priority: optional
Description: {payload.SUMMARY}
{indent(payload.DESCRIPTION, " ")}"""
    write(root / "DEBIAN/control", control)
    write(root / "DEBIAN/conffiles", f"{CONFIGURATION}\n")
    sums = (f"{hashlib.md5(content).hexdigest()}  {it}\n" for it, content in files.items())
    write(root / "DEBIAN/md5sums", "".join(sums))
    for script in SCRIPTS:
        write(root / "DEBIAN" / script, SOURCES / script, executable=True)
    path = output / f"synod_{binary.version}_{binary.architecture.debian}.deb"
    options = ["--root-owner-group", "-Zgzip", "-z6"]
    run("dpkg-deb", *options, "--build", root, path, env={"SOURCE_DATE_EPOCH": str(timestamp())})
    return path


def create_rpm(binary: Binary, work: Path, output: Path) -> Path:
    tools.require(rpmbuild="rpm")
    root = work / "root"
    install(binary, root)
    scripts = "\n".join(f"{it}\n{(SOURCES / name).read_text()}" for name, it in SCRIPTS.items())
    spec = f"""\
Name: synod
Version: {binary.version}
Release: 1
Summary: {payload.SUMMARY}
License: Apache-2.0
AutoReqProv: no
Requires: glibc >= {binary.glibc}{", libgcc" if binary.needs_libgcc else ""}
Requires(post): /usr/sbin/useradd

%description
{payload.DESCRIPTION}
{scripts}
%files
%dir {os.path.dirname(CONFIGURATION)}
%config(noreplace) {CONFIGURATION}
/usr/bin/synod
/usr/{payload.UNIT}
/usr/share/man/man1/*
/usr/{payload.DOCUMENTATION}
"""
    write(
        work / "synod.spec", spec + "".join(f"/usr/{it}\n" for it in payload.COMPLETIONS.values())
    )
    path = output / f"synod-{binary.version}-1.{binary.architecture.name}.rpm"
    macros = {
        "_topdir": work,
        "_dbpath": work / "database",
        "_rpmdir": output,
        "_rpmfilename": path.name,
        "_binary_payload": "w6.gzdio",
        "_build_id_links": "none",
        "_buildhost": "localhost",
        "clamp_mtime_to_source_date_epoch": 1,
        "use_source_date_epoch_as_buildtime": 1,
    }
    options = [f"--define={name} {value}" for name, value in macros.items()]
    options += [f"--buildroot={root}", f"--target={binary.architecture.name}-linux"]
    time = {"SOURCE_DATE_EPOCH": str(timestamp())}
    run("rpmbuild", "-bb", *options, work / "synod.spec", env=time)
    return path
