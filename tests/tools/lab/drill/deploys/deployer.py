"""The operator, who deploys in one of the two ways of leader-election.md, waits, and repairs."""

import math
import signal
import time
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from ...hosts import NAMES
from ...process import PATIENCE, fail
from ..cases import START_WITHIN_S
from ..rules import Violation
from . import oracle
from .history import KILLED
from .member import Member
from .plans import Death, Plan, Version, draw
from .site import Site

STATUS_EVERY_S = 1.0
# The time that a command on another machine takes.
SSH_S = 0.3
# service-reference.md: a failure that the nodes shared is cleared when the service has worked for a minute.
CLEARED_WITHIN_S = 75
WELL_WITHIN_S = 120
# These need no action, and can outlast a repair.
HARMLESS_NOTICES = ("failback-pending", "start-failed")


@dataclass(frozen=True)
class Deploy:
    """A case of the drill."""

    seed: int

    @property
    def name(self) -> str:
        plan = draw(self.seed)
        return f"{plan.way}/{plan.kind.name}/{self.seed}"

    @property
    def arguments(self) -> list[str]:
        return ["--deploys", f"{self.seed}..{self.seed + 1}"]

    def play(self, program: Path, place: Path) -> int:
        """Needs namespaces of its own. Prints what happens, and returns the exit code."""
        plan = draw(self.seed)
        print(f"{plan.old}\n{plan.new}\n{plan.death}", flush=True)
        try:
            Deployer(Site(program, place, plan.old), plan).play()
        except Violation as violation:
            print(violation)
            return 1
        return 0


class Deployer:
    def __init__(self, site: Site, plan: Plan) -> None:
        self.site, self.plan = site, plan
        # The death that is still to be scheduled.
        self.death = plan.death
        self.has_died = plan.death is None

    def play(self) -> None:
        site, plan = self.site, self.plan
        self.found_cluster()

        # Clients move to a new address, but not to one that is a mistake.
        wanted = plan.old if plan.kind.is_mistake else plan.new
        site.demand(plan.old.address, wanted.address)
        has_succeeded = self.deploy()
        if has_succeeded:
            site.demand(wanted.address)
        self.reach_step(len(NAMES))
        site.wait(lambda: self.has_died, math.inf)

        # After a mistake that no command has shown, the operator has no reason to act before an alert.
        is_unaware = has_succeeded and plan.kind.is_mistake
        if plan.absence_s is not None or is_unaware:
            self.stay_away(plan.absence_s or 0)

        # A failed loop is resumed if only a dead node has halted it.
        is_rolled_back = plan.is_rolled_back or (plan.way == "link" and not has_succeeded)
        final = plan.old if is_rolled_back else plan.new
        site.demand(final.address, *site.demands[-1].addresses)
        self.repair(final)
        site.demand(final.address)
        self.await_health(final)

    def found_cluster(self) -> None:
        site, master = self.site, self.site.member(self.plan.first_master)
        for member in site.members:
            member.start()
        commands = ["wait --for failover --timeout 60s", f"contact add ops webhook={site.outside.url}/hook --default"]
        if not all(site.run(master, it) for it in commands):
            fail("cannot found the cluster")

        def is_ready() -> bool:
            if self.complaint(self.plan.old):
                return False
            if site.master() != master.name:
                site.run(master, f"transfer {master.name}")
                return False
            return True

        if not site.wait(is_ready, START_WITHIN_S, STATUS_EVERY_S):
            fail(f"a cluster without a deploy is not well: {self.complaint(self.plan.old)}")

    # The two ways

    def deploy(self) -> bool:
        """Returns whether all commands have succeeded."""
        plan = self.plan
        self.site.note(f"deploying by the {plan.way}")
        if plan.way == "link":
            return self.switch_links(plan.new)
        if plan.is_staged:
            for member in self.site.members:
                member.install(plan.new)
        return self.loop(self.site.members, plan.new, plan.pauses_s)

    def switch_links(self, version: Version) -> bool:
        site = self.site
        for step, member in enumerate(site.members, 1):
            self.reach_step(step)
            site.pause(SSH_S)
            if member.has_power:
                member.install(version)
        return site.run(next(it for it in site.members if it.is_running), "service restart main")

    def loop(self, members: list[Member], version: Version, pauses_s: tuple[float, float] = (0, 0)) -> bool:
        site, master = self.site, self.site.master()
        master_last = sorted(members, key=lambda it: it.name != master)[::-1]
        for step, (member, pause_s) in enumerate(zip(master_last, (0, *pauses_s)), 1):
            site.pause(pause_s)
            self.reach_step(step)
            if not self.restart(member, version) or not site.run(member, "wait --for quorum"):
                site.note(f"the loop halts at {member.name}")
                return False
            site.run(member, "wait --for failover --timeout 10s")
        return True

    def restart(self, member: Member, version: Version) -> bool:
        if not member.has_power:
            return False
        self.site.note(f"restarting {member.name}")
        member.install(version)
        daemon = member.daemon
        daemon.send(signal.SIGTERM)
        if not self.site.wait(lambda: daemon.poll() is not None, 2 * PATIENCE):
            fail(f"the daemon of {member.name} does not exit")
        if member.has_power and not member.is_running:
            member.start()
        return member.has_power

    # A node that dies

    def reach_step(self, step: int) -> None:
        if (death := self.death) and step >= death.step:
            self.death = None
            self.site.after(death.delay_s, lambda: self.kill(death))

    def kill(self, death: Death) -> None:
        site, member = self.site, self.site.member(death.node)
        site.note(f"{member.name} loses its {'power' if death.is_power_cut else 'daemon'}")
        if death.is_power_cut:
            member.switch_off()
        else:
            member.kill_daemon()
        member.daemon.wait()
        site.record(KILLED, member.name, True)
        site.after(death.down_s, lambda: self.revive(member))
        self.has_died = True

    def revive(self, member: Member) -> None:
        if not member.is_running:
            self.site.note(f"starting {member.name}")
            member.switch_on()
            member.start()

    # Afterwards

    def stay_away(self, absence_s: float) -> None:
        """Waits until clients are served steadily, or the contact knows that they are not. Rule 2 limits the wait."""
        site, since = self.site, time.monotonic()

        def is_decided() -> bool:
            history = site.history()
            return oracle.is_outage_told(history) or oracle.is_served_steadily(history, since)

        site.wait(is_decided, math.inf, STATUS_EVERY_S)
        site.pause(absence_s)

    def repair(self, version: Version) -> None:
        """Brings every node back, and gives it this version in the way of the deploy."""
        site = self.site
        site.note(f"repairing, with the release {version.release.name}")
        site.timers.clear()
        needs_deploy = any(it.version != version for it in site.members)
        if self.plan.way == "loop":
            needs_deploy |= any(it.started_with != version for it in site.members)
        for member in site.members:
            member.install(version)

        # These come first, because they have no vote that a restart could take away.
        absent = [it for it in site.members if not it.is_running or it.started_with.folder != version.folder]
        for member in absent:
            if member.is_running:
                self.restart(member, version)
            self.revive(member)
        for member in absent:
            site.run(member, "wait --for quorum")
            site.run(member, "wait --for failover --timeout 10s")

        if needs_deploy and self.plan.way == "link":
            self.switch_links(version)
        elif needs_deploy:
            self.loop([it for it in site.members if it not in absent], version)

    def await_health(self, version: Version) -> None:
        """Rule 4. The wait also lasts until the nodes have no findings, because those could still be alerted."""
        site = self.site

        def is_well() -> bool:
            return not self.complaint(version)

        if not site.wait(is_well, CLEARED_WITHIN_S, STATUS_EVERY_S):
            site.note(f"not well yet: {self.complaint(version)}")
            self.clear_failures()
            if not site.wait(is_well, WELL_WITHIN_S, STATUS_EVERY_S):
                raise Violation(4, f"after the repair, {self.complaint(version)}")

        # A cluster that was founded again has no contact, and so no open alert either.
        site.run(site.members[0], "contact test ops")
        if not site.wait(site.has_test_message, PATIENCE):
            raise Violation(4, "after the repair, the contact gets no test message")
        site.judge()

    def clear_failures(self) -> None:
        """service-reference.md: after a repair, `transfer` clears the failure of a node."""
        findings = [it for status in self.site.statuses().values() for it in status["findings"]]
        for name in sorted({it["node"] for it in findings if it["code"] == "start-failed"}):
            self.site.run(self.site.member(name), f"transfer {name}")
            self.site.wait(partial(self.is_cleared, name), CLEARED_WITHIN_S, STATUS_EVERY_S)

    def is_cleared(self, name: str) -> bool:
        findings = self.site.statuses().get(name, {}).get("findings", [])
        return not any(it["code"] == "start-failed" and it["node"] == name for it in findings)

    def complaint(self, version: Version) -> str | None:
        if flaw := oracle.flaw(self.site.history(), version.release.name, version.address):
            return flaw
        statuses = self.site.statuses()
        for name in NAMES:
            if name not in statuses:
                return f"{name} does not answer"
            for it in statuses[name]["findings"]:
                if it["weight"] != "notice" or it["code"] not in HARMLESS_NOTICES:
                    return f"{name} reports {it['id']}: {it['message']}"
        return None
