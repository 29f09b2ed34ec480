"""Every target and receiver. The network namespace has no way out: all addresses are local, and nftables
redirects all connections here. A request that is for no target counts as a message."""

import _thread
import contextlib
import http.client
import re
import socket
import ssl
import struct
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

from ..process import fail
from . import names
from .certificates import Authority
from .original import CONTROL, Answer, Target
from .situations import HEALTHY, Situation

# quorate runs in this group, which tells its connections from those of the original.
GROUP = 4242
PORTS = {"original": 1001, "quorate": 1002}
SO_ORIGINAL_DST = 80
RULES = f"""table ip mocks {{
  chain dead {{ type filter hook output priority -200; }}
  chain divert {{
    type nat hook output priority -100
    ip daddr {CONTROL} accept
    meta l4proto udp redirect to :53
    meta l4proto tcp meta skgid {GROUP} redirect to :{PORTS["quorate"]}
    meta l4proto tcp redirect to :{PORTS["original"]}
  }}
}}"""
ACCEPTED = Answer(body='{"ok": true, "status": 1, "id": "1", "event_id": "1"}')


def in_background(work: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=work, args=arguments, daemon=True).start()


def nft(rules: str) -> None:
    subprocess.run(["nft", "-f", "-"], input=rules + "\n", text=True, check=True)


class Mocks:
    def __init__(self, place: Path) -> None:
        if subprocess.check_output(["ip", "route"]):
            fail("this network namespace has a route out")
        subprocess.run(["ip", "route", "add", "local", "default", "dev", "lo", "src", "127.0.0.1"], check=True)
        for name, text in [("resolv.conf", f"nameserver {CONTROL}\n"), ("hosts", "127.0.0.1 localhost\n")]:
            (place / name).write_text(text)
            subprocess.run(["mount", "--bind", place / name, f"/etc/{name}"], check=True)
        nft(RULES)
        self.authority, self.situation = Authority(place), HEALTHY
        self.hosts: frozenset[str] = frozenset()
        self.pages: dict[tuple[str, int, str], Target] = {}
        self.ports: dict[tuple[str, int], Target] = {}
        self.zones: dict[str, Target] = {}
        # For each side, the receivers with their texts; and the requests that each target got.
        self.messages: dict[str, list[tuple[str, str]]] = {side: [] for side in PORTS}
        self.requests: dict[tuple[str, str], set[str]] = {}
        for side, port in PORTS.items():
            in_background(self.accept, socket.create_server(("127.0.0.1", port), backlog=1024), side)
        for address, resolve in [(CONTROL, self.resolve_host), ("127.0.0.1", self.resolve)]:
            server = socket.socket(type=socket.SOCK_DGRAM)
            server.bind((address, 53))
            in_background(self.serve_datagrams, server, resolve)

    def add(self, targets: Sequence[Target]) -> None:
        """Of several targets with one URL, the first decides the answer."""
        for target in targets:
            url = urlsplit(target.url)
            host = url.hostname or ""
            self.hosts |= {host}
            if url.scheme in ("http", "https"):
                path = unquote((url.path or "/") + (url.query and f"?{url.query}"))
                port = url.port or socket.getservbyname(url.scheme)
                self.pages.setdefault((names.address_of(host), port, path), target)
            elif url.scheme == "dns":
                self.zones.setdefault(host.rstrip("."), target)
            elif url.scheme != "icmp" and url.port:
                self.ports.setdefault((names.address_of(host), url.port), target)

    def enter(self, situation: Situation) -> None:
        self.authority.context(self.hosts, situation.certificate_days)
        self.situation = situation
        rules = [f"ip daddr {address} tcp dport {port} reject with tcp reset" for address, port in self.ports]
        rules = [*rules, "icmp type echo-reply drop"] if situation.is_dead else []
        nft("\n".join(["flush chain mocks dead", *(f"add rule mocks dead {rule}" for rule in rules)]))

    def answer(self, target: Target) -> Answer:
        now, healthy = self.situation, target.healthy
        return Answer(now.status or healthy.status, healthy.body if now.body is None else now.body, healthy.headers)

    def serve_datagrams(self, server: socket.socket, resolve: Callable[[bytes], bytes]) -> None:
        while True:
            query, client = server.recvfrom(4096)
            # A datagram of another protocol gets no reply.
            with contextlib.suppress(IndexError, UnicodeError):
                server.sendto(resolve(query), client)

    def resolve_host(self, query: bytes) -> bytes:
        name, kind, _ = names.question(query)
        return names.response(query, 0, name if kind == names.A else "")

    def resolve(self, query: bytes) -> bytes:
        if target := self.zones.get(names.question(query)[0]):
            return names.response(query, self.situation.rcode, self.answer(target).body)
        return self.resolve_host(query)

    def accept(self, server: socket.socket, side: str) -> None:
        while True:
            # Unlike Thread.start, this does not wait until a busy machine has scheduled the thread.
            _thread.start_new_thread(self.serve, (server.accept()[0], side))

    def serve(self, client: socket.socket, side: str) -> None:
        # Probes hang up at any point, and reject certificates.
        with client, contextlib.suppress(OSError):
            port, packed = struct.unpack(">2xH4s8x", client.getsockopt(socket.SOL_IP, SO_ORIGINAL_DST, 16))
            address = socket.inet_ntoa(packed)
            target = self.ports.get((address, port))
            if target and not any(page[:2] == (address, port) for page in self.pages):
                if target.url.startswith("starttls:"):
                    return self.serve_mail(client, side, address)
                client = self.secured(client, address) if target.url.startswith("tls:") else client
                client.sendall(self.answer(target).body.encode())
                client.settimeout(0.3)
                client.recv(4096)
            elif port == 53:
                while length := int.from_bytes(client.recv(2)):
                    response = self.resolve(client.recv(length, socket.MSG_WAITALL))
                    client.sendall(len(response).to_bytes(2) + response)
            elif port in (25, 465, 587, 1025, 2525):
                self.serve_mail(self.secured(client, address) if port == 465 else client, side, address)
            else:
                is_tls = client.recv(1, socket.MSG_PEEK) == b"\x16"
                self.serve_http(self.secured(client, address) if is_tls else client, side, (address, port))

    def secured(self, client: socket.socket, address: str) -> socket.socket:
        def choose(connection: Any, name: str | None, _: object) -> None:
            hosts = self.hosts if (name or address) in self.hosts else frozenset([name or address])
            connection.context = self.authority.context(hosts, self.situation.certificate_days)

        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.sni_callback = choose
        return context.wrap_socket(client, server_side=True)

    def serve_http(self, client: socket.socket, side: str, server: tuple[str, int]) -> None:
        reader, now = client.makefile("rb"), self.situation
        request = re.fullmatch(r"(\S+) (?:/hop(\d+))?(\S+) HTTP\S+\s+", reader.readline().decode("latin-1"))
        if not request:
            return
        method, hops, path = request[1], int(request[2] or 0), request[3]
        headers = http.client.parse_headers(reader)
        body = reader.read(int(headers.get("Content-Length", 0))).decode(errors="replace")
        # A receiver can be a target too.
        target = None if re.search(r"entry\d{4}", body) else self.pages.get((*server, unquote(path)))
        if not target:
            self.messages[side].append((receiver(headers["Host"], path, body), f"{path} {headers} {body}"))
            answer = ACCEPTED
        elif now.is_dead:
            return
        elif hops < now.redirects:
            answer = Answer(302, "", {"Location": f"/hop{hops + 1}{path}"})
        else:
            time.sleep(now.delay_s)
            answer = self.answer(target)
        if target and not hops:
            own = sorted((k.lower(), v) for k, v in headers.items() if re.match("(?i)x-|authorization|cookie", k))
            self.requests.setdefault((side, target.name), set()).add(f"{method} {own} {body}")
        content = b"" if answer.status in (204, 304) else answer.body.encode()
        fields = {**answer.headers, "Content-Length": len(content), "Connection": "close"}
        head = f"HTTP/1.1 {answer.status} Mock\r\n" + "".join(f"{k}: {v}\r\n" for k, v in fields.items()) + "\r\n"
        client.sendall(head.encode() + (b"" if method == "HEAD" else content))

    def serve_mail(self, client: socket.socket, side: str, address: str) -> None:
        replies = {b"EHLO": b"250-mock\r\n250-STARTTLS\r\n250 AUTH PLAIN", b"STAR": b"220 ok", b"AUTH": b"235 ok"}
        replies |= {b"DATA": b"354 ok", b"QUIT": b"221 ok"}
        reader, recipients = client.makefile("rb"), []
        client.sendall(b"220 mock\r\n")
        while line := reader.readline():
            verb = line[:4].upper()
            client.sendall(replies.get(verb, b"250 ok") + b"\r\n")
            if verb == b"STAR":
                client = self.secured(client, address)
                reader = client.makefile("rb")
            elif verb == b"RCPT":
                recipients += re.findall("<(.*)>", line.decode())
            elif verb == b"DATA":
                text = ""
                while (line := reader.readline()) not in (b".\r\n", b""):
                    text += line.decode(errors="replace").removesuffix("=\r\n")
                self.messages[side] += [(recipient, text) for recipient in recipients]
                client.sendall(b"250 ok\r\n")


def receiver(host: str, path: str, body: str) -> str:
    """Who gets a request. Some APIs have the recipient in the body, and Matrix has an id in the path."""
    body += "".join(f'"chat_id":{it},' for it in re.findall(r"[?&]chat_id=([^&]+)", path))
    path = re.sub(r"\?.*|/_matrix/client/\w+|/send/m\.room\.message/.*", "", unquote(path)).rstrip("/")
    return "/".join([host + path, *re.findall(r'"(?:topic|chat_id|routing_key|channel)": ?"?([^",}]+)', body)])
