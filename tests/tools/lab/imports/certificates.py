"""A certificate authority that all programs of the comparison trust."""

import os
import re
import ssl
import subprocess
import threading
from pathlib import Path


class Authority:
    def __init__(self, place: Path) -> None:
        self.place, self.lock = place, threading.Lock()
        self.contexts: dict[tuple[frozenset[str], int], ssl.SSLContext] = {}
        key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        self.openssl(f"req -x509 {key} -keyout ca.key -out ca.pem -subj /CN=authority -days 900")
        self.openssl(f"req {key} -keyout mock.key -out mock.csr -subj /CN=mock")
        os.environ["SSL_CERT_FILE"] = os.environ["NODE_EXTRA_CA_CERTS"] = str(place / "ca.pem")

    def context(self, hosts: frozenset[str], days: int) -> ssl.SSLContext:
        """A server's context whose certificate is for `hosts`, and expires in that many days."""
        with self.lock:
            if (hosts, days) not in self.contexts:
                valid = [it for it in hosts if re.fullmatch(r"[\w.-]+", it, re.ASCII)]
                names = [f"IP:{it}" if re.fullmatch(r"(\d+\.){3}\d+", it) else f"DNS:{it}" for it in valid]
                (self.place / "names").write_text("subjectAltName=" + ",".join(["DNS:mock", *names]))
                self.openssl(f"x509 -req -in mock.csr -CA ca.pem -CAkey ca.key -days {days} -extfile names -out mock.pem")
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
                context.load_cert_chain(self.place / "mock.pem", self.place / "mock.key")
                self.contexts[hosts, days] = context
            return self.contexts[hosts, days]

    def openssl(self, line: str) -> None:
        subprocess.run(["openssl", *line.split()], cwd=self.place, check=True, capture_output=True)
