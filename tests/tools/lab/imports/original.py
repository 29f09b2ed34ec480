"""What the comparison needs from the module of a monitor."""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

# The only address that the mocks do not answer for. The programs listen on it.
CONTROL = "127.99.0.1"


@dataclass(frozen=True)
class Answer:
    """What a target answers. `body` is also the greeting of a TCP server, and the record of a name server."""

    status: int = 200
    body: str = "ok"
    headers: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Target:
    """One entry of the file, with the answer that should satisfy it."""

    # The name of its check. Messages are searched for it, so it comes from `name_of`.
    name: str
    # http, https, tcp, tls, starttls or icmp; or dns://NAME for the name that is queried.
    url: str
    healthy: Answer = Answer()


def name_of(index: int) -> str:
    return f"entry{index:04}"


class Original(ABC):
    """A monitor with one configuration. The constructor copies the sample to `place`, with names from `name_of`
    and a short interval, and fills `files` and `targets`."""

    # Two regular expressions each: for a difference as it is printed, and for the note that announces it.
    explanations: Sequence[tuple[str, str]] = ()

    def __init__(self, program: Path, sample: Path, place: Path) -> None:
        self.program, self.sample, self.place = program, sample, place
        # The operands of `quorate import`.
        self.files: list[Path] = []
        self.targets: list[Target] = []

    @abstractmethod
    def start(self) -> None:
        """Starts the monitor. SSL_CERT_FILE and NODE_EXTRA_CA_CERTS name the authority of the mocks."""

    @abstractmethod
    def verdicts(self) -> dict[str, bool]:
        """Whether the latest probe of each target succeeded. A target without a probe is missing."""

    def has_probed_since(self, unix_s: float) -> bool:
        """Whether all verdicts are from probes that began after that time. For a monitor that can fall behind."""
        return True
