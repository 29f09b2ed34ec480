"""The five rules of a deploy, as pure functions of its history.

1. The program never runs twice, and no address is ever on two machines.
2. An outage of two minutes has been told.
3. While clients are served, no message says that the service is down, and every other alert has a true cause.
4. After the repair, the intended release serves at the intended address, and the contact has no open alert.
5. No daemon starts with an empty argument. All nodes of the drill can lead, so none is exempt.
"""

import itertools
import math
import re
from collections.abc import Iterable, Sequence

from ...hosts import NAMES
from ...ticks import SILENCE_S, Worker
from ..rules import Violation
from .history import (
    ABSENT,
    BROKEN_RELEASE,
    EMPTY_ARGUMENT,
    KILLED,
    MAIN_YAML,
    History,
    Message,
)

Period = tuple[float, float]

UNTOLD_MAX_S = 120
# alerting.md: an incident about a service ends when the service has been running for this long.
STEADY_S = 15
# A message may describe a state that ended this long before its arrival.
OUTDATED_MAX_S = STEADY_S + 5
# A shorter pause is a handover, and justifies no alert.
HANDOVER_S = 2
# alerting.md: a voter is reported after 30 s, which count from its last heartbeat.
ABSENT_MIN_S = 29
# The findings that say that a release has failed on a node, or would fail there.
FAILED_EARLIER, WOULD_FAIL = "finding start-failed", ("finding start-would-fail", "finding service-not-ready")


def violation(history: History) -> Violation | None:
    """Applies the rules that hold at all times."""
    for rule, search in (1, second_copy), (2, untold_outage), (3, false_message), (5, accepted_empty_argument):
        if seen := search(history):
            return Violation(rule, seen)
    return None


# Rule 1


def second_copy(history: History) -> str | None:
    for earlier, later in itertools.pairwise(sorted(history.running, key=lambda it: it.first_tick)):
        if later.first_tick < earlier.last_tick:
            return f"{later.identity} started on {later.node} while {earlier.identity} ran on {earlier.node}"
    for address, changes in history.addresses.items():
        for change in changes:
            if len(change.holders) > 1:
                return f"{address} was on {[NAMES[index] for index in sorted(change.holders)]}"
    return None


# Rule 2


def untold_outage(history: History) -> str | None:
    for begin, end in gaps(steadily_served(history) + told(history), history.demands[0].at, history.now):
        if end - begin >= UNTOLD_MAX_S:
            return f"clients were not served for {end - begin:.0f} s, and no alert said so"
    return None


def is_outage_told(history: History) -> bool:
    return any(end == math.inf for _, end in told(history))


def is_served_steadily(history: History, since: float) -> bool:
    """Whether one process has served for the last `STEADY_S`, all of which lie after `since`."""
    first, last = history.now - SILENCE_S - STEADY_S, history.now - SILENCE_S
    return first >= since and any(not gaps(served(history, [it]), first, last) for it in history.serving)


def told(history: History) -> list[Period]:
    """The periods in which an open alert said that the service is down."""
    periods = []
    for alert in history.messages:
        if alert.state != "up" and says_down(alert):
            recoveries = (it.at for it in history.messages if it.state == "up" and it.incident == alert.incident)
            periods.append((alert.at, min((at for at in recoveries if at >= alert.at), default=math.inf)))
    return periods


def steadily_served(history: History) -> list[Period]:
    """A process that crashes soon after its start does not end an outage."""
    crashed = {it.identity for it in history.crashes}
    steady = [it for it in history.serving if it.identity not in crashed or it.last_tick - it.first_tick >= STEADY_S]
    return served(history, steady)


# Rule 3


def false_message(history: History) -> str | None:
    for message in history.messages:
        if says_down(message) and not was_down(history, message.at):
            return f"clients were served, and the contact read: {message}"
        if message.state != "up" and not has_cause(history, message):
            return f"an alert has no cause: {message}"
    return None


def says_down(message: Message) -> bool:
    is_about_service = message.subject.startswith("service ") and message.state != "up"
    return is_about_service or bool(re.search(r"\b(is|may be) down\b", message.services, re.IGNORECASE))


def was_down(history: History, at: float) -> bool:
    since = max(at - OUTDATED_MAX_S, history.demands[0].at)
    if any(since <= it.last_tick <= at for it in history.crashes):
        return True
    return any(end - begin >= HANDOVER_S for begin, end in gaps(served(history, history.serving), since, at))


def has_cause(history: History, alert: Message) -> bool:
    earlier = [it for it in history.faults if it.began <= alert.at]
    recent = [it for it in earlier if it.ended >= alert.at - OUTDATED_MAX_S]
    absences = [it for it in recent if it.kind == ABSENT and min(it.ended, alert.at) - it.began >= ABSENT_MIN_S]
    lost = {it.host for it in absences} | {it.host for it in recent if it.kind == KILLED}

    if alert.subject.startswith("node "):
        return alert.subject.removeprefix("node ") in lost
    if alert.subject.startswith(("service ", "quorum")):
        return was_down(history, alert.at)
    if alert.subject.startswith("finding not-reloaded/services/main"):
        return any(it.kind == MAIN_YAML for it in recent)
    if alert.subject.startswith(WOULD_FAIL):
        return any(it.kind == BROKEN_RELEASE for it in recent)
    # service-reference.md: this finding outlasts the rollback, until the service has worked on that node.
    if alert.subject.startswith(FAILED_EARLIER):
        return any(it.kind == BROKEN_RELEASE for it in earlier)
    return False


# Rule 4


def flaw(history: History, release: str, address: str | None) -> str | None:
    """What keeps the present state from being the one that the operator wants."""
    workers = [it for it in history.serving if it.last_tick > history.now - SILENCE_S]
    if [it.identity.partition("/")[0] for it in workers] != [release]:
        return f"the release {release} should serve, and these do: {[it.identity for it in workers]}"

    for name, changes in history.addresses.items():
        holders = [NAMES[index] for index in changes[-1].holders]
        if holders != ([workers[0].node] if name == address else []):
            return f"the program runs on {workers[0].node}, and {name} is on {holders}"

    latest = {it.incident: it for it in history.messages}
    return next((f"this alert has no recovery: {it}" for it in latest.values() if it.state != "up"), None)


# Rule 5


def accepted_empty_argument(history: History) -> str | None:
    for fault in history.faults:
        if fault.kind == EMPTY_ARGUMENT:
            return f"the daemon of {fault.host} started with an empty argument"
    return None


# Periods


def served(history: History, workers: Sequence[Worker]) -> list[Period]:
    """The periods in which one of `workers` served on a machine that had an address of the clients."""
    periods = []
    ends = [it.at for it in history.demands[1:]] + [math.inf]
    for worker, (demand, end) in itertools.product(workers, zip(history.demands, ends)):
        for address in demand.addresses:
            for first, last in held(history, address, worker.node):
                periods.append((max(worker.first_tick, demand.at, first), min(worker.last_tick, end, last)))
    return [(begin, end) for begin, end in periods if begin < end]


def held(history: History, address: str | None, node: str) -> list[Period]:
    if address is None:
        return [(-math.inf, math.inf)]
    changes = history.addresses[address]
    ends = [it.at for it in changes[1:]] + [math.inf]
    return [(it.at, end) for it, end in zip(changes, ends) if NAMES.index(node) in it.holders]


def gaps(periods: Iterable[Period], first: float, last: float) -> list[Period]:
    """The parts of the time from `first` to `last` that none of `periods` covers."""
    found, covered = [], first
    for begin, end in sorted([*periods, (last, last)]):
        if covered < begin <= last:
            found.append((covered, begin))
        covered = max(covered, end)
    return found
