"""Three machines and their contact. Every wait records their history, and lets the oracle judge it."""

import math
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from ...holders import Holders
from ...hosts import NAMES
from ...machines import Machine
from ...monitored import Outside
from ...process import Process
from ...random_faults.history import Fault
from ...ticks import Ticks
from ..server import Status
from . import oracle
from .history import (
    ABSENT,
    BROKEN_RELEASE,
    EMPTY_ARGUMENT,
    KILLED,
    MAIN_YAML,
    Demand,
    History,
    Message,
)
from .member import PROGRAM_LOGS, SRV, Member
from .plans import ADDRESS, OTHER_ADDRESS, Version

LOOK_EVERY_S, JUDGE_EVERY_S = 0.1, 1.0
TEST_MARK = "[test]"


class Site:
    def __init__(self, program: Path, place: Path, version: Version) -> None:
        """Needs mounts of its own. The files of all machines stay in `place`."""
        subprocess.run(["mount", "--bind", place, SRV], check=True)
        PROGRAM_LOGS.mkdir()
        self.logs = [Ticks(PROGRAM_LOGS / it) for it in ("running", "serving", "crashes")]
        self.began, self.first_folder = time.monotonic(), version.folder

        self.outside = Outside()
        machines = [Machine(index, self.outside) for index in range(len(NAMES))]
        for machine in machines:
            machine.join(self.outside)
        self.holders = Holders(machines, [ADDRESS, OTHER_ADDRESS])
        peers = ",".join(f"{name}={it.address}" for name, it in zip(NAMES, machines))
        self.members = [Member(program, name, it, peers, version) for name, it in zip(NAMES, machines)]

        self.demands: list[Demand] = []
        self.faults: list[Fault] = []
        # What is to happen during a wait, by its time.
        self.timers: list[tuple[float, Callable[[], None]]] = []
        self.judged_at = self.began
        self.noted: set[tuple[float, str]] = set()

    def member(self, name: str) -> Member:
        return self.members[NAMES.index(name)]

    def note(self, text: str, at: float | None = None) -> None:
        print(f"{time.strftime('%T')} {(at or time.monotonic()) - self.began:5.1f} s  {text}", flush=True)

    def demand(self, *addresses: str | None) -> None:
        """Clients use any of these addresses from now on. The oracle judges from the first call on."""
        self.demands.append(Demand(time.monotonic(), frozenset(addresses)))

    def after(self, delay_s: float, action: Callable[[], None]) -> None:
        self.timers.append((time.monotonic() + delay_s, action))

    def wait(self, condition: Callable[[], object], limit_s: float, pause_s: float = LOOK_EVERY_S) -> bool:
        """Returns whether the condition held within the limit. Raises a `Violation` as soon as there is one."""
        deadline, asked_at = time.monotonic() + limit_s, -math.inf
        while True:
            for timer in [it for it in self.timers if it[0] <= time.monotonic()]:
                self.timers.remove(timer)
                timer[1]()
            self.record_faults()
            if time.monotonic() > self.judged_at + JUDGE_EVERY_S:
                self.judge()

            if time.monotonic() >= asked_at + pause_s:
                asked_at = time.monotonic()
                if condition():
                    return True
            if time.monotonic() > deadline:
                return False
            time.sleep(LOOK_EVERY_S)

    def pause(self, seconds: float) -> None:
        self.wait(lambda: False, seconds)

    def run(self, member: Member, command: str) -> bool:
        """Types a command of quorate on that machine, and returns whether it has succeeded."""
        if not member.has_power:
            self.note(f"{member.name} is off, and cannot run {command}")
            return False
        self.note(f"{member.name}# quorate {command}")
        process = Process(member.line(*command.split()), None)
        self.wait(lambda: process.poll() is not None or not member.has_power, math.inf)
        process.kill()
        if process.poll():
            self.note(f"exit code {process.poll()}")
        return process.poll() == 0

    def statuses(self) -> dict[str, Status]:
        """For the operator, not for the oracle."""
        return {it.name: status for it in self.members if (status := it.status()) and "summary" in status}

    def master(self) -> str | None:
        return next((name for name, it in self.statuses().items() if it["role"] == "master"), None)

    def record_faults(self) -> None:
        for it in self.members:
            self.record(ABSENT, it.name, not it.has_started() or it.started_with.folder != self.first_folder)
            self.record(EMPTY_ARGUMENT, it.name, it.started_with.has_empty_argument and it.has_started())
            self.record(BROKEN_RELEASE, it.name, it.version.release.is_broken)
            self.record(MAIN_YAML, it.name, it.version.has_main_yaml)
            if it.is_running:
                self.record(KILLED, it.name, False)

    def record(self, kind: str, node: str, is_present: bool) -> None:
        lasting = next((it for it in self.faults if (it.kind, it.host, it.ended) == (kind, node, math.inf)), None)
        if is_present and not lasting:
            self.faults.append(Fault(kind, node, time.monotonic()))
        if lasting and not is_present:
            lasting.ended = time.monotonic()

    def judge(self) -> None:
        history, self.judged_at = self.history(), time.monotonic()
        self.note_news(history)
        if self.demands and (violation := oracle.violation(history)):
            raise violation

    def history(self) -> History:
        # In this order, so that the logs cover the time up to `now` and up to each message.
        now, notices = time.monotonic(), list(self.outside.messages)
        running, serving, crashes = (it.workers() for it in self.logs)
        addresses = {it: list(changes) for it, changes in self.holders.changes.items()}
        self.holders.require_all_events()
        messages = [
            Message(it["arrival"], it["check"], it["state"], it.get("services", ""), it["reason"], it["incident"])
            for it in notices
            if TEST_MARK not in it["reason"]
        ]
        return History(now, self.demands, running, serving, crashes, addresses, messages, self.faults)

    def has_test_message(self) -> bool:
        return any(TEST_MARK in it["reason"] for it in list(self.outside.messages))

    def note_news(self, history: History) -> None:
        news = [(it.first_tick, f"{it.identity} starts on {it.node}") for it in history.running]
        news += [(it.last_tick, f"{it.identity} crashes") for it in history.crashes]
        news += [(it.at, f"the contact reads: {it}") for it in history.messages]
        for address, changes in history.addresses.items():
            news += [(it.at, f"{address} is on {[NAMES[index] for index in it.holders]}") for it in changes[1:]]
        for at, text in sorted(set(news) - self.noted):
            self.noted.add((at, text))
            self.note(f"    {text}", at)
