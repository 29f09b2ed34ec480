"""Made-up histories, which show that each rule of the oracle can fail, and what it excuses."""

from dataclasses import replace

from ...holders import Change
from ...process import fail
from ...random_faults.history import Fault
from ...ticks import Worker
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

ADDRESS, NOW = "192.0.2.10", 300


def history(
    *messages: Message,
    runs: tuple[tuple[float, float], ...] = ((0, NOW),),
    holders: tuple[tuple[float, set[int]], ...] = ((0, {0}),),
    fault: tuple[str, float, float] | None = None,
) -> History:
    """By default, the release `new` serves on alpha all the time. A fault is one of bravo."""
    workers = [Worker("alpha", f"new/{index}", *run) for index, run in enumerate(runs)]
    return History(
        now=NOW,
        demands=[Demand(0, frozenset({ADDRESS}))],
        running=workers,
        serving=workers,
        addresses={ADDRESS: [Change(at, frozenset(indexes)) for at, indexes in holders]},
        messages=messages,
        faults=[Fault(fault[0], "bravo", *fault[1:])] if fault else [],
    )


def incident(subject: str, began: float, ended: float, services: str = "main is running on alpha") -> list[Message]:
    return [Message(began, subject, "down", services, incident=subject), Message(ended, subject, "up", incident=subject)]


def crashing(made_up: History) -> History:
    return replace(made_up, crashes=[replace(it, first_tick=it.last_tick) for it in made_up.running[:-1]])


OUTAGE, SHORT_RUNS = ((0, 50), (250, NOW)), tuple((at, at + 8) for at in range(2, NOW, 10))
LOST_ADDRESS: tuple[tuple[float, set[int]], ...] = ((0, {0}), (50, set()), (250, {0}))
DOWN = incident("service main", 62, 265, "main is DOWN on all nodes")
BRAVO = incident("node bravo", 80, 260)
FAILED = incident("finding start-failed of main", 200, 260)
CLASH = incident("finding not-reloaded/services/main on bravo", 80, 260)
DROPPED = [Demand(0, frozenset({ADDRESS})), Demand(40, frozenset({None}))]

# The rule that each history violates, or None.
EXAMPLES: dict[str, tuple[int | None, History]] = {
    "a handover": (None, history(runs=((0, 50), (50.3, NOW)))),
    "two programs": (1, history(runs=((0, 50), (49.9, NOW)))),
    "an address on two machines": (1, history(holders=((0, {0}), (50, {0, 1}), (50, {0})))),
    "a short outage": (None, history(runs=((0, 50), (160, NOW)))),
    "a told outage": (None, history(*DOWN, runs=OUTAGE)),
    "an untold outage": (2, history(runs=OUTAGE)),
    "a late alert": (2, history(*incident("service main", 175, 265), runs=OUTAGE)),
    "an early recovery": (2, history(*incident("service main", 62, 70), runs=OUTAGE)),
    "an alert that hides the outage": (2, history(*BRAVO, runs=OUTAGE, fault=(ABSENT, 40, 250))),
    "untold crashes": (2, crashing(history(runs=SHORT_RUNS))),
    "told crashes": (None, crashing(history(*DOWN, runs=SHORT_RUNS))),
    "a lost address": (2, history(holders=LOST_ADDRESS)),
    "an address on the wrong machine": (2, history(holders=((0, {0}), (50, {1}), (250, {0})))),
    "an address dropped on purpose": (None, replace(history(holders=LOST_ADDRESS), demands=DROPPED)),
    "an invented outage": (3, history(*DOWN)),
    "a handover called an outage": (3, history(*DOWN, runs=((0, 50), (50.3, NOW)))),
    "an outage that is long over": (3, history(*DOWN, runs=((0, 10), (30, NOW)))),
    "a needless doubt": (3, history(*incident("node bravo", 80, 99, "main may be DOWN"), fault=(ABSENT, 40, 90))),
    "a node that is down": (None, history(*BRAVO, fault=(ABSENT, 40, 250))),
    "a node that was killed": (None, history(*BRAVO, fault=(KILLED, 75, 77))),
    "a node that only restarted": (3, history(*BRAVO, fault=(ABSENT, 75, 77))),
    "the wrong node": (3, history(*incident("node charlie", 80, 260), fault=(ABSENT, 40, 250))),
    "a release that has failed": (None, history(*FAILED, fault=(BROKEN_RELEASE, 40, 60))),
    "an invented failure": (3, history(*FAILED)),
    "a main.yaml that awaits a restart": (None, history(*CLASH, fault=(MAIN_YAML, 40, 250))),
    "an invented main.yaml": (3, history(*CLASH)),
    "an unknown alert": (3, history(*incident("finding address-unanswered of main", 80, 260))),
    "no program at the end": (4, history(runs=((0, 290),))),
    "the wrong release at the end": (4, replace(history(), serving=[Worker("alpha", "old/1", 0, NOW)])),
    "no address at the end": (4, history(holders=((0, {0}), (290, set())))),
    "no recovery": (4, history(DOWN[0], runs=OUTAGE)),
    "a start with an empty argument": (5, history(fault=(EMPTY_ARGUMENT, 40, 41))),
}


def check_oracle() -> None:
    for name, (expected, made_up) in EXAMPLES.items():
        violation = oracle.violation(made_up)
        rule = violation.rule if violation else 4 if oracle.flaw(made_up, "new", ADDRESS) else None
        if rule != expected:
            fail(f"in the example of {name}, the oracle finds a violation of rule {rule} instead of {expected}")
