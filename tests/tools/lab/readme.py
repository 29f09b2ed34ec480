"""The README's path from an installation to the first alert, with the commands that it has today.

Run as a program, it is the server for every https URL of those commands: readme.py FOLDER
"""

import contextlib
import http.server
import re
import ssl
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

README = Path(__file__).resolve().parents[3] / "README.md"
BUNDLE = "/etc/ssl/certs/ca-certificates.crt"


def command(start: str, page: Path = README) -> str:
    """The first command of `page` that begins so, without its prompt and its comment."""
    for block in page.read_text().split("```")[1::2]:
        for line in block.splitlines():
            typed = re.sub(r"^\w+[#$] |\s+# .*", "", line).strip()
            if typed.startswith(start):
                return typed
    sys.exit(f"error: {page.name} has no command `{start}`")


def monitoring() -> list[str]:
    """The commands for a contact and a check, both over https."""
    return [command("quorate contact add"), command("quorate check add")]


def host_names() -> list[str]:
    return [re.findall(r"https://([^/\s]+)", line)[0] for line in monitoring()]


class Internet:
    """The checked site and the receiver of alerts. Their certificate is from `authority`, as PEM."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        names = ",".join(f"DNS:{name}" for name in host_names())
        site = f"-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName={names}"
        for name, more in ("ca", ""), ("site", site):
            words = f"-days 90 -subj /CN={name} -keyout {name}.key -out {name}.pem {more}".split()
            subprocess.run([*request, *words], cwd=folder, check=True, capture_output=True)
        self.authority = (folder / "ca.pem").read_text()
        (folder / "messages").touch()

    def fail(self) -> None:
        (self.folder / "down").touch()

    def messages(self) -> list[str]:
        return (self.folder / "messages").read_text().splitlines()


@contextlib.contextmanager
def internet(prefix: list[str]) -> Iterator[Internet]:
    """Serves port 443 in the network namespace that `prefix` enters."""
    with tempfile.TemporaryDirectory() as folder:
        outside = Internet(Path(folder))
        with subprocess.Popen([*prefix, sys.executable, __file__, folder], stdout=subprocess.PIPE) as server:
            try:
                if not server.stdout or not server.stdout.readline():
                    sys.exit("error: the server for https does not start")
                yield outside
            finally:
                server.kill()


def serve(folder: Path) -> None:
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.answer(503 if (folder / "down").exists() else 200)

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            with (folder / "messages").open("a") as messages:
                print(repr(f"{self.headers}{body.decode()}"), file=messages)
            self.answer(200)

        def answer(self, status: int) -> None:
            self.send_response_only(status)
            self.send_header("Content-Length", "0")
            self.end_headers()

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "site.pem", folder / "site.key")
    server = http.server.ThreadingHTTPServer(("", 443), Handler)
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    print("listening", flush=True)
    server.serve_forever()


if __name__ == "__main__":
    serve(Path(sys.argv[1]))
