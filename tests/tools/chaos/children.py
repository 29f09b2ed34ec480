"""What runs under mastership: a `quorate run` on every node, what is done to it, and the checker of
a file that nothing but mastership protects."""

import os
import signal
from collections import namedtuple
from pathlib import Path

import lab

# Besides the faults of plan.py, in the same weights.
KINDS = {
    "kill-front": 2,  # kill -9 of `quorate run`
    "kill-keeper": 2,  # kill -9 of its keeper
    "freeze-front": 2,  # SIGSTOP, SIGCONT
    "freeze-keeper": 2,
    "freeze-run": 2,  # both
}

# What hooks say of themselves in the third word; everything else is something that acts.
BEGINS, UNDOES = "hook-master", "hook-backup"

Found = namedtuple("Found", "lines terms wrong gaps undoings")


class Children:
    """A `quorate run` on every node, started again whenever it ends."""

    def __init__(self, world, place, pause_ms):
        self.world, self.file = world, Path(place) / "shared"
        self.file.touch()
        self.holder, self.pause_ms = Path(place) / "holder", pause_ms
        self.fronts, self.ended = {}, 0
        world.faults = FAULTS
        world.children = self
        for node in world.nodes:
            if not self.start(node):
                lab.fail(f"the daemon of {node.name} did not start: see its log")

    def start(self, node):
        """Returns whether it could be started."""
        program = [self.holder, node.name, self.file, self.pause_ms]
        front = self.world.platform.start_run(node, program)
        if front:
            self.fronts[node.name] = front
        return bool(front)

    def look(self):
        """Starts what ended."""
        for node in self.world.nodes:
            if self.fronts[node.name].poll() is not None and self.start(node):
                self.ended += 1

    def keepers(self, node):
        """The processes that the front started: one keeper, or none."""
        front = self.fronts[node.name].pid
        try:
            found = Path(f"/proc/{front}/task/{front}/children").read_text().split()
        except OSError:
            return []
        return [int(pid) for pid in found]

    def send(self, node, who, number):
        """To the front, the keeper or both; whoever just ended is no mistake."""
        pids = self.keepers(node) if who != "front" else []
        for pid in pids:
            signal_quietly(pid, number)
        if who != "keeper":
            self.fronts[node.name].send(number)

    def heal(self):
        for node in self.world.nodes:
            self.send(node, "both", signal.SIGCONT)

    def stop(self):
        for front in self.fronts.values():
            front.kill()


def signal_quietly(pid, number):
    try:
        os.kill(pid, number)
    except ProcessLookupError:
        return


def kill(who):
    def fault(world, _step, _index, node, _peer, _seconds):
        world.children.send(node, who, signal.SIGKILL)

    return fault


def freeze(who):
    def fault(world, _step, _index, node, _peer, seconds):
        world.children.send(node, who, signal.SIGSTOP)
        world.later(seconds, lambda: world.children.send(node, "both", signal.SIGCONT))

    return fault


FAULTS = {
    "kill-front": kill("front"),
    "kill-keeper": kill("keeper"),
    "freeze-front": freeze("front"),
    "freeze-keeper": freeze("keeper"),
    "freeze-run": freeze("both"),
}


def judge(path, stood=()):
    """Reads a shared file from its beginning: no token may follow a higher one, a token has one
    owner, and what a `master` hook began is undone before another node begins: unless its guard
    `stood` still, (node, from, to), where all that acted is dead by then, and undone later."""
    owners, wrong, gaps, lines, undoings = {}, [], [], 0, 0
    highest, last = 0, None
    # The node, token and beginning of what is not undone yet.
    begun = None
    with open(path, encoding="ascii") as file:
        for raw in file:
            words = raw.split()
            if len(words) != 4:
                wrong.append(f"{path.name}, line {lines + 1}: not a whole line: {raw[:60]!r}")
                continue
            term, node, who, stamp = int(words[0]), words[1], words[2], int(words[3])
            lines += 1
            if who == UNDOES:
                undoings += 1
                if begun and begun[0] == node:
                    begun = None
                continue
            if who == BEGINS:
                if begun and begun[0] != node and not has_stood(begun, stamp, stood):
                    wrong.append(
                        f"NOT UNDONE: {node} began token {term} at {stamp} ns, before {begun[0]} "
                        f"undid token {begun[1]}"
                    )
                begun = node, term, stamp
            if term < highest:
                wrong.append(f"INTERLEAVED: {node} wrote token {term} after {highest}")
            elif term > highest and last is not None:
                gaps.append((stamp - last) / 1e9)
            highest, last = max(term, highest), stamp
            if owners.setdefault(term, node) != node:
                wrong.append(f"TWO OWNERS of token {term}: {owners[term]} and {node}")
    return Found(lines, len(owners), wrong, sorted(gaps), undoings)


def has_stood(begun, end, stood):
    """Whether the guard of that node stood still in between."""
    return any(node == begun[0] and start < end and to > begun[2] for node, start, to in stood)
