"""Edits of the voters and the timing while the master's `quorate run` or service runner is frozen.

The frozen client passes no new deadline on, so its supervisor keeps one from a longer timing. No
node may start the program before that deadline, although the new voters have never promised so long.
"""

import random
from typing import Any

import lab
from plan import Step

# The `dead_after` from which the supervisor's deadline stems. It outlasts all edits of a round.
LONG_S = 30
# The timings whose lease has room for the change to `LONG_S`.
TIMINGS = ["default", "wan"]
# What happens to the master after the edits. Only a frozen daemon cannot kill the program itself.
LAST_FAULTS = ["freeze", "freeze", "isolate", "kill"]


class VoterEdits:
    """Plays one round on a settled cluster, and leaves the voters and the timing as they were."""

    def __init__(self, world: Any, seed: int, freeze_client: str) -> None:
        self.world, self.freeze_client = world, freeze_client
        self.draw = random.Random(f"{seed} voters")

    def play(self) -> None:
        world = self.world
        names = [node.name for node in world.nodes]
        if world.master() not in names:
            return
        master = names.index(world.master())
        others = [index for index in range(len(names)) if index != master]
        self.draw.shuffle(others)

        # The master gets a long lease as the only voter, while the other daemons are down. Behind a cut, they
        # would get its heartbeats later, and give the long promise.
        for other in others:
            self.edit(master, "node", "demote", names[other], "--force")
        for other in others:
            world.crash(world.nodes[other])
        self.edit(master, "set", f"timing.dead_after={LONG_S}s")
        world.wait(world.dead_after / 4)

        self.strike(self.freeze_client, master, 2 * LONG_S)
        self.edit(master, "set", f"timing.dead_after={round(world.dead_after * 1000)}ms")
        for other in others:
            world.start(world.nodes[other])
        for other in others:
            self.edit(master, "node", "promote", names[other])

        lasts = 3 * world.dead_after
        self.strike(self.draw.choice(LAST_FAULTS), master, lasts)
        world.wait(lasts)

    def edit(self, index: int, *words: str) -> None:
        """Repeats the command on that node until it succeeds."""
        node = self.world.nodes[index]
        self.world.done["edit-voters"] += 1
        self.world.tell(f"{' '.join(words)} on", node.name)
        lab.until(" ".join(words), lambda: self.world.look() or node.attempt(*words).returncode == 0)

    def strike(self, kind: str, index: int, seconds: float) -> None:
        span = seconds / self.world.dead_after
        self.world.do(Step(kind, 0.0, span, "node", index, index, 0, 0.0))
