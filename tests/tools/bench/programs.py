"""One worker for three nodes, under `quorate serve -- CMD` or `etcdctl lock NAME CMD`, for `run --program`.

Both are judged by the worker's own log of ticks. Where the setup is a matter of choice, it favours etcd.
The Go files that the comments name are in github.com/etcd-io/etcd at v3.7.1.
"""

import json
import os
import shutil
import signal
import subprocess
import time
from pathlib import Path
from typing import Any

import contenders
import lab
from contenders import ONE_AT_A_TIME, RESTART_S
from lab.ticks import SILENCE_S, Ticks

# `lockTTL` in etcdctl/ctlv3/command/lock_command.go.
DEFAULT_TTL_S = 10
LOCK = "bench"
# The cut outlasts the longest TTL.
CUT_S = 15.0
AFTER_CUT_S = 5.0


class Tickers(Ticks):
    """The workers of one cluster, which name their node by its network namespace."""

    def __init__(self, place: Path, machines: list[lab.Machine]) -> None:
        super().__init__(place / "ticks")
        self.nodes = {str(os.stat(f"/proc/{it.pid}/ns/net").st_ino): it.index for it in machines}
        self.command = [contenders.compile_program("ticker", place), str(self.path)]

    def running_nodes(self) -> list[int]:
        return [self.nodes[it.node] for it in self.running()]

    def others(self, pids: list[int]) -> list[int]:
        """Those processes that are not workers."""
        workers = {it.identity for it in self.workers()}
        return [pid for pid in pids if str(pid) not in workers]


class QuorateServe(contenders.Quorate):
    """The service has no keys. As in the rest of `run`, failback is off, so that a fault causes only one move."""

    def __init__(self, program: str, timing: str) -> None:
        super().__init__(program, timing)
        self.ticks = Tickers(self.place, self.machines)
        for node in self.cluster.nodes:
            node.service = ["--", *self.ticks.command]

    def settle(self) -> int:
        super().settle()
        master = self.cluster.nodes.index(self.cluster.await_services(1))
        lab.until("only the master runs the worker", lambda: self.ticks.running_nodes() == [master], pause=0.1)
        return master

    def pids(self, index: int) -> list[int]:
        return self.ticks.others(lab.family(self.daemons[index].pid))

    def terminate(self, index: int) -> None:
        self.daemons[index].send(signal.SIGTERM)

    def finish_termination(self, index: int) -> None:
        self.daemons[index].wait()

    def crash(self, index: int) -> None:
        self.daemons[index].kill()
        time.sleep(RESTART_S)
        self.start(index)

    def kill(self, index: int) -> None:
        lab.kill_together(lab.family(self.daemons[index].pid))
        self.daemons[index].wait()


class EtcdLock(contenders.Etcd):
    """Each machine has an etcd member, and `etcdctl lock` in a restart loop."""

    def __init__(self, ttl_s: int) -> None:
        super().__init__()
        self.ticks = Tickers(self.place, self.machines)
        self.ttl_s = ttl_s
        self.loops: dict[int, lab.Process] = {}
        # The client renews its lease after a third of the TTL, and checks every 500 ms whether that is due
        # (`recvKeepAlive` and `sendKeepAliveLoop` in client/v3/lease.go).
        self.period = ttl_s / 3 // 0.5 * 0.5 + 0.5

    def etcdctl(self, index: int) -> list[str]:
        """A client uses the member on its own machine, as by default (etcdctl/ctlv3/ctl.go).
        The waiting clients therefore keep their connections when another machine is lost."""
        machine = self.machines[index]
        return [*machine.prefix, "etcdctl", f"--endpoints=http://{machine.address}:2379"]

    def ask(self, index: int, *words: str) -> Any:
        """Returns the parsed answer, or None if the request fails."""
        done = subprocess.run([*self.etcdctl(index), *words, "--write-out=json"], capture_output=True, check=False)
        return None if done.returncode else json.loads(done.stdout)

    def start(self, index: int) -> None:
        super().start(index)
        lock = [*self.etcdctl(index), "lock", f"--ttl={self.ttl_s}", LOCK, "--", *self.ticks.command]
        loop = ["sh", "-c", f'while :; do "$@"; sleep {RESTART_S}; done', "loop", *lock]
        self.loops[index] = lab.Process(loop, subprocess.DEVNULL)

    def settle(self) -> int:
        """Returns the holder of the lock, once both other clients wait for it and another member leads etcd."""

        def found() -> list[int] | None:
            # etcdctl does not watch its session while the command runs (`lockUntilSignal`), so the worker of a cut
            # never stops. Two clients may also start a worker when that one is killed.
            if len(running := self.ticks.running_nodes()) > 1:
                for index in running:
                    self.crash(index)
                return None

            # A read is linearizable by default, so an answer shows that the member follows a leader.
            answers = [self.ask(index, "get", "--prefix", f"{LOCK}/") for index in range(3)]
            if not all(answer and answer.get("count") == 3 for answer in answers):
                return None
            return running if len(running) == 1 and self.is_follower(running[0]) else None

        return lab.until("one client has the lock, and two wait", found, pause=0.5)[0]

    def is_follower(self, index: int) -> bool:
        """If that member is the leader, it is also asked to hand over.

        A new leader renews every lease for its TTL plus an election timeout (`Promote` in server/lease/lessor.go),
        so a failover is slower if the lock's holder runs beside the leader. Only the faster case is measured."""
        own, other = (self.ask(it, "endpoint", "status") for it in (index, (index + 1) % 3))
        if not (own and other):
            return False
        if own[0]["Status"].get("leader") != own[0]["Status"]["header"]["member_id"]:
            return True

        successor = other[0]["Status"]["header"]["member_id"]
        subprocess.run([*self.etcdctl(index), "move-leader", f"{successor:x}"], capture_output=True, check=False)
        # The client's next renewal takes the extension back.
        time.sleep(self.period)
        return False

    def client(self, index: int) -> list[int]:
        """etcdctl and its worker, without the loop, which stands for the init system."""
        return lab.family(self.loops[index].pid)[1:]

    def pids(self, index: int) -> list[int]:
        return [self.daemons[index].pid, *self.ticks.others(self.client(index))]

    def terminate(self, index: int) -> None:
        """etcdctl passes no signal to its command, and unlocks when the command has exited (`lockUntilSignal` in
        lock_command.go). So both get SIGTERM, as from systemd with its default KillMode."""
        pids = self.client(index)
        self.loops[index].kill()
        for pid in pids:
            os.kill(pid, signal.SIGTERM)

    def finish_termination(self, index: int) -> None:
        """The member stops only when the next worker runs, so that its shutdown cannot delay the unlock."""
        self.daemons[index].send(signal.SIGTERM)
        self.daemons[index].wait()

    def crash(self, index: int) -> None:
        """The worker would outlive etcdctl (`lockUntilSignal` sets no death signal), so it is killed too, as by
        systemd. The lock remains until its lease expires ("LOCK" in etcdctl/README.md)."""
        lab.kill_together(self.client(index))

    def kill(self, index: int) -> None:
        lab.kill_together([self.daemons[index].pid, *lab.family(self.loops[index].pid)])
        self.daemons[index].wait()
        self.loops[index].wait()


Contender = QuorateServe | EtcdLock


def versions(program: str) -> str:
    lines = []
    for name, *words in [program, "--version"], ["etcd", "--version"], ["etcdctl", "version"]:
        if not shutil.which(name):
            lab.fail(f"{name} is not installed")
        lines.append(subprocess.check_output([name, *words], text=True).splitlines()[0])
    return "; ".join(lines)


def gap(cluster: Contender, start: float) -> float:
    """Waits for the next worker, and returns the seconds without a worker since `start`."""
    cluster.ticks.await_start(start)
    return cluster.ticks.without(start, time.monotonic())


def terminated(cluster: Contender, old: int) -> dict[str, float]:
    with ONE_AT_A_TIME:
        start = time.monotonic()
        cluster.terminate(old)
        took = gap(cluster, start)
    cluster.finish_termination(old)
    with ONE_AT_A_TIME:
        cluster.start(old)
        time.sleep(0.2)
    return {"SIGTERM": took}


def restarted(cluster: Contender, old: int) -> dict[str, float]:
    start = time.monotonic()
    cluster.crash(old)
    return {"kill -9, restart": gap(cluster, start)}


def lost(cluster: Contender, old: int) -> dict[str, float]:
    cluster.plug(old, False)
    start = time.monotonic()
    cluster.kill(old)
    took = gap(cluster, start)
    cluster.plug(old, True)
    cluster.start(old)
    return {"lost": took}


def isolated(cluster: Contender, old: int) -> dict[str, float]:
    cluster.plug(old, False)
    start = time.monotonic()
    time.sleep(CUT_S)
    cluster.plug(old, True)
    healed = time.monotonic()
    time.sleep(AFTER_CUT_S)
    end = time.monotonic()

    # A worker counts until its last tick, so both workers need the time for one more.
    time.sleep(SILENCE_S)
    return {
        "cut off": cluster.ticks.without(start, end),
        "cut off, next worker": cluster.ticks.await_start(start) - start,
        "two programs in the cut": cluster.ticks.doubled(start, healed),
        "two programs after it": cluster.ticks.doubled(healed, end),
    }


FAULTS = {fault.__name__: fault for fault in (terminated, restarted, lost, isolated)}
