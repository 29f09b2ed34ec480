"""Three machines with a real dockerd, which build the user's image and share the log of its worker."""

import contextlib
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from ..hosts import (
    NAMES,
    Host,
    debian_with_docker,
    install_docker,
    switch_off,
    switch_on,
    write,
)
from ..machines import Machine, network
from ..process import ROOT, fail
from ..ticks import Ticks
from . import page

# The address of the operator's machine. The hosts have 10.0.0.1 and so on, as on the page.
OUTSIDE = "10.0.0.10"
# The folder that all machines share. It has the supplied files, the images and the log of ticks.
SHARED = "/srv/shared"
TICKS = f"{SHARED}/ticks"
# Releases of `my-app` that are faulty. Any other name is a release that works.
CRASHING, INCOMPLETE = "crashing", "incomplete"

# After SIGTERM the worker keeps ticking for a moment, so that a successor that starts too early overlaps with it.
WORKER = f"""#!/bin/busybox sh
[ "$RELEASE" != {CRASHING} ] || exit 1
read -r identity </proc/sys/kernel/random/uuid
remaining=-1
trap 'remaining=10' TERM
until [ $((remaining -= 1)) = 0 ]; do
    read -r now _ </proc/uptime
    echo "$QUORATE_NODE $RELEASE/$identity $now" >>{TICKS}
    sleep 0.02
done
"""


def uptime() -> float:
    """The clock of /proc/uptime, which is the same in all containers."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def image_file(release: Path) -> Path:
    found = list(release.glob("quorate-*-x86_64-image.tar"))
    return found[0] if len(found) == 1 else fail(f"{release} has not exactly one image")


@dataclass
class Site:
    hosts: list[Host]
    outside: Machine
    # A private folder of this machine, and the path of `SHARED` in it.
    place: Path
    shared: Path
    ticks: Ticks
    # The name of the packed image in `SHARED`.
    image: str

    def type(self, host: Host, commands: str) -> str:
        """Runs commands of the page in the folder of the supplied files."""
        commands = commands.replace("quorate-VERSION-x86_64-image.tar", self.image)
        return str(host.do(f"cd {SHARED}; export HOME=/run\n{commands}"))

    def make_app(self, host: Host, release: str) -> None:
        """Makes `my-app`, which has neither /bin/sh nor /tmp. Like most images, it has its program as entry point."""
        write(host, "/tmp/my-app/app/worker", WORKER, 0o755)
        host.do("install -D /usr/bin/busybox /tmp/my-app/bin/busybox")
        if release == INCOMPLETE:
            host.do("rm /tmp/my-app/app/worker")
        settings = f"""-c 'ENV RELEASE={release}' -c 'ENTRYPOINT ["/app/worker"]'"""
        host.do(f"tar -C /tmp/my-app -c . | docker import {settings} - my-app")

    def build(self, host: Host, release: str) -> None:
        self.make_app(host, release)
        self.type(host, page.block("docker load"))

    @contextlib.contextmanager
    def cut_off(self, host: Host) -> Iterator[None]:
        host.machine.plug("nomaster")
        yield
        host.machine.plug("master", "bridge")

    def reboot(self, host: Host) -> None:
        """Cuts the power. The network namespace outlives that, so the interfaces of the containers are deleted."""
        switch_off(host)
        for bridge in "docker0", "cni0":
            subprocess.run([*host.machine.prefix, "ip", "link", "delete", bridge], capture_output=True, check=False)
        switch_on(host)
        prepare_boot(host)
        host.do("systemctl start docker")


def prepare_boot(host: Host) -> None:
    """Lets the engines configure the machine's own network, and share mounts with their containers."""
    host.do("mount --bind /proc/sys/net /proc/sys/net; mount -o remount,bind,rw /proc/sys/net; mount --make-rshared /")


@contextlib.contextmanager
def site(release: Path, count: int) -> Iterator[Site]:
    """Starts `count` hosts. The calling thread enters the operator's network, which has no route out."""
    *machines, outside = network(count + 1)
    for number, machine in enumerate(machines, 1):
        machine.do("ip", "address", "add", f"10.0.0.{number}/24", "dev", "wire")
    outside.do("ip", "address", "add", f"{OUTSIDE}/24", "dev", "wire")
    outside.enter()

    with contextlib.ExitStack() as stack:
        place = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-containers-")))
        shared = shutil.copytree(ROOT / "contrib/container", place / "shared")
        shutil.copy(image_file(release), shared)
        (shared / "Dockerfile").write_text(page.block("FROM my-app"))
        ticks = Ticks(shared / "ticks", uptime)
        ticks.path.chmod(0o666)

        hosts = []
        for name, machine in zip(NAMES, machines):
            disk = stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm"))
            variables = {"QUORATE_LAB_ROOT": str(debian_with_docker()), "QUORATE_LAB_DISK": disk}
            # The machine's own files are an overlay, on which the engines cannot put theirs.
            (place / name).mkdir()
            folders = [f"{shared}:{SHARED}", f"{place / name}:/var/lib"]
            hosts.append(Host(name, machine, "systemd", variables, folders))
            stack.callback(hosts[-1].power_off)
            prepare_boot(hosts[-1])
            install_docker(hosts[-1])
            hosts[-1].do("systemctl start docker")
        yield Site(hosts, outside, place, shared, ticks, image_file(release).name)
