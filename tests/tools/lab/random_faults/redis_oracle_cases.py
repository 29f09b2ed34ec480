"""Made-up histories that the oracle of Redis must reject or allow. Each run judges them before it plays a fault."""

from typing import NamedTuple

from ..process import fail
from .history import Fault, History, Loss, Write
from .redis_oracle import Reading, allowance

# alpha confirms its last write at this time, and bravo its first one ten seconds later.
END = 1000.0


class Case(NamedTuple):
    story: str
    is_allowed: bool
    faults: list[Fault]
    persistence: str = "snapshots"
    # The first lost write was confirmed so long before the last one, and has so many bytes.
    age: float = 1
    size: int = 1200
    # The servers that have the lost writes after the last fault.
    holders: tuple[str, ...] = ("alpha",)


def at_end(kind: str, host: str, lasts: float = 0) -> Fault:
    return Fault(kind, host, END + 0.1, END + 0.1 + lasts)


def earlier(kind: str, host: str) -> Fault:
    """A fault that began long before, and still lasts."""
    return Fault(kind, host, END - 400)


NO_LINK = earlier("wrong_password", "bravo")
AWAY = Fault("power_cut", "alpha", END + 9)
TRANSFER = at_end("transfer", "bravo")
BOTH_STOPPED = [at_end("stop", "alpha", 5), at_end("stop", "bravo", 4)]

CASES = [
    Case("a transfer", False, [TRANSFER]),
    Case("a transfer to a replica without a link", True, [NO_LINK, TRANSFER]),
    Case("a transfer while another node is cut off", False, [earlier("cut_cable", "charlie"), TRANSFER]),
    Case("a transfer while another replica has no link", False, [earlier("wrong_password", "charlie"), TRANSFER]),
    Case("a crash", True, [at_end("crash", "alpha")]),
    Case("an orderly reboot", False, [at_end("reboot", "alpha", 5)]),
    Case("an orderly reboot beside a replica without a link", True, [NO_LINK, at_end("reboot", "alpha", 5)]),
    Case("both servers stop and start with an AOF", False, BOTH_STOPPED, "aof"),
    Case("both servers stop and start, and neither has saved", True, BOTH_STOPPED, holders=()),
    Case("the new primary had 2 MB", False, [at_end("crash", "alpha")], age=10, size=2 << 20, holders=("bravo",)),
    Case("2 MB were not reported yet", True, [NO_LINK, at_end("crash", "alpha")], age=3, size=2 << 20),
    Case("2 MB were reported", False, [NO_LINK, at_end("crash", "alpha")], age=10, size=2 << 20),
    Case("a small write of 50 s before", True, [NO_LINK, at_end("restart", "alpha")], age=50),
    Case("a small write of 61 s before", False, [NO_LINK, at_end("restart", "alpha")], age=61),
    Case("the same after a power cut", False, [NO_LINK, at_end("power_cut", "alpha", 500)], age=61),
    Case("the primary is away, and its disk is unknown", False, [NO_LINK, AWAY], age=61, holders=()),
    Case("it had restarted empty before", True, [NO_LINK, at_end("crash", "alpha"), AWAY], age=61, holders=()),
    Case("it had restarted with the writes before", False, [NO_LINK, at_end("crash", "alpha"), AWAY], age=61),
    Case("an old write that no server had saved", True, [NO_LINK, at_end("crash", "alpha")], age=300, holders=()),
]


def is_allowed(case: Case) -> bool:
    writes = [Write(0, case.size, "alpha", END - case.age), Write(1, 1200, "alpha", END)]
    loss = Loss(writes, writes[-1], Write(2, 1200, "bravo", END + 10))
    readings = {it: [Reading(END + 8, b"\xc0" if it in case.holders else b"")] for it in ("alpha", "bravo", "charlie")}
    return allowance(loss, History(case.faults), readings, case.persistence) is not None


def judge_cases() -> None:
    if wrong := [it.story for it in CASES if is_allowed(it) != it.is_allowed]:
        fail(f"the oracle misjudges these histories: {'; '.join(wrong)}")
