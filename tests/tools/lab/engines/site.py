"""Three machines with an engine, and the service `shop`, whose container writes to a folder that they share."""

import contextlib
import json
import signal
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from ..hosts import (
    Host,
    await_service,
    debian_with_docker,
    form_cluster,
    hosts_with_disks,
    install_docker,
    processes,
    send,
    write,
)
from ..inits import INITS
from ..process import fail, until

PROJECT = "/srv/shop/compose.yaml"
LOG = "/var/log/shop.log"
# The container's program has a name of its own, by which its processes are found. It writes ticks with the number of
# its run. With the file `stubborn`, it ignores SIGTERM, as process 1 does without a handler.
WORKER = "busybox_worker"
WORK = f"""read run </proc/sys/kernel/random/uuid
echo "hello from $QUORATE_NODE in term $QUORATE_TERM"
trap 'echo reloaded' HUP
trap '[ -e /shared/stubborn ] || {{ echo goodbye; exit 0; }}' TERM
trap 'exit 7' USR1
trap 'exit 0' USR2
while :; do echo $run $QUORATE_NODE >>/shared/ticks; /{WORKER} usleep 50000; done
"""
RUN = "run -d --name shop --restart always --network host -e QUORATE_NODE -v /shared:/shared -v /data"
COMPOSE = f"""services:
  worker:
    image: localhost/shop
    restart: always
    network_mode: host
    environment: [QUORATE_NODE]
    volumes: [/shared:/shared, /data]
    command: [/{WORKER}, sh, /work]
"""
# A lab machine has a read-only /proc/sys, and its disk is an overlay already.
DOCKER_OPTIONS = "--iptables=false --bridge=none --ip-forward=false -s vfs"
OPENRC_DOCKER = f"""#!/sbin/openrc-run
command=/usr/sbin/dockerd
command_args="{DOCKER_OPTIONS} --exec-opt native.cgroupdriver=cgroupfs"
command_background=yes
pidfile=/run/docker-service.pid
retry=TERM/60/KILL/5
"""
PODMAN = {
    "containers.conf": '[containers]\ncgroups="disabled"\ndefault_ulimits=[]\ndefault_sysctls=[]\nlog_driver="k8s-file"\n'
    '[engine]\nruntime="crun"\ncgroup_manager="cgroupfs"\nevents_logger="file"\n'
    'compose_providers=["/usr/bin/podman-compose"]\n',
    "storage.conf": '[storage]\ndriver="vfs"\nrunroot="/run/containers"\ngraphroot="/var/lib/containers"\n',
    "policy.json": '{"default": [{"type": "insecureAcceptAnything"}]}',
    "registries.conf": '[[registry]]\nlocation="127.0.0.1:5000"\ninsecure=true\n',
}

Case = Callable[["Site"], None]


def only(**wanted: str) -> Callable[[Case], Case]:
    """Marks a case that needs these fields of the `Setup`."""

    def mark(case: Case) -> Case:
        vars(case)["needs"] = wanted
        return case

    return mark


@dataclass(frozen=True)
class Setup:
    engine: str
    line: str
    init: str
    debian: str
    clients: Path | None

    def allows(self, case: Case) -> bool:
        return all(getattr(self, field) == value for field, value in vars(case).get("needs", {}).items())

    @property
    def client(self) -> str:
        return f"/usr/bin/{self.engine}"

    @property
    def compose(self) -> str:
        return f"{self.client}-compose" if self.debian == "bookworm" else f"{self.client} compose"

    def run_line(self, options: str = "", image: str = "localhost/shop") -> str:
        return f"{self.client} {RUN} {options} {image} /{WORKER} sh /work"

    @property
    def usual_line(self) -> str:
        return self.run_line() if self.line == "run" else f"{self.compose} up -d"


class Site:
    def __init__(self, hosts: list[Host], setup: Setup, shared: Path) -> None:
        self.hosts, self.setup, self.shared = hosts, setup, shared
        self.master = hosts[0]

    @property
    def followers(self) -> list[Host]:
        return [host for host in self.hosts if host is not self.master]

    def engine(self, host: Host, line: str) -> str:
        return str(host.do(f"{self.setup.client} {line}"))

    def container(self, host: Host) -> str:
        return self.engine(host, "ps --quiet").strip()

    def in_container(self, line: str) -> str:
        return self.engine(self.master, f"exec {self.container(self.master)} /{WORKER} {line}")

    def import_image(self, host: Host, name: str = "localhost/shop") -> None:
        host.do(f"date +%N >/srv/image/build; tar -C /srv/image -c . | {self.setup.client} import - {name} 2>&1")

    def init(self, host: Host, verb: str, unit: str = "docker") -> None:
        host.do(getattr(INITS[host.kind], verb).format(unit))

    @contextlib.contextmanager
    def frozen(self, host: Host, program: str = "dockerd") -> Iterator[None]:
        pids = processes(host, program)
        send(pids, signal.SIGSTOP)
        yield
        send(pids, signal.SIGCONT)

    @contextlib.contextmanager
    def stubborn(self) -> Iterator[None]:
        (self.shared / "stubborn").touch()
        yield
        (self.shared / "stubborn").unlink()

    def define(self, line: str, name: str = "shop", keys: str = "") -> None:
        """Makes `line` the program of a service on all nodes."""
        step = {"command": line.split(), "dir": "/srv/shop", "log": LOG}
        self.write_service(name, f"run: {json.dumps(step)}\n{keys}")

    def write_service(self, name: str, text: str) -> None:
        write(self.master, f"/etc/quorate/services/{name}.yaml", text)
        self.master.ask(f"service set {name} --force")
        self.pull()

    def pull(self) -> None:
        for host in self.followers:
            until("the pull succeeds", lambda host=host: not host.try_asking("service pull --yes").returncode, pause=1)  # type: ignore[misc]

    def remove(self, name: str) -> None:
        self.master.ask(f"service remove {name}")
        self.pull()

    def log(self) -> str:
        return str((self.master.root / LOG.lstrip("/")).read_text())

    def ticks(self) -> list[str]:
        return (self.shared / "ticks").read_text().splitlines()

    def await_new_run(self, before: list[str]) -> None:
        until("another container runs", lambda: set(self.ticks()[-1:]) - set(before), patience=120, pause=0.05)

    @contextlib.contextmanager
    def new_run(self) -> Iterator[None]:
        before = self.ticks()
        yield
        self.await_new_run(before)

    def await_takeover(self) -> None:
        until("another machine runs the container", lambda: any(map(workers, self.followers)), 120, 0.05)

    def await_obstacle(self, host: Host, words: str) -> None:
        def is_told() -> bool:
            service = json.loads(self.master.try_asking("services --json").stdout)["services"][0]
            (node,) = [it for it in service["nodes"] if it["node"] == host.name]
            return not node["ready"] and words in json.dumps(node)

        until(f"{host.name} is not ready, with the words '{words}'", is_told, pause=0.5)

    def await_whole(self) -> None:
        """Waits until the master alone runs the container, and checks that no two have ever run together."""
        for host in self.hosts:
            self.clear_failure(host)
        self.master = await_service(self.hosts, self.hosts)
        until("the master runs the container", lambda: workers(self.master), pause=0.2)
        if any(map(workers, self.followers)):
            fail("a node that is ready has a container")

        ticks = self.ticks()
        runs = [tick for tick, before in zip(ticks, [None, *ticks]) if tick != before]
        if len(runs) != len(set(runs)):
            fail(f"two containers have run at the same time: {runs[-6:]}")
        self.forget_ticks()

    def forget_ticks(self) -> None:
        (self.shared / "ticks").write_text("")
        until("the container works", self.ticks)

    def clear_failure(self, host: Host) -> None:
        """A node on which the service has failed is ready only after it has run the service again."""

        def is_cleared() -> bool:
            status = host.status()
            if any(it["code"] == "start-failed" and host.name in it["message"] for it in status.get("findings", [])):
                host.try_asking(f"transfer {host.name}")
                return False
            return bool(status.get("master"))

        until(f"the failure on {host.name} is cleared", is_cleared, patience=300, pause=1)


def workers(host: Host) -> list[int]:
    return list(processes(host, WORKER))


def install(played: Site, host: Host) -> None:
    setup = played.setup
    if setup.clients:
        plugin = "/usr/libexec/docker/cli-plugins/docker-compose"
        host.do(f"cp /clients/docker /usr/bin; cp --remove-destination /clients/docker-compose {plugin}")
    if setup.engine == "podman":
        for name, text in PODMAN.items():
            write(host, f"/etc/containers/{name}", text)
        write(host, "/etc/resolv.conf", "")
    else:
        if setup.init == "systemd":
            install_docker(host, DOCKER_OPTIONS, setup.debian)
        else:
            write(host, "/etc/init.d/docker", OPENRC_DOCKER, 0o755)
            write(host, "/etc/resolv.conf", "")
        played.init(host, "enable")
        until("Docker answers", lambda: not host.attempt("docker ps").returncode, pause=0.2)

    write(host, "/srv/image/work", WORK)
    host.do(f"cp /usr/bin/busybox /srv/image/{WORKER}")
    played.import_image(host)
    write(host, PROJECT, COMPOSE)


@contextlib.contextmanager
def site(program: Path, setup: Setup) -> Iterator[Site]:
    variables = {"QUORATE_LAB_ROOT": str(debian_with_docker(setup.debian))}
    logs = f"timeout 10 {setup.client} ps --all; tail {LOG} /var/log/quorate-services.log /srv/home/log"
    with tempfile.TemporaryDirectory(dir="/dev/shm") as shared:
        folders = [f"{shared}:/shared", *([f"{setup.clients}:/clients"] if setup.clients else [])]
        with hosts_with_disks(program, variables, logs, setup.init, folders) as (hosts, _):
            played = Site(hosts, setup, Path(shared))
            (played.shared / "ticks").touch()
            form_cluster(hosts, hosts, str(program))
            hosts[0].ask("set election.failback=never")
            for host in hosts:
                install(played, host)

            (played.master,) = [host for host in hosts if host.status()["role"] == "master"]
            command = json.dumps(setup.usual_line.split())
            played.master.ask(f"service add shop 'run.command={command}' run.dir=/srv/shop run.log={LOG}")
            played.pull()
            played.await_whole()
            yield played
