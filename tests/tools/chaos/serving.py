"""A service on every node, from a file or from the daemon's command line, and what is done to its processes.

The program writes into the file of children.py. The addresses are judged by the kernel's events.
"""

import contextlib
import json
import os
import signal
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import holding
from children import signal_quietly
from lab.holders import Holders
from lab.process import whole_lines

# Besides the faults of plan.py, in the same weights.
RUNNER_KINDS = {
    "kill-runner": 4,  # kill -9 of the service runner
    "kill-supervisor": 2,  # kill -9 of the supervisor of the program
    "freeze-runner": 3,  # SIGSTOP, SIGCONT
    "freeze-supervisor": 2,
}
KINDS = RUNNER_KINDS | {
    "remove-address": 2,  # by another program
    "restart-service": 2,  # an operator's command
    "edit-service": 2,  # one address leaves the file or returns, and the daemon is reloaded
    # These three last until the next heal.
    "fail-start": 3,  # on that node
    "fail-check": 3,
    "fail-health": 2,  # on whichever node has the address
    "job": 5,  # `run --once` on every node, as by cron
}
# The orphan of `holder` ignores SIGTERM, so every planned stop takes this long.
STOP_S = 1
# How long a planned end waits for a job.
JOB_GRACE_S = 3
# The record of the cluster has room for 50.
JOB_NAMES = 40
ADDRESSES = ["10.99.1.100", "2001:db8::100"]
# The timings whose lease has room for the lifetime of an address.
TIMINGS = ["default", "wan"]


def children_with(word: str, parents: list[int]) -> list[int]:
    found = []
    for parent in parents:
        with contextlib.suppress(OSError):
            for task in Path(f"/proc/{parent}/task").iterdir():
                pids = (task / "children").read_text().split()
                found += [int(it) for it in pids if word in Path(f"/proc/{it}/cmdline").read_text().split("\0")]
    return found


class Runners:
    """The service runners of all nodes with `holder` as a program, and the signals that they get."""

    def __init__(self, world: Any, place: Path, pause_ms: float) -> None:
        self.world, self.place, self.pause_ms = world, place, pause_ms
        self.file = place / "shared"
        self.file.touch()
        self.frozen: set[int] = set()

    def command(self, node: Any) -> list[str]:
        return [str(word) for word in (self.place / "holder", node.name, self.file, self.pause_ms)]

    def find(self, node: Any, who: str) -> list[int]:
        runners = children_with("service-runner", [node.daemon.pid])
        return runners if who == "runner" else children_with("run-keeper", runners)

    def thaw(self, pids: set[int]) -> None:
        for pid in pids & self.frozen:
            signal_quietly(pid, signal.SIGCONT)
        self.frozen = self.frozen - pids

    def heal(self) -> None:
        self.thaw(self.frozen)

    def faults(self) -> dict[str, Callable[..., None]]:
        def kill(who: str, node: Any, _seconds: float) -> None:
            for pid in self.find(node, who):
                signal_quietly(pid, signal.SIGKILL)

        def freeze(who: str, node: Any, seconds: float) -> None:
            pids = set(self.find(node, who))
            for pid in pids:
                signal_quietly(pid, signal.SIGSTOP)
            self.frozen |= pids
            self.world.later(seconds, lambda: self.thaw(pids))

        def of(act: Callable[[str, Any, float], None], who: str) -> Callable[..., None]:
            return lambda _world, _step, _index, node, _peer, seconds: act(who, node, seconds)

        return {f"{act.__name__}-{who}": of(act, who) for act in (kill, freeze) for who in ("runner", "supervisor")}


class Command(Runners):
    """The program on the command line of every daemon: `quorate serve … -- holder`."""

    def __init__(self, world: Any, place: Path, pause_ms: float) -> None:
        super().__init__(world, place, pause_ms)
        for node in world.nodes:
            node.service = [f"stop={STOP_S}s", "--", *self.command(node)]

    def is_running_on(self, name: str) -> bool:
        """Whether the program of that node is writing now. Its orphan does not count."""
        with open(self.file, "rb") as file:
            file.seek(0, os.SEEK_END)
            time.sleep(0.02 + 2 * self.pause_ms / 1000)
            return f" {name} first@".encode() in file.read()

    def judge(self) -> tuple[dict[str, int], list[str]]:
        """No program may write after a later one has written, even on the same node and in the same term."""
        nodes: dict[int, str] = {}
        overlaps: dict[tuple[int, int], str] = {}
        latest = 0
        with open(self.file, encoding="ascii") as file:
            # `children.judge` reports malformed lines.
            for _, node, who, stamp in (words for words in map(str.split, file) if len(words) == 4):
                started = int(who.partition("@")[2])
                nodes[started] = node
                if started < latest:
                    overlaps.setdefault((started, latest), stamp)
                latest = max(latest, started)

        wrong = [
            f"TWO PROGRAMS: {old} on {nodes[old]} wrote at {stamp} ns, after {new} on {nodes[new]}"
            for (old, new), stamp in overlaps.items()
        ]
        if not nodes:
            wrong.append("no program ever ran: nothing was proved")
        return {"started": len(nodes), "doubled": len(overlaps)}, wrong


class Services(Runners):
    """A service file on every node, with the addresses, the program, further steps and probes."""

    def __init__(self, world: Any, place: Path, pause_ms: float) -> None:
        super().__init__(world, place, pause_ms)
        self.holders = Holders(world.machines, ADDRESSES)
        self.shortened: set[str] = set()
        self.jobs = place / "jobs"
        self.jobs.touch()
        for node in world.nodes:
            self.define(node, ADDRESSES)

    def define(self, node: Any, addresses: list[str]) -> None:
        """Writes the service file of that node."""
        steps, stop_s = [{"command": self.command(node)}], STOP_S
        steps.append({"start": self.fails_with("start-$QUORATE_NODE"), "stop": ["/bin/true"]})
        if self.world.resource:
            steps.insert(0, holding.step(node.name, self.place, self.world.dead_after))
            # A slow stop fits into a planned end, but not into a lost lease.
            stop_s = round(3 * self.world.dead_after)
        service: dict[str, Any] = {"address": [f"{it} dev wire" for it in addresses], "run": steps, "stop": f"{stop_s}s"}
        probe = {"every": "1s", "fails": 1}
        is_follower = f"! ip -o address show to {ADDRESSES[1]} | grep -q ."
        service["check"] = {"command": self.fails_with("check-$QUORATE_NODE"), **probe}
        service["health"] = {"command": self.fails_with("health", unless=is_follower), **probe}
        service["grace"] = "2s"
        folder = node.home / "services"
        folder.mkdir(exist_ok=True)
        (folder / ".new").write_text(json.dumps(service))
        (folder / ".new").rename(folder / "shop.yaml")

    def fails_with(self, defect: str, unless: str = "false") -> list[str]:
        """A command that fails while the file of that defect exists."""
        return ["/bin/sh", "-c", f'test ! -e "{self.place}/fails-{defect}" || {unless}']

    def start_job(self, seconds: float) -> None:
        name = f"job-{self.world.done['job'] % JOB_NAMES}"
        flags = ["--once", name, "--grace", f"{JOB_GRACE_S}s", "--wait", "10s"]
        script = f'echo "$QUORATE_JOB $QUORATE_SLOT" >>{self.jobs}; exec sleep {2 * seconds:.3f}'
        for node in self.world.nodes:
            self.world.command(node, "run", *flags, *node.places, "--", "/bin/sh", "-c", script)

    def edit(self, node: Any) -> None:
        self.shortened ^= {node.name}
        self.define(node, ADDRESSES[1:] if node.name in self.shortened else ADDRESSES)
        self.world.reload(node)

    def heal(self) -> None:
        super().heal()
        for defect in self.place.glob("fails-*"):
            defect.unlink()

    def is_running_on(self, name: str) -> bool:
        """Whether that node alone has the address that never leaves the file, and runs the program."""
        index = [node.name for node in self.world.nodes].index(name)
        has_program = bool(self.find(self.world.nodes[index], "supervisor"))
        return has_program and self.holders.of(ADDRESSES[1]) == {index}

    def faults(self) -> dict[str, Callable[..., None]]:
        def remove(world: Any, step: Any, index: int, *_: Any) -> None:
            # ip(8) repeats a flush until it finds no address, and by default fails after ten rounds.
            # The runner may add the address again faster than that.
            world.machines[index].do("ip", "-loops", "0", "address", "flush", "to", ADDRESSES[step.group % 2])

        def break_service(defect: str) -> Callable[..., None]:
            return lambda _world, _step, _index, node, *_: (self.place / f"fails-{defect.format(node.name)}").touch()

        return super().faults() | {
            "remove-address": remove,
            "fail-start": break_service("start-{}"),
            "fail-check": break_service("check-{}"),
            "fail-health": break_service("health"),
            "restart-service": lambda world, _step, _index, node, *_: world.command(node, "service", "restart", "shop"),
            "edit-service": lambda _world, _step, _index, node, *_: self.edit(node),
            "job": lambda _world, _step, _index, _node, _peer, seconds: self.start_job(seconds),
        }

    def judge(self) -> tuple[dict[str, int], list[str]]:
        """How often each thing happened, and everything that is wrong."""
        wrong = [
            f"ADDRESS ON TWO MACHINES: {address} on {sorted(change.holders)} at {change.at:.6f} s"
            for address, changes in self.holders.changes.items()
            for change in changes
            if len(change.holders) > 1
        ]
        doubled = len(wrong)
        added = sum(count == 1 for address in ADDRESSES for count, _ in self.holders.periods(address))
        if not added:
            wrong.append("no machine ever had an address: nothing was proved")
        starts = Counter(whole_lines(self.jobs).splitlines())
        wrong += [f"JOB STARTED {count} TIMES: {slot}" for slot, count in starts.items() if count > 1]
        return {"added": added, "doubled": doubled, "jobs": starts.total()}, wrong
