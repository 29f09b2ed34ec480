"""Real etcd members beside the quorate nodes, for comparison."""

import atexit
import http.client
import json
import shutil
import tempfile
from pathlib import Path

from .process import Process, fail, until


class Etcd:
    """Three etcd members at their defaults: heartbeat 100 ms, election time-out 1 s."""

    name = "etcd"

    def __init__(self, count=3):
        if not shutil.which("etcd"):
            fail("--others needs etcd (Debian: apt-get install etcd-server)")
        self.place = Path(tempfile.mkdtemp(prefix="etcd-bench-"))
        atexit.register(shutil.rmtree, self.place, ignore_errors=True)
        self.hosts = [f"127.0.1.{i + 1}" for i in range(count)]
        self.members = [None] * count
        for index in range(count):
            self.start_member(index)

    @staticmethod
    def line(place, addresses, index):
        """The command that starts one member."""
        hosts = [f"m{i}=http://{host}:2380" for i, host in enumerate(addresses)]
        peer, client = f"http://{addresses[index]}:2380", f"http://{addresses[index]}:2379"
        line = ["etcd", "--name", f"m{index}", "--data-dir", place / f"m{index}"]
        line += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
        line += ["--listen-client-urls", client, "--advertise-client-urls", client]
        return [*line, "--initial-cluster", ",".join(hosts), "--initial-cluster-state", "new"]

    def start_member(self, index):
        with open(self.place / f"m{index}.log", "ab") as log:
            self.members[index] = Process(self.line(self.place, self.hosts, index), log)

    def is_leader(self, index):
        """Whether the member says of itself that it leads; None if it does not answer."""
        try:
            door = http.client.HTTPConnection(self.hosts[index], 2379, timeout=0.5)
            door.request("POST", "/v3/maintenance/status", body="{}")
            answer = json.loads(door.getresponse().read())
            door.close()
        except (OSError, ValueError, http.client.HTTPException):
            return None
        return answer.get("leader") == answer.get("header", {}).get("member_id")

    def settled(self):
        says = [self.is_leader(index) for index in range(len(self.members))]
        return says.index(True) + 1 if says.count(True) == 1 and None not in says else None

    def settle(self):
        return until("the etcd cluster settles", self.settled) - 1

    def stop(self):
        for member in self.members:
            member.kill()
