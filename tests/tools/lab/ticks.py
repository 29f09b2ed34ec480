"""A log that the workers of one cluster share, which shows when no worker ran, or several did.

A worker appends lines of `NODE IDENTITY TIME`, with the seconds of `clock`. It runs from its first tick to its last.
"""

import itertools
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from .process import until

# A worker whose last tick is older than this has ended.
SILENCE_S = 0.5


@dataclass
class Worker:
    node: str
    identity: str
    first_tick: float
    last_tick: float


class Ticks:
    def __init__(self, path: Path, clock: Callable[[], float] = time.monotonic) -> None:
        self.path = path
        self.clock = clock
        self.path.touch()
        self.offset = 0
        self.by_identity: dict[str, Worker] = {}

    def workers(self) -> list[Worker]:
        with open(self.path, "rb") as file:
            file.seek(self.offset)
            text = file.read()
        text = text[: text.rfind(b"\n") + 1]
        self.offset += len(text)

        for node, identity, at in map(str.split, text.decode().splitlines()):
            worker = self.by_identity.setdefault(identity, Worker(node, identity, float(at), float(at)))
            worker.last_tick = float(at)
        return list(self.by_identity.values())

    def running(self) -> list[Worker]:
        since = self.clock() - SILENCE_S
        return [it for it in self.workers() if it.last_tick > since]

    def await_start(self, since: float) -> float:
        """Returns the first tick of the first worker that starts after `since`."""

        def found() -> float | None:
            return min((it.first_tick for it in self.workers() if it.first_tick > since), default=None)

        return until("another worker starts", found, pause=0.1)

    def without(self, start: float, end: float) -> float:
        return sum(seconds for count, seconds in self.periods(start, end) if count == 0)

    def doubled(self, start: float, end: float) -> float:
        return sum(seconds for count, seconds in self.periods(start, end) if count > 1)

    def periods(self, start: float, end: float) -> list[tuple[int, float]]:
        """The number of workers and the seconds of each period between `start` and `end`."""
        until("a worker ticks", lambda: any(it.last_tick > end for it in self.workers()), pause=0.1)
        workers = self.workers()
        edges = {start, end} | {at for it in workers for at in (it.first_tick, it.last_tick) if start < at < end}
        return [
            (sum(it.first_tick <= begin and finish <= it.last_tick for it in workers), finish - begin)
            for begin, finish in itertools.pairwise(sorted(edges))
        ]
