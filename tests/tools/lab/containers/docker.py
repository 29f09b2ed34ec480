"""The page's deployments on Docker: with Compose on one host, and with `docker run` on three hosts."""

import functools
import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager

from ..hosts import NAMES, Host, write
from ..process import until
from . import page
from .deployment import Container, Deployment
from .site import SHARED, TICKS, Site


class Compose(Deployment):
    def __init__(self, site: Site) -> None:
        (self.host,) = site.hosts
        super().__init__(site, [Container(name, functools.partial(self.execute, name)) for name in NAMES])

    def execute(self, name: str, line: str) -> subprocess.CompletedProcess[str]:
        return self.host.attempt(f"docker exec {self.container_name(name)} {line}")

    def container_name(self, name: str) -> str:
        return f"{self.site.shared.name}-{name}-1"

    def type(self, commands: str) -> str:
        return self.site.type(self.host, commands)

    def start(self) -> None:
        # Compose merges this file by itself, so compose.yaml and the commands stay as they are.
        more = {"services": {name: {"volumes": [f"{TICKS}:{TICKS}"]} for name in NAMES}}
        write(self.host, f"{SHARED}/compose.override.yaml", json.dumps(more))
        self.site.build(self.host, self.release)
        self.type(page.block("QUORATE_IMAGE"))

    def deploy(self, release: str) -> None:
        self.site.make_app(self.host, release)
        self.type(page.block("for node in"))

    def replace_all(self) -> None:
        self.type("docker compose up -d --force-recreate")

    def lose_volume(self, container: Container) -> None:
        name = container.name
        self.type(f"docker compose rm --stop --force {name}; docker volume rm {self.site.shared.name}_{name}")
        self.type(f"docker compose up -d {name}")
        until("the log asks for a token", lambda: "token" in self.type(f"docker compose logs {name}"), pause=1)

        names = {"bravo": name, "alpha": self.other_than(container).name}
        self.type(re.sub("alpha|bravo", lambda it: names[it[0]], page.block("node remove bravo")))

    @contextmanager
    def cut_off(self, container: Container) -> Iterator[None]:
        index = container.execute("/bin/busybox cat /sys/class/net/eth0/iflink").stdout.strip()
        links = json.loads(self.host.do("ip -json link"))
        (port,) = [it["ifname"] for it in links if it["ifindex"] == int(index)]
        (bridge,) = [it["ifname"] for it in links if it["ifname"].startswith("br-")]
        self.host.do(f"ip link set {port} nomaster")
        yield
        self.host.do(f"ip link set {port} master {bridge}")

    def logs(self) -> str:
        return self.type("docker ps --all; docker compose --ansi never logs --tail 25 || :")


class ThreeHosts(Deployment):
    def __init__(self, site: Site) -> None:
        self.hosts = {host.name: host for host in site.hosts}
        self.secret = os.urandom(16).hex()
        super().__init__(site, [Container(name, functools.partial(self.execute, name)) for name in NAMES])

    def execute(self, name: str, line: str) -> subprocess.CompletedProcess[str]:
        return self.hosts[name].attempt(f"docker exec quorate {line}")

    def run_command(self, host: Host) -> str:
        """The page's command, with the host's name and the log of ticks."""
        command = page.block("docker run -d").replace("QUORATE_NAME=alpha", f"QUORATE_NAME={host.name}")
        return f"export QUORATE_SECRET={self.secret}\n" + command.replace(" -d ", f" -d -v {TICKS}:{TICKS} ")

    def start(self) -> None:
        for host in self.site.hosts:
            self.site.build(host, self.release)
            self.site.type(host, self.run_command(host))

    def deploy(self, release: str) -> None:
        for host in self.site.hosts:
            self.site.build(host, release)
        for container in sorted(self.containers, key=lambda it: it.status().get("role") == "master"):
            host = self.hosts[container.name]
            self.site.type(host, page.block("docker stop").replace("docker run …\n", self.run_command(host)))

    def replace_all(self) -> None:
        for host in self.site.hosts:
            host.do("docker rm --force quorate")
        for host in self.site.hosts:
            self.site.type(host, self.run_command(host))

    def lose_volume(self, container: Container) -> None:
        host = self.hosts[container.name]
        host.do("docker stop quorate; docker rm quorate; docker volume rm quorate")
        other = self.other_than(container)
        other.ask(f"node remove {host.name}")
        token = other.ask(f"invite --name {host.name}").strip()
        self.site.type(host, f"export QUORATE_JOIN={token}\n{self.run_command(host)}")

    def cut_off(self, container: Container) -> AbstractContextManager[None]:
        return self.site.cut_off(self.hosts[container.name])

    def logs(self) -> str:
        commands = "docker ps --all; docker logs --tail 25 quorate 2>&1"
        return "".join(host.attempt(commands).stdout for host in self.site.hosts)
