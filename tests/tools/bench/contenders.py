"""Three nodes of quorate, etcd, keepalived or the floor in network namespaces, for `run`.

All are judged alike: by when the log line arrives in which a node says that it is master, or no longer.
"""

import os
import shutil
import subprocess
import tempfile
import threading
import time
from pathlib import Path

import lab
from lab import keepalived

# systemd's default RestartSec.
RESTART_S = 0.1
# Handovers take milliseconds, so they must not share the disk with one another.
ONE_AT_A_TIME = threading.Lock()


class Cluster:
    """`line(index)` starts a node; `begins` and `ends` are parts of its log lines."""

    # Seconds until a cluster that has a master is in its steady state.
    rest = 2.0
    # A fault comes at a random moment within so many seconds, which cover the time between two heartbeats.
    period = 0.5

    def __init__(self):
        self.machines, self.daemons = lab.network(3), [None] * 3
        self.folder = tempfile.TemporaryDirectory(prefix="quorate-bench-")
        self.place = Path(self.folder.name)
        # When each node last began and ceased to be master.
        self.began, self.ended = [0.0] * 3, [0.0] * 3

    def start(self, index):
        line = self.line(index)
        if not shutil.which(line[0]):
            lab.fail(f"{line[0]} is not installed")
        log, sink = os.pipe()
        self.ended[index] = time.monotonic()
        self.daemons[index] = lab.Process([*self.machines[index].prefix, *line], sink)
        os.close(sink)
        threading.Thread(target=self.read, args=[index, log], daemon=True).start()

    def read(self, index, log):
        with open(log, errors="replace") as lines:
            for line in lines:
                if self.begins in line:
                    self.began[index] = time.monotonic()
                elif self.ends in line and index in self.masters():
                    self.ended[index] = time.monotonic()

    def masters(self):
        return [index for index in range(3) if self.began[index] > self.ended[index]]

    def settle(self):
        time.sleep(self.rest)
        return lab.until("there is one master", lambda: len(found := self.masters()) == 1 and found)[0]

    def pids(self, index):
        """The daemon and its children."""
        pid = self.daemons[index].pid
        return [pid, *map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())]

    def kill(self, index):
        lab.kill_together(self.pids(index))
        self.daemons[index].wait()
        self.ended[index] = time.monotonic()

    def plug(self, index, is_in):
        """Connects a machine to the bridge or takes it off; it keeps its carrier."""
        self.machines[index].plug(*(["master", "bridge"] if is_in else ["nomaster"]))


class Quorate(Cluster):
    begins, ends = "this node is master (term", "no longer master (term"

    def __init__(self, program, timing):
        super().__init__()
        self.cluster = lab.Quorate.on(self.machines, program, timing)

    def line(self, index):
        node = self.cluster.nodes[index]
        return [node.program, "serve", *node.places, *node.service]

    def settle(self):
        def is_calm():
            status = self.cluster.node(self.cluster.settle()).status()
            is_longer_running = (status["lease_left_ms"] or 0) > status.get("promise_ms", status["dead_after_ms"])
            return status.get("promise_reason") in (None, "no recent delays") and not is_longer_running

        lab.until("promises are short", is_calm, patience=600, pause=0.2)
        return lab.NAMES.index(self.cluster.settle())


class Etcd(Cluster):
    """Heartbeat 100 ms, election timeout 1 s."""

    begins, ends = "became leader at term", "became follower at term"
    # A member that was cut off takes a while to connect again.
    rest = 7.0

    def __init__(self, *flags):
        super().__init__()
        self.flags = flags

    def line(self, index):
        members = [f"m{i}=http://{machine.address}:2380" for i, machine in enumerate(self.machines)]
        peer = f"http://{self.machines[index].address}:2380"
        client = f"http://{self.machines[index].address}:2379"
        line = ["etcd", "--name", f"m{index}", "--data-dir", self.place / f"m{index}"]
        line += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
        line += ["--listen-client-urls", client, "--advertise-client-urls", client]
        return [*line, "--initial-cluster", ",".join(members), "--initial-cluster-state", "new", *self.flags]


class Keepalived(Cluster):
    begins, ends = "Entering MASTER STATE", "Entering BACKUP STATE"

    def line(self, index):
        settings = [f"priority {100 - index * 5}", *keepalived.advertising_every(0.25)]
        return keepalived.line(self.place, "10.99.1.100", *settings)


class Floor(Cluster):
    """Only exchanges heartbeats, and has no failover. The first machine is the master."""

    begins, ends = "leading", "the peer is gone"

    def __init__(self) -> None:
        super().__init__()
        self.program = compile_program("heartbeats", self.place)

    def line(self, index: int) -> list[str]:
        followers = [machine.address for machine in self.machines[1:]]
        return [self.program, *(followers if index == 0 else [])]


def compile_program(name: str, place: Path) -> str:
    """Builds the C file `name` of this folder in `place`. The program is static, so that it starts quickly."""
    if not shutil.which("cc"):
        lab.fail("cc is not installed")
    source, program = Path(__file__).with_name(f"{name}.c"), place / name
    subprocess.run(["cc", "-O2", "-Wall", "-Wextra", "-static", "-pthread", "-o", program, source], check=True)
    return str(program)


def busy_loops():
    """Two for each core."""
    return [lab.Process(["sh", "-c", "while :; do :; done"], subprocess.DEVNULL) for _ in range(os.cpu_count() * 2)]
