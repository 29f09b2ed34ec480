"""One machine: its releases below /srv, and a daemon that runs `quorate serve … -- CMD`."""

import signal
import sys
from pathlib import Path

from ...machines import Machine
from ...process import family, kill_together
from ...quorate import Node
from .plans import ADDRESS, CURRENT, OTHER_ADDRESS, Release, Version

# Each case has its own.
SRV = Path("/srv")
PROGRAM_LOGS = SRV / "log"
SECRET = "0f3c9a7e51d24b68a0c1e2d3f4b5a697"
HOME = "quorate"


class Member(Node):
    def __init__(self, program: Path, name: str, machine: Machine, peers: str, version: Version) -> None:
        super().__init__(program, SRV / name, name, machine.address)
        self.machine, self.peers, self.has_power = machine, peers, True
        self.has_answered = False
        self.places = ["--home", self.home / version.folder / HOME]
        self.install(version)
        # What the daemon was last started with. `version` is what it would be started with now.
        self.started_with = version

    @property
    def is_running(self) -> bool:
        return self.daemon is not None and self.daemon.poll() is None

    def has_started(self) -> bool:
        """Whether the daemon runs, and has got beyond the point at which it refuses a command line."""
        if self.is_running and not self.has_answered:
            self.has_answered = self.status() is not None
        return self.is_running and self.has_answered

    def install(self, version: Version) -> None:
        """Switches the link, and sets the command line of the next start."""
        self.version = version
        folder, current = self.home / version.folder, self.home / "current"
        folder.mkdir(exist_ok=True)
        write_release(self.home / version.release.name, version.release)
        (self.home / "next").symlink_to(version.release.name)
        (self.home / "next").replace(current)

        main_yaml = folder / HOME / "services/main.yaml"
        main_yaml.unlink(missing_ok=True)
        if version.has_main_yaml:
            main_yaml.parent.mkdir(exist_ok=True)
            main_yaml.write_text(f"run: [{{command: [{current}/app]}}]\n")

    def start(self) -> None:
        version = self.started_with = self.version
        words = [*version.keys, "--", *version.command]
        self.service = ["--name", self.name, *(it.replace(CURRENT, str(self.home / "current")) for it in words)]

        # Commands get the daemon's folder, but not its variables.
        self.places = ["--home", self.home / version.folder / HOME]
        shell = [*self.machine.prefix, "env", "-C", self.home / version.folder]
        self.prefix = [*shell, f"QUORATE_SECRET={SECRET}", f"QUORATE_PEERS={self.peers}", *version.variables]
        super().start()
        self.has_answered = False
        self.prefix = shell

        # `Node.status` expects the socket here.
        (self.home / "sock").unlink(missing_ok=True)
        (self.home / "sock").symlink_to(f"{version.folder}/{HOME}/quorate.sock")

    def kill_daemon(self) -> None:
        self.daemon.send(signal.SIGKILL)

    def switch_off(self) -> None:
        self.has_power = False
        self.machine.plug("nomaster")
        if self.is_running:
            kill_together(family(self.daemon.pid))
        # The network namespace outlives the machine, and the addresses of the service must not.
        for address in ADDRESS, OTHER_ADDRESS:
            self.machine.do("ip", "-4", "address", "flush", "dev", "wire", "to", address)

    def switch_on(self) -> None:
        self.has_power = True
        self.machine.plug("master", "bridge")


def write_release(folder: Path, release: Release) -> None:
    if folder.exists() or release.defect == "dangling-link":
        return
    folder.mkdir()
    app = folder / "app"
    arguments = f"{PROGRAM_LOGS} {release.name} {release.start_s} {release.stop_s} {release.crash_s}"
    text = f"#!/bin/sh\nexec {sys.executable} -I -S {Path(__file__).with_name('app.py')} {arguments}\n"

    if release.defect == "crlf":
        text = text.replace("\n", "\r\n")
    if release.defect == "missing-interpreter":
        text = text.replace("/bin/sh", f"{folder}/venv/bin/python", 1)

    if release.defect == "directory":
        app.mkdir()
    elif release.defect != "missing-path":
        app.write_text(text)
        app.chmod(0o644 if release.defect == "no-x-bit" else 0o755)
