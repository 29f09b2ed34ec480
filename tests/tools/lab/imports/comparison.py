"""Takes both monitors through all situations, and sorts the entries by whether they agreed."""

import json
import re
import subprocess
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from ..process import fail, until
from ..quorate import TIMINGS, Quorate
from .mocks import GROUP, PORTS, Mocks
from .original import CONTROL, Original
from .situations import DEAD, HEALTHY, OTHERS, Situation

# What differs, by the name of the entry.
Differences = dict[str, str]
# Agreement must last for several probes, so that it is not left from the previous situation.
STEADY_S = 3.5
# A failure can take several timeouts to be confirmed.
OUTAGE_PATIENCE_S, PATIENCE_S = 70, 10


class Comparison:
    def __init__(self, program: str, original: Original, mocks: Mocks, place: Path) -> None:
        self.original, self.mocks, self.place = original, mocks, place
        self.differences: dict[str, list[str]] = {target.name: [] for target in original.targets}
        # The verdicts that the original has given, and how many of its alerts were compared.
        self.seen: set[tuple[str, bool]] = set()
        self.alerts = 0
        imported = subprocess.run([program, "import", *original.files], capture_output=True, text=True, check=False)
        if imported.returncode:
            fail(imported.stderr)
        (place / "imported").write_text(imported.stdout + imported.stderr)
        self.lines, self.notes = imported.stdout, imported.stderr.splitlines()
        prefix = ["setpriv", f"--regid={GROUP}", "--clear-groups"]
        self.cluster = Quorate(program, TIMINGS["wan"][0], 1, [f"{CONTROL}:9901"], [prefix])
        self.node = self.cluster.nodes[0]

    def run(self) -> None:
        self.mocks.add(self.original.targets)
        self.mocks.enter(HEALTHY)
        self.original.start()
        self.cluster.start()
        self.cluster.settle()
        # Without `combine`, each message names its checks.
        lines = re.sub(r"(?m)^contacts:\n(  .*\n)*", lambda it: with_key(it[0], "combine: 0s"), self.lines)
        self.apply(lines)
        until("quorate probes", lambda: set(self.states().values()) != {"unknown"}, pause=0.5)
        self.compare_verdicts(HEALTHY, PATIENCE_S + len(self.differences) / 4)
        # Alerts come first, since quorate holds back those of a check that has failed repeatedly.
        working = {name for name, is_up in self.original.verdicts().items() if is_up}
        for situation, event in [(DEAD, "outage"), (HEALTHY, "recovery")]:
            self.mocks.messages = {side: [] for side in PORTS}
            self.compare_verdicts(situation, OUTAGE_PATIENCE_S if situation.is_dead else 2 * PATIENCE_S)
            self.record(f"{event} alert", lambda: self.differing_alerts(working), 2 * PATIENCE_S)
            self.alerts += sum(len(self.told("original", name)) for name in working)
        self.record("request", self.differing_requests, 0)
        # From here on single probes are compared.
        lines = re.sub(r"(?m)^    (fails|rises|notify):.*\n", "", lines)
        self.apply(re.sub(r"(?m)^    every:.*\n", r"\g<0>    fails: 1\n", lines))
        for situation in OTHERS:
            self.compare_verdicts(situation, PATIENCE_S)

    def apply(self, lines: str) -> None:
        own = re.findall(r"(?m)^(?:cluster|id|revision|timing|election|nodes):.*\n(?: .*\n)*", self.node.ask("show"))
        (self.place / "cluster.yaml").write_text("".join(own) + lines)
        self.node.ask("apply", str(self.place / "cluster.yaml"))

    def states(self) -> dict[str, str]:
        """The state of each entry that quorate probes."""
        checks = json.loads(self.node.ask("checks", "--json"))["checks"]
        return {it["name"]: it["state"] for it in checks if it["name"] in self.differences and it["state"] != "paused"}

    def compare_verdicts(self, situation: Situation, patience_s: float) -> None:
        self.mocks.enter(situation)
        entered = time.time()
        until("the original probes", lambda: self.original.has_probed_since(entered), 300, pause=1)
        # Until a lost ping has timed out, both monitors agree on the previous situation.
        deadline = time.monotonic() + 2 * PATIENCE_S
        while situation.is_dead and any(self.original.verdicts().values()) and time.monotonic() < deadline:
            time.sleep(1)
        self.record(situation.name, self.differing_verdicts, patience_s)
        self.seen |= set(self.original.verdicts().items())

    def record(self, title: str, differing: Callable[[], Differences], patience_s: float) -> None:
        """Waits for steady agreement, and records what still differs when the patience ends."""
        lag_s = 2 * self.mocks.situation.delay_s
        start = last_difference = time.monotonic()
        while True:
            found, now = differing(), time.monotonic()
            last_difference = now if found else last_difference
            if now - lag_s > min(last_difference + STEADY_S, start + patience_s):
                break
            time.sleep(1)
        for name, text in found.items():
            self.differences[name].append(f"{title}: {text}")

    def differing_verdicts(self) -> Differences:
        theirs = {name: "up" if is_up else "down" for name, is_up in self.original.verdicts().items()}
        return contrast({name: (theirs.get(name, "not probed"), state) for name, state in self.states().items()})

    def differing_alerts(self, names: set[str]) -> Differences:
        return contrast({it: (self.told("original", it), self.told("quorate", it)) for it in names & {*self.states()}})

    def differing_requests(self) -> Differences:
        sent = self.mocks.requests.get
        return contrast({it: (sent(("original", it)), sent(("quorate", it))) for it in self.states()})

    def told(self, side: str, name: str) -> list[str]:
        return sorted({receiver for receiver, text in self.mocks.messages[side] if name in text})

    def report(self) -> Counter[str]:
        """Prints each difference, and counts the entries by their outcome."""
        counts, active, probed = Counter[str](), self.states(), self.original.verdicts()
        for name, differences in self.differences.items():
            if name in probed and name not in active:
                differences.append("inactive")
            silent = [it for it in differences if not self.is_announced(name, it)]
            for difference in differences:
                print(f"{'SILENT' if difference in silent else 'noted '} {name} {difference}")
            if differences:
                counts["silent" if silent else "noted" if name in active else "inactive"] += 1
            else:
                counts["same" if {(name, True), (name, False)} <= self.seen else "not exercised"] += 1
        return counts

    def is_announced(self, name: str, difference: str) -> bool:
        """A note that abridges its list of checks, or that is not about checks, may be about any entry."""
        notes = [it for it in self.notes if name in it or re.search(r" and \d+ more: |^(?!checks? )", it)]
        rules = [("^inactive", "left out: |paused, because"), *self.original.explanations]
        return any(re.search(what, difference) and re.search(why, note) for what, why in rules for note in notes)


def with_key(entries: str, line: str) -> str:
    return re.sub(r"(?m)^  - .*\n", rf"\g<0>    {line}\n", entries)


def contrast(pairs: dict[str, tuple[object, object]]) -> Differences:
    return {name: f"original {theirs}, quorate {ours}" for name, (theirs, ours) in pairs.items() if theirs != ours}
