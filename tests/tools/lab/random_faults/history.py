"""All that an oracle knows: which faults were played, and what the clients were told."""

import math
import time
from collections.abc import Collection
from dataclasses import dataclass, field

# The limit that the pages set with `max_lag_on_failover`.
LAG_LIMIT = 1 << 20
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
