"""QUptime 0.3, as a cluster of one node. The sample is its cluster.yaml."""

import re
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

import yaml  # type: ignore[import-untyped]

from ..process import Process, until
from .original import CONTROL, Answer, Original, Target, name_of


class Quptime(Original):
    explanations = (("original down, quorate warning", "is now a warning"),)

    def __init__(self, program: Path, sample: Path, place: Path) -> None:
        super().__init__(program, sample, place)
        self.line = ["env", f"QUPTIME_DIR={place}/qu", f"QUPTIME_SOCKET={place}/qu.sock", str(program)]
        subprocess.run([*self.line, "init", "--advertise", f"{CONTROL}:9911", "--port", "9911"], check=True, stdout=subprocess.DEVNULL)
        self.files = [place / "qu/cluster.yaml"]
        config = yaml.safe_load(sample.read_text()) | {"peers": yaml.safe_load(self.files[0].read_text())["peers"]}
        for index, check in enumerate(config["checks"]):
            check |= {"name": name_of(index), "interval": "1s", "timeout": "3s"}
            url = check["target"] if check["type"] == "http" else f"{check['type']}://{check['target'].split('://')[-1]}"
            if check["type"] == "tls" and not urlsplit(url).port:
                url = f"tls://{urlsplit(url).hostname}:443"
            body = check.get("body_match") or check.get("dns_expect", "").strip() or "ok"
            self.targets.append(Target(check["name"], url, Answer(check.get("expect_status") or 200, body)))
        self.files[0].write_text(yaml.safe_dump(config))

    def start(self) -> None:
        # It pings without a raw socket. The setting belongs to this network namespace.
        Path("/proc/sys/net/ipv4/ping_group_range").write_text("0 0")
        with open(self.place / "quptime.log", "wb") as log:
            Process([*self.line, "serve"], log)
        until("QUptime probes", self.verdicts, pause=1)

    def verdicts(self) -> dict[str, bool]:
        table = subprocess.run([*self.line, "status"], capture_output=True, text=True, check=False).stdout
        return {name: state == "up" for name, state in re.findall(r"(entry\d+) +(up|down) ", table)}
