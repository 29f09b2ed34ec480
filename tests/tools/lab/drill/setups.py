"""The set-ups: the ways to run one web server, which serves a page from shared storage."""

from collections.abc import Callable
from dataclasses import dataclass

from ..hosts import write
from ..process import until
from .server import STORAGE, Server

ADDRESS = "10.99.1.200"
SERVICE_FILE = "/etc/quorate/services/shop.yaml"
# In /opt/shop. A machine answers only between its `start` and its `stop`, and until it is fenced.
PROGRAMS = {
    "start": f'printf %s "$(hostname)" >{STORAGE}/"$(hostname)"/index.html',
    "stop": f'rm -f {STORAGE}/"$(hostname)"/index.html',
    "fence": f"rm -f {STORAGE}/${{QUORATE_PREV_MASTER:-*}}/index.html",
    "serve": f'exec busybox httpd -f -p 80 -h {STORAGE}/"$(hostname)"',
    "check": "exec busybox wget -q -O /dev/null http://127.0.0.1/",
    "health": "true",
}
SERVICE = """run:
  - {start: [/opt/shop/start], stop: [/opt/shop/stop], timeout: 5s}
  - {command: [/opt/shop/serve]}
health: {command: [/opt/shop/health]}
check: {http: "http://127.0.0.1/"}
stop: 5s
"""
HOOKS = """hooks:
  master: [/opt/shop/start]
  backup: [/opt/shop/stop]
  check: [/opt/shop/check]
  fence: [/opt/shop/fence]
  timeout: 3s
  retries: 1
health: {command: [/opt/shop/health], interval: 2s}
"""


@dataclass(frozen=True)
class Setup:
    name: str
    # Called for each machine that may be master, before its daemon starts.
    install: Callable[[Server], None]
    # The parts that a fault can need.
    parts: frozenset[str]
    has_witness: bool = False
    # Without one, the client tries every machine.
    address: str | None = None
    # Whether it is a variant of another set-up, and has only the faults that need one of its parts.
    is_variant: bool = False


def write_program(server: Server, name: str, text: str) -> None:
    # A shell that runs the old text must not read the new one.
    (server.root / "opt/shop" / name).unlink(missing_ok=True)
    write(server, f"/opt/shop/{name}", f"#!/bin/sh\n{text}\n", 0o755)


def add_unit(server: Server, name: str, command: str) -> None:
    write(server, f"/etc/sv/{name}/run", f"#!/bin/sh\nexec {command} >>/var/log/{name}.log 2>&1\n", 0o755)
    server.start(name)


def install_service(server: Server) -> None:
    write(server, SERVICE_FILE, SERVICE)
    server.start("quorate-services")


def install_service_with_address(server: Server) -> None:
    write(server, SERVICE_FILE, f"address: {ADDRESS}\n{SERVICE}")
    server.start("quorate-services")


def install_service_with_unit(server: Server) -> None:
    write(server, "/etc/sv/httpd/run", "#!/bin/sh\nexec /opt/shop/serve\n", 0o755)
    server.do("touch /etc/sv/httpd/down; ln -s /etc/sv/httpd /etc/service/httpd")
    until("runit supervises httpd", lambda: server.attempt("sv status httpd").returncode == 0, pause=0.2)
    write(server, SERVICE_FILE, SERVICE.replace("{command: [/opt/shop/serve]}", "{unit: httpd}"))
    server.start("quorate-services")


def install_hooks(server: Server) -> None:
    with open(server.root / "etc/quorate/node.yaml", "a") as file:
        file.write(HOOKS)
    add_unit(server, "shop", "/opt/shop/serve")


def install_program(server: Server) -> None:
    write_program(server, "shop", "/opt/shop/start && exec /opt/shop/serve")
    add_unit(server, "shop", "quorate run --restart -- /opt/shop/shop")


SERVICE_PARTS = frozenset({"service", "stop", "health", "probe", "childless daemon"})
SETUPS = [
    Setup("voters", install_service, SERVICE_PARTS),
    Setup("witness", install_service_with_address, SERVICE_PARTS | {"address"}, has_witness=True, address=ADDRESS),
    Setup("unit", install_service_with_unit, frozenset({"unit"}), is_variant=True),
    Setup("hooks", install_hooks, frozenset({"stop", "health", "fence"})),
    Setup("program", install_program, frozenset({"run", "childless daemon"})),
]
