"""One machine of the drill: runit with the shipped service files, and an ext4 disk at /var/lib."""

import socket
import subprocess
from pathlib import Path
from typing import Any

from ..hosts import PATH, Host
from ..machines import Machine
from ..quorate import receive, send

Status = dict[str, Any]

# Both are in the private /run of the case.
DISKS, STORAGE = Path("/run/disks"), Path("/run/storage")
DISK_SIZE = "256M"
ANSWER_WITHIN_S = 2.0


class Server(Host):
    def __init__(self, name: str, machine: Machine, program: Path, place: Path) -> None:
        system, logs = DISKS / name / "system", place / name
        self.image, self.disk = DISKS / name / "image", DISKS / name / "mounted"
        for folder in (system, logs, self.disk, STORAGE / name):
            folder.mkdir(parents=True)
        subprocess.run(["mkfs.ext4", "-q", self.image, DISK_SIZE], check=True, stdout=subprocess.DEVNULL)
        self.mount_disk()
        shared = [program.parent, STORAGE, f"{self.disk}:/var/lib", f"{logs}:/var/log"]
        super().__init__(name, machine, "runit", {"QUORATE_LAB_DISK": str(system), "PATH": PATH}, shared)
        self.do(f"ln -sf {program} /usr/local/bin/quorate; quorate init-files runit --root /")

    def mount_disk(self) -> None:
        subprocess.run(["mount", "-o", "loop", self.image, self.disk], check=True)

    def remount_disk(self) -> None:
        """Clears an error of the file system. That takes a reboot, as for any file system in use."""
        self.switch_off()
        subprocess.run(["umount", self.disk], check=True)
        self.mount_disk()
        self.switch_on()

    @property
    def is_on(self) -> bool:
        return self.init.returncode is None

    def switch_off(self) -> None:
        self.machine.plug("nomaster")
        self.power_off()
        # The network namespace outlives the machine, and the addresses of services must not.
        self.machine.do("ip", "-4", "address", "flush", "dev", "wire", "to", "10.99.1.192/26")

    def switch_on(self) -> None:
        self.machine.plug("master", "bridge")
        self.boot()

    def start(self, unit: str) -> None:
        """Starts a service of runit, now and at each boot."""
        self.do(
            f"rm -f /etc/sv/{unit}/down; ln -sfn /etc/sv/{unit} /etc/service/{unit}; "
            f"if sv status {unit} >/dev/null; then sv up {unit}; fi"
        )

    def kill(self, unit: str) -> None:
        """Kills the first process of a service of runit, which does not start it again."""
        self.do(f"touch /etc/sv/{unit}/down; sv once {unit}; sv kill {unit}")

    def status(self) -> Status:
        """What `quorate status --json` prints, or nothing if the daemon does not answer."""
        if not self.is_on:
            return {}
        try:
            with socket.socket(socket.AF_UNIX) as connection:
                connection.settimeout(ANSWER_WITHIN_S)
                connection.connect(str(self.root / "run/quorate/quorate.sock"))
                send(connection, {"ask": "status"})
                answer: Status = receive(connection)
        except OSError:
            return {}
        return answer if "summary" in answer else {}
