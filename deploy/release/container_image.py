"""The container image: the binary, a shell and their libraries, without a base image."""

import os
from pathlib import Path

import oci
import payload
import sbom
import tools
from binary import Binary, launcher
from files import link, tar, write
from process import run

SOURCES = Path(__file__).parent / "image"

USER = 65532
DATA_DIRECTORY = "var/lib/synod"
# A new volume gets the owner of its mount point. Compose files for Kafka mount the others.
USER_DIRECTORIES = (
    DATA_DIRECTORY,
    "var/lib/kafka/data",
    "bitnami/kafka",
    "bitnami/kafka/data",
    "kafka",
)

# The Debian packages that the files come from, and the programs and libraries that are taken.
PACKAGES = {
    "base-files": [],
    "bash": ["bash"],
    "busybox": ["busybox"],
    "ca-certificates": [],
    "gcc-12-base": [],
    "libbsd0": ["libbsd.so.0"],
    "libc6": [
        "libc.so.6",
        "libdl.so.2",
        "libm.so.6",
        "libpthread.so.0",
        "libresolv.so.2",
        "librt.so.1",
        "libutil.so.1",
    ],
    "libgcc-s1": ["libgcc_s.so.1"],
    "libmd0": ["libmd.so.0"],
    "libtinfo6": ["libtinfo.so.6"],
    "netcat-openbsd": ["nc.openbsd"],
}

KAFKA_TOOLS = ("kafka-broker-api-versions.sh", "kafka-cluster.sh", "kafka-topics.sh")

SECOND = 10**9

CONFIGURATION = {
    "User": f"{USER}:{USER}",
    "Entrypoint": ["/usr/libexec/synod/entrypoint"],
    "Cmd": ["serve"],
    # The setting also makes all addresses and the volume the defaults. A variable for each of
    # these would override KAFKA_LISTENERS and KAFKA_LOG_DIRS.
    "Env": ["PATH=/usr/bin:/opt/kafka/bin", "SYNOD_KAFKA_ENVIRONMENT=true"],
    "WorkingDir": f"/{DATA_DIRECTORY}",
    "Volumes": {f"/{DATA_DIRECTORY}": {}},
    "ExposedPorts": {"9092/tcp": {}, "9192/tcp": {}, "9644/tcp": {}},
    "Healthcheck": {
        "Test": ["CMD", "synod", "probe"],
        "Interval": 5 * SECOND,
        "Timeout": 3 * SECOND,
        "StartPeriod": 60 * SECOND,
        "Retries": 3,
    },
}


def create(binary: Binary, work: Path, output: Path) -> Path:
    root = work / "root"
    packages = install_debian_files(binary, root)
    install_synod(binary, root)
    labels = {
        "org.opencontainers.image.title": "Synod",
        "org.opencontainers.image.description": payload.SUMMARY,
        "org.opencontainers.image.version": binary.version,
        "org.opencontainers.image.revision": binary.commit,
    }
    layer = tar(root, dict.fromkeys(USER_DIRECTORIES, USER))
    configuration = {**CONFIGURATION, "Labels": labels}
    oci.write_layout(work / "layout", binary, configuration, layer)
    name = f"synod-image-{binary.architecture.debian}-v{binary.version}"
    components = sbom.linked_into(binary) + packages
    write(output / f"{name}.cdx.json", sbom.cyclonedx(binary, "container", components))
    path = output / f"{name}.tar"
    write(path, tar(work / "layout"))
    return path


def install_debian_files(binary: Binary, root: Path) -> list[sbom.Component]:
    architecture = binary.architecture
    downloads = tools.debian("image", *PACKAGES, architecture=architecture)
    debian = downloads / "root"
    libraries = f"lib/{architecture.name}-linux-gnu"
    for name in [architecture.loader, *(it for names in PACKAGES.values() for it in names)]:
        directory = libraries if ".so." in name else "bin"
        source = next(debian.glob(f"**/{directory}/{name}"))
        write(root / "usr" / directory / name, source, executable=True)
    for name, target in {"bin": "usr/bin", "lib": "usr/lib", "lib64": "usr/lib"}.items():
        link(root / name, target)
    link(root / "usr/lib" / architecture.loader, f"../{libraries}/{architecture.loader}")
    # BusyBox's nc lacks -z, which health checks use.
    link(root / "usr/bin/nc", "nc.openbsd")
    for applet in run(*launcher(architecture), root / "usr/bin/busybox", "--list").split():
        if not os.path.lexists(root / "usr/bin" / applet):
            link(root / "usr/bin" / applet, "busybox")
    certificates = sorted(debian.glob("usr/share/ca-certificates/mozilla/*.crt"))
    write(root / "etc/ssl/certs/ca-certificates.crt", "\n".join(map(Path.read_text, certificates)))
    for text in debian.glob("usr/share/common-licenses/*"):
        write(root / text.relative_to(debian), text)
    # Vulnerability scanners read os-release and status.d.
    write(root / "etc/os-release", debian / "usr/lib/os-release")
    components = []
    for package in sorted(downloads.glob("*.deb")):
        it = sbom.debian_package(package, debian / "usr/share/doc")
        write(root / "usr/share/doc" / it.name / "copyright", it.texts["copyright"])
        write(root / "var/lib/dpkg/status.d" / it.name, run("dpkg-deb", "--field", package))
        components.append(it)
    return components


def install_synod(binary: Binary, root: Path) -> None:
    payload.install_binary(binary, root / "usr")
    write(root / "usr/libexec/synod/entrypoint", SOURCES / "entrypoint", executable=True)
    write(root / "usr/libexec/synod/kafka-tool", SOURCES / "kafka-tool", executable=True)
    write(root / "etc/kafka/docker/run", SOURCES / "run", executable=True)
    for tool in KAFKA_TOOLS:
        link(root / "opt/kafka/bin" / tool, "/usr/libexec/synod/kafka-tool")
    users = f"root:x:0:0::/:/bin/sh\nsynod:x:{USER}:{USER}::/tmp:/bin/sh\n"
    write(root / "etc/passwd", users)
    write(root / "etc/group", f"root:x:0:\nsynod:x:{USER}:\n")
    write(root / "etc/hosts", "127.0.0.1 localhost\n")
    write(root / "etc/nsswitch.conf", "hosts: files dns\n")
    modes = {"dev": 0o755, "proc": 0o755, "sys": 0o755, "tmp": 0o1777}
    for directory, mode in (modes | dict.fromkeys(USER_DIRECTORIES, 0o700)).items():
        (root / directory).mkdir(parents=True)
        (root / directory).chmod(mode)
