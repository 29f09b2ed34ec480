"""Serves the folder IMAGE as the only image of a registry at 127.0.0.1:5000: registry.py IMAGE

It answers what a pull asks for in the OCI Distribution Specification.
"""

import gzip
import hashlib
import io
import json
import platform
import sys
import tarfile
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

MANIFEST = "application/vnd.oci.image.manifest.v1+json"
BLOBS: dict[str, bytes] = {}


def digest(blob: bytes) -> str:
    return f"sha256:{hashlib.sha256(blob).hexdigest()}"


def descriptor(kind: str, blob: bytes) -> dict[str, object]:
    BLOBS[digest(blob)] = blob
    return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": digest(blob), "size": len(blob)}


def manifest(folder: str) -> bytes:
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as archive:
        archive.add(folder, ".")
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
    layers = {"type": "layers", "diff_ids": [digest(layer.getvalue())]}
    config = json.dumps({"architecture": architecture, "os": "linux", "config": {}, "rootfs": layers})
    parts = {
        "config": descriptor("config.v1+json", config.encode()),
        "layers": [descriptor("layer.v1.tar+gzip", gzip.compress(layer.getvalue()))],
    }
    return json.dumps({"schemaVersion": 2, "mediaType": MANIFEST, **parts}).encode()


class Registry(BaseHTTPRequestHandler):
    image = b""

    def do_GET(self) -> None:
        is_manifest = "/shop/manifests/" in self.path
        body = self.image if is_manifest else BLOBS.get(self.path.rsplit("/", 1)[1], b"{}")
        self.send_response(200 if self.path == "/v2/" or "/shop/" in self.path else 404)
        self.send_header("Content-Type", MANIFEST if is_manifest else "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Docker-Content-Digest", digest(body))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    do_HEAD = do_GET


if __name__ == "__main__":
    Registry.image = manifest(sys.argv[1])
    ThreadingHTTPServer(("127.0.0.1", 5000), Registry).serve_forever()
