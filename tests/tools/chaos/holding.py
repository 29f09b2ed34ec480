"""Hooks that hold a resource which outlives their processes, and whose `backup` is slow or fails.

With a service, one of its steps holds the resource instead. Every node has a `fence` hook, so
the resource must never be on two nodes, whatever else happens.
"""

from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab.process import whole_lines

# Besides the faults of plan.py, in the same weights. Both last until the next heal.
KINDS = {
    "slow-backup": 8,  # it takes two `dead_after`
    "fail-backup": 6,  # it ends with 1, and leaves the resource
}
RETRIES = 1
# How much later a master may act after a heal: the pause before a retry, and the fence hook.
EXTRA_S = 2.0


def command(name: str, place: Path, dead_after: float) -> list[str]:
    """The hook of that node, without the event."""
    return [str(word) for word in (place / "resource-hook", name, place, round(dead_after * 20))]


def settings(name: str, place: Path, dead_after: float, events: list[str]) -> str:
    """What goes into the node.yaml of that node."""
    roles = "".join(f"  {event}: {command(name, place, dead_after)}\n" for event in events)
    return f"hooks:\n{roles}  timeout: 30s\n  retries: {RETRIES}\n"


def step(name: str, place: Path, dead_after: float) -> dict[str, list[str]]:
    """The step of a service that does what the hooks `master` and `backup` would."""
    words = command(name, place, dead_after)
    return {"start": [*words, "master"], "stop": [*words, "backup"]}


class Resource:
    """The files of the hooks, which every user may write."""

    def __init__(self, place: Path) -> None:
        self.modes, self.log = place / "mode", place / "resource"
        self.log.touch()
        self.log.chmod(0o666)
        for folder in (self.modes, place / "held"):
            folder.mkdir()
            folder.chmod(0o777)

    def faults(self) -> dict[str, Callable[..., None]]:
        def setting(mode: str) -> Callable[..., None]:
            def fault(_world: Any, _step: Any, _index: int, node: Any, *_: Any) -> None:
                (self.modes / node.name).write_text(mode)

            return fault

        return {"slow-backup": setting("slow"), "fail-backup": setting("fail")}

    def heal(self) -> None:
        for mode in self.modes.iterdir():
            mode.unlink()

    def judge(self) -> tuple[dict[str, int], list[str]]:
        """How often each thing happened, and everything that is wrong."""
        lines = [line.split() for line in whole_lines(self.log).splitlines()]
        seen = Counter(what for what, *_ in lines)
        wrong = [
            f"RESOURCE ON TWO NODES: {node} took it in term {term} while {other} held it"
            for what, other, node, term in lines
            if what == "shared"
        ]
        if not seen["taken"]:
            wrong.append("nobody ever took the resource: nothing was proved")
        return {key: seen[key] for key in ("taken", "slow", "failed", "fenced", "shared")}, wrong
