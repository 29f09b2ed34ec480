"""What the driver needs of a recipe, and the client that writes throughout."""

import contextlib
import itertools
import threading
from collections.abc import Callable, Mapping
from typing import NamedTuple, Protocol

from ..hosts import Host
from .history import LAG_LIMIT, History, Loss, Write, now, tell

WRITE_EVERY_S = 0.2
QUIET_WRITE_EVERY_S = 10
WRITE_BYTES = 100
# One such write makes a replica outdated that does not get it.
BURST_BYTES = LAG_LIMIT * 3 // 2

# A fault that lasts returns its repair.
Injection = Callable[[Host], Callable[[], object] | None]


class Condition(NamedTuple):
    """A setup that lasts for a whole round, including its recovery. It takes no random numbers from the round."""

    name: str
    # It applies to the seeds that leave this remainder when they are divided by `every`.
    every: int
    remainder: int
    apply: Callable[[], contextlib.AbstractContextManager[None]]


class Session(Protocol):
    """A connection to the address of the service. Every failure, and every refusal, is an OSError."""

    def write(self, number: int, size: int) -> Write:
        """Stores the number with that many bytes, and publishes a message if the server permits that."""

    def numbers(self) -> set[int]:
        """All stored numbers."""

    def close(self) -> None: ...


class Database(Protocol):
    hosts: list[Host]
    servers: list[Host]
    port: int

    def conditions(self) -> list[Condition]:
        """Those that only this recipe has. They begin and end while all servers run."""

    def server_faults(self) -> Mapping[str, Injection]:
        """The faults of one server, by their kinds. They, and their repairs, are played only on a host with power."""

    def connect(self) -> Session: ...

    def has(self, host: Host, number: int) -> bool:
        """Whether a client can read that number from the server of `host`."""

    def allowance(self, loss: Loss, history: History) -> str | None:
        """The oracle: why the page allows that loss, if it does."""

    def remedy(self, advice: str, history: History) -> bool:
        """Types a remedy that `advice` names. Returns whether there is one."""


class Writer(threading.Thread):
    """After the first write of each connection, it looks which of its confirmed writes are missing."""

    def __init__(self, database: Database, history: History) -> None:
        super().__init__(daemon=True)
        self.database, self.history, self.numbers = database, history, itertools.count()
        self.is_over, self.wants_burst, self.wants_comparison = (threading.Event() for _ in range(3))
        # Until this time the client writes rarely.
        self.quiet_until = 0.0
        # The confirmed writes that are not known to be lost.
        self.kept: list[Write] = []
        self.start()

    def run(self) -> None:
        while not self.is_over.wait(WRITE_EVERY_S):
            with contextlib.suppress(OSError), contextlib.closing(self.database.connect()) as session:
                self.write(session)
                self.compare(session)
                while not self.is_over.wait(WRITE_EVERY_S):
                    if now() < min(self.quiet_until, self.kept[-1].at + QUIET_WRITE_EVERY_S):
                        continue
                    self.write(session)
                    if self.wants_comparison.is_set():
                        self.compare(session)
                        self.wants_comparison.clear()

    def write(self, session: Session) -> None:
        number, size = next(self.numbers), BURST_BYTES if self.wants_burst.is_set() else WRITE_BYTES
        self.wants_burst.clear()
        write = session.write(number, size)
        has_paused = self.kept and write.at > max(self.kept[-1].at, self.quiet_until) + 2
        if not self.kept or write.host != self.kept[-1].host or has_paused:
            tell(f"{write.host} confirms writes")
        self.history.writes.append(write)
        self.kept.append(write)

    def compare(self, session: Session) -> None:
        present = session.numbers()
        if missing := [it for it in self.kept if it.number not in present]:
            successor = next((it for it in self.kept if it.number > missing[-1].number), self.kept[-1])
            self.history.losses.append(Loss(missing, missing[-1], successor))
            self.kept = [it for it in self.kept if it.number in present]
