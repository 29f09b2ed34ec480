"""All that an oracle knows: which faults were played, and what the clients were told."""

import math
import time
from collections.abc import Collection
from dataclasses import dataclass, field

# The floor of both recipes is at most so far below their position.
LAG_LIMIT = 1 << 20
# No successor may lack a write that was confirmed so long before the last one.
AGE_LIMIT_S = 60
START = time.monotonic()


def now() -> float:
    return time.monotonic() - START


def tell(text: str) -> None:
    print(f"{now():7.1f} {text}", flush=True)


@dataclass
class Fault:
    kind: str
    host: str
    began: float = field(default_factory=now)
    ended: float = math.inf


@dataclass(frozen=True)
class Write:
    """A write that the server of `host` has confirmed."""

    number: int
    # The bytes that the server replicates for it, or a few less.
    size: int
    host: str
    at: float = field(default_factory=now)


@dataclass(frozen=True)
class Loss:
    """A primary lacks `writes`, which its predecessor had."""

    writes: list[Write]
    # The last write that the predecessor has confirmed, and the first of the new primary.
    before: Write
    after: Write

    def exceeds_limits(self, writes: Collection[Write], unreported_s: float) -> bool:
        """Whether `writes` are too many or too old to be lost. Those of the last `unreported_s` do not count."""
        reported = [it for it in writes if it.at < self.before.at - unreported_s]
        is_old = any(it.at < self.before.at - AGE_LIMIT_S for it in writes)
        return is_old or sum(it.size for it in reported) > LAG_LIMIT

    def __str__(self) -> str:
        first, last, size = self.writes[0], self.writes[-1], sum(it.size for it in self.writes)
        return (
            f"{self.after.host}, after {self.before.host}, lacks {len(self.writes)} writes of {size} bytes, "
            f"which were confirmed from {first.at:.1f} to {last.at:.1f}"
        )


@dataclass
class History:
    faults: list[Fault] = field(default_factory=list)
    writes: list[Write] = field(default_factory=list)
    losses: list[Loss] = field(default_factory=list)

    def between(self, first: float, last: float, kinds: Collection[str], host: str | None = None) -> list[Fault]:
        """The faults of those kinds that were in effect at some time from `first` to `last`."""
        overlapping = (it for it in self.faults if it.began <= last and first <= it.ended)
        return [it for it in overlapping if it.kind in kinds and host in (None, it.host)]
