"""A case is one fault, of the machine in one role, in one set-up."""

import signal
import sys
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from ..hosts import NAMES
from ..process import fail
from .cluster import Cluster
from .faults import FAULTS, Fault
from .rules import Judge, Violation
from .setups import SETUPS, Setup

MACHINES = dict(zip(("master", "follower", "witness"), NAMES))
START_WITHIN_S = 120


@dataclass(frozen=True)
class Case:
    setup: Setup
    fault: Fault
    role: str

    @property
    def name(self) -> str:
        return f"{self.setup.name}/{self.fault.name}/{self.role}"

    @property
    def arguments(self) -> list[str]:
        return [self.name]

    def has_meaning(self) -> bool:
        has_role = self.role != "witness" or self.setup.has_witness
        is_general = self.fault.needs is None and not self.setup.is_variant
        return has_role and (is_general or self.fault.needs in self.setup.parts)

    def play(self, program: Path, place: Path) -> int:
        """Needs namespaces of its own. Prints what happens, and returns the exit code."""
        # The machines have control groups, which only switching them off removes.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
        with ExitStack() as stack:
            cluster = Cluster(self.setup, program, place, stack)
            stack.callback(cluster.save, "end")
            server = cluster.server(MACHINES[self.role])
            self.fault.prepare(cluster, server)
            cluster.start()
            await_health(cluster)
            cluster.note(f"{self.fault.name} of {server.name}")
            self.fault.strike(cluster, server)
            self.fault.exercise(cluster, server)
            try:
                Judge(cluster, self.fault.excuses_alerts, self.fault.grace_s).judge()
            except Violation as violation:
                print(violation)
                return 1
        return 0


def all_cases() -> list[Case]:
    cases = (Case(setup, fault, role) for fault in FAULTS for setup in SETUPS for role in fault.roles)
    return [case for case in cases if case.has_meaning()]


def await_health(cluster: Cluster) -> None:
    """Waits until each machine has its role, all is well, the service answers, and no incident is open."""
    master = cluster.server(MACHINES["master"])

    def is_healthy() -> bool:
        if not cluster.is_all_well():
            return False
        if cluster.master() is not master:
            # Another node was up first. A transfer that is refused is repeated at the next look.
            master.try_asking(f"transfer {master.name}")
            return False
        return cluster.serving(time.monotonic() - 1) == master.name and not cluster.open_incidents()

    if not cluster.wait(is_healthy, START_WITHIN_S):
        fail(f"a cluster without a fault is not well after {START_WITHIN_S} s")
