"""Writes an image of one layer in the OCI layout, which Docker and Podman can also load."""

import hashlib
import json
import tempfile
from collections.abc import Mapping
from datetime import UTC, datetime
from os import environ
from pathlib import Path

import tools
from binary import Binary
from files import timestamp, write
from process import run

MEDIA_TYPE = "application/vnd.oci.image"


def digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def blob_path(digest: object) -> str:
    return f"blobs/{str(digest).replace(':', '/')}"


def compress(layer: bytes) -> bytes:
    """With zstd, a layer is a quarter smaller than with gzip."""
    zstd = tools.debian("zstd", "zstd") / "root/usr/bin/zstd"
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "layer")
        write(path, layer)
        run(zstd, "--threads=0", path, env={"ZSTD_CLEVEL": environ.get("ZSTD_CLEVEL", "19")})
        return path.with_suffix(".zst").read_bytes()


def write_layout(
    directory: Path, binary: Binary, configuration: Mapping[str, object], layer: bytes
) -> None:
    def blob(kind: str, content: bytes) -> dict[str, object]:
        """Stores the content, and returns its descriptor."""
        name = digest(content)
        write(directory / blob_path(name), content)
        return {"mediaType": f"{MEDIA_TYPE}.{kind}", "digest": name, "size": len(content)}

    platform = {"architecture": binary.architecture.debian, "os": "linux"}
    created = {"created": datetime.fromtimestamp(timestamp(), UTC).isoformat()}
    image = {
        **platform,
        **created,
        "config": configuration,
        "rootfs": {"type": "layers", "diff_ids": [digest(layer)]},
        "history": [created],
    }
    config = blob("config.v1+json", json.dumps(image).encode())
    packed = blob("layer.v1.tar+zstd", compress(layer))
    manifest = {
        "schemaVersion": 2,
        "mediaType": f"{MEDIA_TYPE}.manifest.v1+json",
        "config": config,
        "layers": [packed],
    }
    tag = f"synod:{binary.version}"
    entry = blob("manifest.v1+json", json.dumps(manifest).encode())
    entry["platform"] = platform
    entry["annotations"] = {
        # The full form of the local name; containerd does not complete a short one.
        "io.containerd.image.name": f"docker.io/library/{tag}",
        "org.opencontainers.image.ref.name": binary.version,
    }
    index = {"schemaVersion": 2, "mediaType": f"{MEDIA_TYPE}.index.v1+json", "manifests": [entry]}
    write(directory / "index.json", json.dumps(index))
    write(directory / "oci-layout", json.dumps({"imageLayoutVersion": "1.0.0"}))
    # Docker reads only this file, unless it stores its images in containerd.
    docker = {
        "Config": blob_path(config["digest"]),
        "RepoTags": [tag],
        "Layers": [blob_path(packed["digest"])],
    }
    write(directory / "manifest.json", json.dumps([docker]))
