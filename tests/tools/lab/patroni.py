"""Debian's Patroni and etcd on hosts with systemd, for comparison. Both keep their default timing."""

import contextlib
import json
import shutil
from collections.abc import Iterator

from .hosts import Host, write
from .process import fail, until

PLACE = "/var/lib/postgresql/patroni"
SETTINGS = "/etc/patroni.yaml"


@contextlib.contextmanager
def running(hosts: list[Host], servers: list[Host], programs: str) -> Iterator[Host]:
    """Runs etcd on `hosts`, and a new database on `servers`. Yields the primary. `programs` is PostgreSQL's bin."""
    if not shutil.which("patroni") or not shutil.which("etcd"):
        fail("install the packages patroni, python3-etcd and etcd-server")
    members = ",".join(f"{host.name}=http://{address(host)}:2380" for host in hosts)
    for host in hosts:
        peer, client = f"http://{address(host)}:2380", f"http://{address(host)}:2379"
        urls = f"--listen-peer-urls {peer} --initial-advertise-peer-urls {peer}"
        urls += f" --listen-client-urls {client} --advertise-client-urls {client}"
        start(host, "etcd", f"--name {host.name} --data-dir {PLACE}/etcd --initial-cluster {members} {urls}")
    for host in servers:
        write(host, SETTINGS, json.dumps(settings(host, programs)))
        start(host, "patroni", SETTINGS)

    def primary() -> Host | None:
        listed = json.loads(servers[0].attempt(f"patronictl -c {SETTINGS} list -f json").stdout or "[]")
        roles = {it["Member"]: it["Role"] for it in listed if it["State"] in ("running", "streaming")}
        return next((it for it in servers if len(roles) == len(servers) and roles[it.name] == "Leader"), None)

    yield until("Patroni runs all servers", primary, patience=240, pause=2)
    for host in servers:
        host.do("systemctl stop patroni")
    for host in hosts:
        host.do(f"systemctl stop etcd; rm -r {PLACE}")


def address(host: Host) -> str:
    return f"192.0.2.{host.machine.index + 1}"


def start(host: Host, program: str, arguments: str) -> None:
    unit = f"[Service]\nUser=postgres\nExecStart=/usr/bin/{program} {arguments}\n"
    write(host, f"/etc/systemd/system/{program}.service", unit)
    host.do(f"install -d -o postgres {PLACE}; systemctl start {program}")


def settings(host: Host, programs: str) -> dict[str, object]:
    """The keys are those of the package's /etc/patroni/config.yml.in."""
    own = address(host)
    rules = ["local all,replication all trust", "host all,replication all samenet trust"]
    return {
        "scope": "shop",
        "name": host.name,
        "etcd3": {"host": f"{own}:2379"},
        "restapi": {"listen": f"{own}:8008", "connect_address": f"{own}:8008"},
        "bootstrap": {"dcs": {"postgresql": {"pg_hba": rules}}, "initdb": ["no-sync"]},
        "postgresql": {
            "listen": f"{own}:5433",
            "connect_address": f"{own}:5433",
            "data_dir": f"{PLACE}/data",
            "bin_dir": programs,
            "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
        },
    }
