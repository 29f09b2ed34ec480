"""The operator's phone: a webhook on the clients' machine."""

import http.server
import json
import threading

from ..hosts import Installation
from .history import tell

PORT = 8080


class Alerts:
    """Listens in the network of the calling thread, at `address`, as the default contact of the cluster of `host`."""

    def __init__(self, host: Installation, address: str) -> None:
        # The last message of each incident that has not ended.
        self.open: dict[str, str] = {}
        # The messages about a new master that lacks data.
        self.losses: list[str] = []
        receive = self.receive

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                receive(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
                self.send_response_only(204)
                self.end_headers()

        server = http.server.ThreadingHTTPServer((address, PORT), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        host.ask(f"contact add phone webhook=http://{address}:{PORT}/ --default")

    def receive(self, notice: dict[str, str]) -> None:
        message = f"{notice['check']} is {notice['state']} ({notice['severity']}): {notice['reason']}"
        tell(f"alert: {message}")
        if notice["state"] == "up":
            self.open.pop(notice["check"], None)
        else:
            self.open[notice["check"]] = message
            if "lacks any writes" in message:
                self.losses.append(message)

    def text(self) -> str:
        return "\n".join(list(self.open.values()))
