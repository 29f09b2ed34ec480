"""Three clean Debian machines with a real init, on a network of their own."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from .inits import INITS
from .machines import Machine, network
from .process import ROOT, fail, until

NAMES = ["alpha", "bravo", "charlie"]
# The address of the services in the guides.
ADDRESS = "192.0.2.10"
DEBIAN = ROOT / "target/debian"
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def debian():
    """A minimal Debian 12 with both inits. It is made once. The hosts have no network to the outside, so
    apt's cache has what they may install."""
    download = "APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get install -qq --download-only"
    options = [
        "--include=systemd,openrc,busybox,iproute2",
        '--aptopt=APT::Get::Assume-Yes "true"',
        "--skip=cleanup/apt",
        f"--customize-hook={download} ca-certificates tzdata python3-apt",
    ]
    return bootstrap(DEBIAN, "bookworm", options)


def debian_with_docker(suite: str = "trixie") -> Path:
    """A minimal Debian with Docker and Podman. It is made once. Debian 12 has only `docker-compose`."""
    packages = "systemd,openrc,iproute2,busybox-static,containernetworking-plugins,openssl"
    packages += ",docker.io,docker-compose,podman,podman-compose,crun,netavark,aardvark-dns,nftables"
    if suite != "bookworm":
        packages += ",docker-cli,docker-buildx"
    return bootstrap(ROOT / f"target/engines-{suite}", suite, [f"--include={packages}"])


def bootstrap(folder: Path, suite: str, options: list[str]) -> Path:
    if not folder.exists():
        shutil.rmtree(f"{folder}.new", ignore_errors=True)
        folder.parent.mkdir(exist_ok=True)
        subprocess.run(["mmdebstrap", "--quiet", "--variant=apt", *options, suite, f"{folder}.new"], check=True)
        os.rename(f"{folder}.new", folder)
    return folder


def attempt(line, **more):
    """Runs a program without a terminal, so that a question fails."""
    words = [str(word) for word in line]
    return subprocess.run(
        words, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=900, check=False, **more
    )


def printed(done):
    if done.returncode:
        fail(f"{' '.join(done.args)} ended with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


class Installation:
    """A host or container with quorate installed. A `Node` is a daemon that the lab starts itself."""

    def ask(self, line):
        return printed(self.try_asking(line))

    def status(self):
        return json.loads(self.try_asking("status --json").stdout or "{}")


def settled(nodes):
    """Waits for three voters that could lose any one; gives the master and its term."""

    def found():
        reports = [node.status() for node in nodes]
        if all(one and one["quorum"]["have"] == 3 and not one["blockers"] for one in reports):
            return [(node, one["term"]) for node, one in zip(nodes, reports) if one["role"] == "master"]

    return until("three voters and a master", found, patience=180, pause=0.2)[0]


class Host(Installation):
    """`variables` and `shared` folders are those of tests/tools/lab/init."""

    def __init__(self, name, machine, init, variables, shared=()):
        self.name, self.address, self.machine = name, machine.address, machine
        self.line = [*machine.prefix, ROOT / "tests/tools/lab/init", init, *shared]
        self.kind, self.variables = init, variables
        self.boot()

    def boot(self):
        self.init = subprocess.Popen(self.line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=self.variables)
        self.pid = int(self.init.stdout.readline() or fail(f"{self.kind} does not start"))
        self.root = Path(f"/proc/{self.pid}/root")
        self.do(f"hostname {self.name}; echo 127.0.0.1 localhost >/etc/hosts")

    def power_off(self):
        """Kills all its processes at once. Its network namespace stays."""
        if self.init.returncode is None:
            self.init.communicate()

    def attempt(self, script):
        return attempt(["nsenter", "--all", f"--target={self.pid}", "sh", "-ec", script], env={"PATH": PATH})

    def do(self, script):
        return printed(self.attempt(script))

    def try_asking(self, line):
        return self.attempt(f"quorate {line}")

    def receive(self, file):
        """Copies a file to this machine; gives its path there."""
        shutil.copy(file, self.root / "tmp")
        return f"/tmp/{Path(file).name}"


@contextlib.contextmanager
def hosts_with_disks(
    program: Path, variables: dict[str, str], logs: str, init: str = "systemd", shared: Sequence[str] = ()
) -> Iterator[tuple[list[Host], Machine]]:
    """Three hosts that can be switched off and on, and a machine for clients, at 192.0.2.1 and so on.
    After a failure, each host prints its status and runs the command `logs`."""
    *machines, outside = network(len(NAMES) + 1)
    for machine in [*machines, outside]:
        machine.do("ip", "address", "add", f"192.0.2.{machine.index + 1}/24", "dev", "wire")
    with contextlib.ExitStack() as stack:
        found = []
        for name, machine in zip(NAMES, machines):
            disk = stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm"))
            folders = [ROOT, program.parent, *shared]
            found.append(Host(name, machine, init, {"QUORATE_LAB_DISK": disk, **variables}, folders))
            stack.callback(found[-1].power_off)
        try:
            yield found, outside
        except SystemExit:
            for host in (it for it in found if it.init.returncode is None):
                done = host.attempt(f"quorate status || :; quorate events | tail -n 12; {logs}")
                print(f"--- {host.name}\n{done.stdout}", flush=True)
            raise


def form_cluster(hosts: list[Host], servers: list[Host], program: str) -> None:
    """Installs quorate on hosts, at 192.0.2.1 and so on. Those that are not `servers` are witnesses."""
    for number, host in enumerate(hosts, 1):
        host.do(f"{ROOT}/contrib/install --binary {program}")
        own = f"--name {host.name} --advertise 192.0.2.{number}:9901"
        if host is hosts[0]:
            host.do(f"quorate init --cluster shop {own} | quorate init --from -")
        else:
            token = hosts[0].ask("invite" if host in servers else "invite --role witness").strip()
            host.do(f"echo {token} | quorate join - {own}")
        host.do(INITS[host.kind].enable.format("quorate"))
    settled(hosts)


def await_service(hosts: list[Host], servers: list[Host]) -> Host:
    """Waits until the only service runs, and all `servers` are ready for it. Returns the master."""

    def found() -> Host | None:
        master, _ = settled(hosts)
        for service in json.loads(master.ask("services --json"))["services"]:
            ready = {it["node"] for it in service["nodes"] if it["ready"]}
            if service["state"] == "running" and ready >= {it.name for it in servers}:
                return master
        return None

    return until("the service runs, and could move", found, patience=120, pause=0.5)


def switch_off(host: Host) -> None:
    host.machine.plug("nomaster")
    host.power_off()
    host.machine.do("ip", "address", "flush", "to", ADDRESS)


def switch_on(host: Host) -> None:
    host.machine.plug("master", "bridge")
    host.boot()


def write(host: Host, path: str, text: str, mode: int = 0o644) -> None:
    file = host.root / path.lstrip("/")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    file.chmod(mode)


def use_busybox(host: Host) -> None:
    """Its tools come first in the PATH of every user. OpenRC needs its own start-stop-daemon."""
    host.do("busybox --install -s /usr/local/bin; rm /usr/local/bin/start-stop-daemon; ln -sf busybox /bin/sh")


def install_docker(host: Host, options: str = "", suite: str = "trixie") -> None:
    """Installs the units of Docker on a host of `debian_with_docker`, which has no D-Bus and loads no modules."""
    for name in "docker.service", "docker.socket", "containerd.service":
        unit = (debian_with_docker(suite) / "usr/lib/systemd/system" / name).read_text()
        write(host, f"/etc/systemd/system/{name}", re.sub(".*modprobe.*", "", unit))
    write(host, "/etc/default/docker", f'DOCKER_OPTS="--exec-opt native.cgroupdriver=cgroupfs {options}"\n')
    write(host, "/etc/resolv.conf", "")
    host.do("systemctl daemon-reload")


def processes(host: Host, program: str) -> list[int]:
    """The living processes of that machine which run a file of that name."""
    found = []
    namespace = os.readlink(f"/proc/{host.machine.pid}/ns/net")
    for entry in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if os.readlink(entry / "ns/net") == namespace and Path(os.readlink(entry / "exe")).stem == program:
                found.append(int(entry.name))
    return found


def send(pids: list[int], *numbers: int) -> None:
    if not pids:
        fail("there is no process to signal")
    for number in numbers:
        # Children first: the kernel resumes a stopped process group when it is orphaned.
        for pid in sorted(pids, reverse=True):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)


def with_word(pids: list[int], word: str) -> list[int]:
    def has(pid: int) -> bool:
        with contextlib.suppress(OSError):
            return word in Path(f"/proc/{pid}/cmdline").read_text().split("\0")
        return False

    return list(filter(has, pids))


@contextlib.contextmanager
def hosts(init, shared=()):
    started = []
    try:
        for name, machine in zip(NAMES, network(len(NAMES))):
            started.append(Host(name, machine, init, {"QUORATE_LAB_ROOT": str(debian())}, shared))
        yield started
    finally:
        for host in started:
            host.power_off()
            host.machine.holder.communicate()
