"""keepalived on a machine of the lab, for comparison."""

import shutil
import tempfile
from pathlib import Path

from .process import fail


def line(place: Path, address: str, *settings: str, before: str = "") -> list[str]:
    """The command that starts a backup for `address`, with these further lines in its VRRP instance, and
    the text `before` that."""
    lines = ["state BACKUP", "nopreempt", "interface wire", "virtual_router_id 7", *settings]
    instance = ["vrrp_instance bench {", *lines, "virtual_ipaddress {", address, "}", "}", ""]
    return line_for(place, "\n".join([before, *instance]))


def line_for(place: Path, configuration: str) -> list[str]:
    """The command that runs the VRRP instances of a configuration.

    Each start has its own files below `place`, so that it never meets the pid file of a killed daemon.
    """
    if not shutil.which("keepalived"):
        fail("keepalived is not installed")
    file = Path(tempfile.mkdtemp(dir=place), "keepalived")
    file.write_text(configuration)
    files = [f"--use-file={file}", f"--pid={file}.pid", f"--vrrp_pid={file}.vrrp"]
    return ["keepalived", "--dont-fork", "--vrrp", "--no-syslog", "--log-console", *files]


def advertising_every(seconds: float) -> list[str]:
    """Only version 3 of VRRP has fractions of a second. The default is one second."""
    return [] if seconds == 1 else ["version 3", f"advert_int {seconds}"]
