"""The table "What a failover can lose" of redis.md, as a function."""

from collections.abc import Mapping
from dataclasses import dataclass

from .driver import NETWORK, POWER
from .history import History, Loss, Write

# The faults after which a server has only what is on its disk.
RESTARTS = (*POWER, "restart", "stop", "crash", "empty_return")
# In an orderly reboot, quorate stops first, and the replicas catch up.
CRASHES = tuple(it for it in RESTARTS if it != "reboot")
UNREACHABLE = (*POWER, *NETWORK, "stop")
# The writes of this time come on top of what the floor allows.
UNREPORTED_S = 5
LATE_START_S = 120


@dataclass(frozen=True)
class Reading:
    """The numbers that a server had when a client asked it."""

    at: float
    bits: bytes

    def has(self, number: int) -> bool:
        return number < 8 * len(self.bits) and bool(self.bits[number // 8] & 0x80 >> number % 8)

    def latest(self) -> int:
        return max(filter(self.has, range(8 * len(self.bits))), default=-1)


def allowance(loss: Loss, history: History, readings: Mapping[str, list[Reading]], persistence: str) -> str | None:
    old, new = loss.before.host, loss.after.host
    # The client notices a fault up to a second late.
    outage = loss.before.at - 1, loss.after.at

    def survivors(host: str) -> set[Write]:
        """The lost writes that this server still had when the new primary began."""
        restarts = history.between(0, loss.after.at, RESTARTS, host)
        since = max((it.ended for it in restarts), default=0)
        seen = {it.bits: it for it in readings[host] if it.at > max(since, loss.writes[0].at)}.values()
        confirmed = {it for it in loss.writes if it.host == host and it.at > since}
        return confirmed | {it for it in loss.writes if any(reading.has(it.number) for reading in seen)}

    def was_seen_without(write: Write) -> bool:
        """Whether the last primary had restarted without that write before it went away."""
        last = [it for it in readings[old] if it.at < loss.after.at][-1]
        has_restarted = any(it.ended < last.at for it in history.between(write.at, last.at, RESTARTS, old))
        return has_restarted and not last.has(write.number)

    erased = {host: writes for host in readings if (writes := survivors(host))}
    # While the last primary is away, its disk is unknown. The voters then rely on the position that it has reported.
    is_away = history.between(loss.after.at, loss.after.at, (*POWER, "stop"), old)
    unknown = {it for it in loss.writes if it.host == old and not was_seen_without(it)}
    if is_away and unknown and len({it.host for it in history.between(*outage, POWER)} - {old}) < 2:
        erased[old] = unknown
    if not erased:
        return "no server had saved them"

    is_alone = all(history.between(*outage, UNREACHABLE, it) or history.between(*outage, NETWORK, new) for it in erased)
    is_late = loss.after.at - loss.before.at > LATE_START_S
    if persistence != "aof" and new == old and history.between(*outage, RESTARTS, new) and is_alone and is_late:
        return "the primary restarted alone, and has waited"

    if loss.exceeds_limits(set().union(*erased.values()), UNREPORTED_S):
        return None

    # The successor has restarted before it could be promoted, so the disk of the last primary counts.
    has_restarted = history.between(loss.before.at + 1, loss.before.at + 3, RESTARTS, new)
    if persistence == "aof" and new != old and old in erased and has_restarted:
        return None

    # A server that was off at the last write cannot have taken over without a restart.
    if history.between(loss.before.at + 1, loss.before.at + 1, ["power_cut"], new):
        return "the last primary came late" if persistence != "aof" and is_late and is_alone else None

    since_first = loss.writes[0].at - 1, loss.after.at
    has_failed = history.between(*since_first, (*CRASHES, *NETWORK), old)
    if has_failed or history.between(*since_first, (*RESTARTS, *NETWORK, "wrong_password"), new):
        return "they had not reached the replica"
    return None
