"""The kinds of deploy, and the plan that a seed draws.

The seeds take the kinds in turn, so that any `len(DECK)` consecutive seeds cover all of them. The rest is random.
"""

import math
import random
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from ...hosts import NAMES

ADDRESS, OTHER_ADDRESS = "10.99.1.200", "10.99.1.201"
# In a command line, this stands for the node's link to its release.
CURRENT = "{current}"
APP = f"{CURRENT}/app"
# The ways in which the file of a release cannot be executed.
DEFECTS = ("no-x-bit", "missing-path", "dangling-link", "directory", "crlf", "missing-interpreter")
# Longer than the 30 s after which a problem is alerted.
LONG_S = 45


@dataclass(frozen=True)
class Release:
    name: str
    start_s: float = 0
    stop_s: float = 0
    crash_s: float = math.inf
    defect: str | None = None

    @property
    def is_broken(self) -> bool:
        return self.defect is not None or self.crash_s < math.inf


@dataclass(frozen=True)
class Version:
    """What a deploy puts on a machine. A key that is None is omitted, and an empty one is an unset variable."""

    release: Release
    address: str | None = None
    stop: str | None = None
    more_keys: tuple[str, ...] = ()
    command: tuple[str, ...] = (APP,)
    variables: tuple[str, ...] = ()
    has_main_yaml: bool = False
    # The daemon's directory, which also contains its `--home`.
    folder: str = "first"

    @property
    def keys(self) -> list[str]:
        named = {"address": self.address, "stop": self.stop}
        return [f"{key}={value}" for key, value in named.items() if value is not None] + list(self.more_keys)

    @property
    def has_empty_argument(self) -> bool:
        return not self.command or any(key.endswith("=") for key in self.keys)


@dataclass(frozen=True)
class Kind:
    name: str
    # Makes the new version from one that differs from the old version only in the name of its release.
    change: Callable[[Version, random.Random], Version]
    # Whether the operator has to take the deploy back.
    is_mistake: bool = False
    # Adapts the old version, so that the change is one.
    prepare: Callable[[Version], Version] = lambda old: old


@dataclass(frozen=True)
class Death:
    node: str
    # Either the machine loses its power, or only the daemon gets SIGKILL.
    is_power_cut: bool
    # It comes `delay_s` after the deploy has reached that many nodes, or has halted.
    step: int
    delay_s: float
    # The node returns after this time, or at the repair.
    down_s: float


@dataclass(frozen=True)
class Plan:
    way: str
    kind: Kind
    old: Version
    new: Version
    first_master: str
    # Before the second and the third node of the loop.
    pauses_s: tuple[float, float]
    death: Death | None
    # How long the operator stays away once the service works or its outage is told. None: the repair begins at once.
    absence_s: float | None
    # Whether even a deploy that has succeeded is taken back.
    is_rolled_back: bool
    # Whether the files of all nodes change before the loop, or those of each node just before its restart.
    is_staged: bool


def setting(**fields: Any) -> Callable[[Version, random.Random], Version]:
    return lambda version, _dice: replace(version, **fields)


def release_with(field: str, *choices: Any) -> Callable[[Version, random.Random], Version]:
    return lambda version, dice: replace(version, release=replace(version.release, **{field: dice.choice(choices)}))


def having(**fields: Any) -> Callable[[Version], Version]:
    return lambda old: replace(old, **fields)


def refused(name: str, **fields: Any) -> Kind:
    return Kind(name, setting(**fields), is_mistake=True)


RELEASES = [
    Kind("good", setting()),
    Kind("slow-start", release_with("start_s", 3, 12, 25)),
    Kind("slow-stop", release_with("stop_s", 3, 8, math.inf)),
    Kind("crash", release_with("crash_s", 0), is_mistake=True),
    # `service restart` watches the program for five seconds, so it notices only the first of these.
    Kind("late-crash", release_with("crash_s", 2, 8), is_mistake=True),
]
LINES = [
    Kind("added-address", setting(address=ADDRESS), prepare=having(address=None)),
    Kind("changed-address", setting(address=OTHER_ADDRESS), prepare=having(address=ADDRESS)),
    Kind("removed-address", setting(address=None), prepare=having(address=ADDRESS)),
    Kind("changed-stop", setting(stop="5s")),
    Kind("new-folder", setting(folder="second"), is_mistake=True),
]
DEFECTIVE_RELEASES = [Kind(it, release_with("defect", it), is_mistake=True) for it in DEFECTS]
# A daemon refuses to start with these, and with a defective release.
REFUSED_LINES = [
    refused("not-in-path", command=("app",)),
    refused("quoted-arguments", command=(f"{APP} --port 80",)),
    refused("variable-first", command=("MODE=live", APP)),
    refused("relative-to-dir", more_keys=(f"run.dir={CURRENT}",), command=("./app",)),
    refused("stop-without-unit", stop="30"),
    refused("misspelt-key", more_keys=(f"adress={OTHER_ADDRESS}",)),
    refused("invalid-address", address="10.99.1.300"),
    refused("relative-env-file", more_keys=("run.env_file=app.env",)),
    refused("empty-address", address=""),
    refused("empty-stop", stop=""),
    refused("empty-command", address=None, stop=None, command=()),
    refused("empty-user", more_keys=("run.user=",)),
    refused("bad-log-level", variables=("QUORATE_LOG_LEVEL=loud",)),
    refused("bad-http-hosts", variables=("QUORATE_HTTP_HOSTS=http://shop.example.net/",)),
    refused("runner-of-init", variables=("QUORATE_SERVICE_RUNNER=init",)),
    refused("main-yaml", has_main_yaml=True),
    refused("keys-without-command", stop="5s", command=()),
]
# A link can only change the release. Refusals are much alike, so the other kinds come twice.
DECK = [("link", it) for it in 2 * RELEASES + DEFECTIVE_RELEASES]
DECK += [("loop", it) for it in 2 * (RELEASES + LINES) + DEFECTIVE_RELEASES + REFUSED_LINES]


def draw(seed: int) -> Plan:
    dice = random.Random(seed)
    way, kind = DECK[seed % len(DECK)]

    release = Release("old", stop_s=dice.choice((0, 0, 0, 3)))
    old = kind.prepare(Version(release, dice.choice((ADDRESS, ADDRESS, None)), dice.choice((None, "2s", "20s"))))
    death = Death(
        node=dice.choice(NAMES),
        is_power_cut=dice.random() < 0.6,
        step=dice.randint(1, len(NAMES)),
        delay_s=dice.choice((0, 0.2, 1, 3, 6)),
        down_s=dice.choice((2, LONG_S, math.inf)),
    )
    return Plan(
        way=way,
        kind=kind,
        old=old,
        new=kind.change(replace(old, release=Release("new")), dice),
        first_master=dice.choice((NAMES[0], *NAMES)),
        pauses_s=(dice.choice((0, 0, 10, LONG_S)), dice.choice((0, 0, 10, LONG_S))),
        death=death if dice.random() < 0.35 else None,
        absence_s=dice.choice((None, 0, LONG_S)),
        is_rolled_back=kind.is_mistake or dice.random() < 0.3,
        is_staged=dice.random() < 0.5,
    )
