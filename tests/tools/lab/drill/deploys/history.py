"""All that the oracle knows: the program's log, the addresses, the contact's messages, and what the operator did.

Nothing here comes from a daemon's status or log. The times are those of `time.monotonic`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from ...holders import Change
from ...random_faults.history import Fault
from ...ticks import Worker

# The kinds of `Fault`. A node is ABSENT while its daemon does not run, or runs without its state.
ABSENT, KILLED, EMPTY_ARGUMENT, BROKEN_RELEASE = "absent", "killed", "empty argument", "broken release"
MAIN_YAML = "main.yaml beside the command line"


@dataclass(frozen=True)
class Message:
    at: float
    # These are the webhook's fields `check`, `state`, `services` and `reason`.
    subject: str
    state: str = "down"
    services: str = ""
    reason: str = ""
    incident: str = ""

    def __str__(self) -> str:
        return f"{self.subject} is {self.state}: {self.services}; {self.reason}"


@dataclass(frozen=True)
class Demand:
    """From `at` on, clients are served at any of these addresses. None stands for a program that needs no address."""

    at: float
    addresses: frozenset[str | None]


@dataclass(frozen=True)
class History:
    now: float
    # The history begins with the first of these.
    demands: Sequence[Demand]
    # Each process of the program for as long as it ran, for as long as it served, and when it crashed. The identity
    # of a process is RELEASE/PID.
    running: Sequence[Worker]
    serving: Sequence[Worker]
    crashes: Sequence[Worker] = ()
    addresses: Mapping[str, Sequence[Change]] = field(default_factory=dict)
    messages: Sequence[Message] = ()
    faults: Sequence[Fault] = ()
