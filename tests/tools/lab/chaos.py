"""Five daemons under random faults of nodes, routes, checks and providers, and what their contacts
and status pages have to show for it."""

import collections
import dataclasses
import datetime
import http.client
import json
import random
import re
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from .monitored import Monitored, Outside
from .process import until, whole_lines

Message = dict[str, Any]
Span = tuple[float, float]

# An outage of this many seconds has to be reported, whatever the cluster suffers meanwhile.
LONG = 45
# Within this many seconds a contact knows of an outage, a blind check or a lost voter.
REPORTED_WITHIN = 180
# Within this many seconds no page shows a failed target as up: an interval and two probes take
# 10 s, and a failover, a restart or the first verdict of a new master may come on top.
DETECTED_WITHIN = 30
OPTIONS = "every: 5s, timeout: 2s, confirm: 500ms, public: true"
# An outage is dated at most 2 * (timeout + confirm) * (fails + 1) before its verdict (alerting.md),
# and its date is rounded down to a second.
DATED_EARLY_MAX = 2 * (2 + 0.5) * (2 + 1) + 1
BRIEF_FAULTS = ["killed", "partitioned", "stopped", "restarted", "uplink"]
LOG_TIME = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z")
TARGETS = [f"target-{index}" for index in range(50)]


@dataclasses.dataclass
class Incident:
    """What the contacts know of one incident. All times are seconds since 1970."""

    since: float
    told: float
    is_flapping: bool
    ended: float = float("inf")


def first_name(check: str) -> str:
    return re.sub(r"-r\d+$", "", check)


def incidents_of(messages: list[Message], name: str) -> list[Incident]:
    """A `down` has its beginning as `since`, and an `up` its end."""
    found: dict[str, Incident] = {}
    for one in (one for one in messages if first_name(one["check"]) == name):
        since = datetime.datetime.fromisoformat(one["since"]).timestamp()
        if one["state"] == "down":
            is_flapping = one["reason"].startswith("flapping:")
            found.setdefault(one["incident"], Incident(since, one["time"], is_flapping))
        elif one["state"] == "up" and one["incident"] in found:
            # The end of flapping is sent only after the outage that has followed it.
            incident = found[one["incident"]]
            incident.ended = one["time"] if incident.is_flapping else since
    return sorted(found.values(), key=lambda incident: incident.since)


class Chaos:
    def __init__(self, program: str, outside: Outside, seconds: int) -> None:
        self.outside = outside
        self.directory = tempfile.TemporaryDirectory(prefix="quorate-secrets-")
        self.token = Path(self.directory.name) / "token"
        self.token.write_text("a-token-for-the-check")
        self.cluster = Monitored(program, outside, [], count=5, prepare=self.prepare)
        self.edit(lambda text: text + self.monitoring())
        self.end = time.time() + seconds
        self.is_over = False
        self.faults: collections.Counter[str] = collections.Counter()
        self.outages: dict[str, list[Span]] = {name: [] for name in TARGETS}
        # When a check was blind or a voter gone, by the name that its messages have.
        self.absences: dict[str, list[Span]] = collections.defaultdict(list)
        self.down_since: dict[str, float] = {}
        # When each fault began or ended, to explain a late report.
        self.timeline: list[tuple[float, str]] = []
        self.pages = 0
        self.wrong: dict[str, None] = {}

    def prepare(self, node: Any) -> None:
        node.http = node.address.replace(":9901", ":9902")
        node.more = f'secrets: ["{self.token.parent}"]\n'

    def monitoring(self) -> str:
        url, provider = self.outside.url, self.outside.provider_url
        lines = [
            "contacts:",
            f'  - {{name: hook, webhook: "{provider}/hook", otherwise: spare}}',
            f'  - {{name: spare, webhook: "{provider}/spare"}}',
            "notify: [hook]",
            "checks:",
            f'  - {{name: blind, http: "{url}/blind", bearer: {{file: {self.token}}}, {OPTIONS}}}',
            *(
                f'  - {{name: {name}, http: "{url}/{name}", {OPTIONS}}}'
                for name in TARGETS
            ),
        ]
        return "\n".join(lines) + "\n"

    def edit(self, change: Callable[[str], str]) -> None:
        node, file = (
            self.cluster.node(self.cluster.settle()),
            self.cluster.place / "next.yaml",
        )
        file.write_text(change(node.ask("show")))
        node.ask("apply", str(file))

    def run(self) -> list[str]:
        """Returns what went wrong."""
        work: list[Callable[[], None]] = [self.mute, self.break_provider, self.blind]
        threads = [
            threading.Thread(target=self.guarded, args=[one], daemon=True)
            for one in work
        ]
        threads += [
            threading.Thread(target=self.flap, args=[it], daemon=True) for it in TARGETS
        ]
        readers = [
            threading.Thread(
                target=self.guarded, args=[self.read_pages, node], daemon=True
            )
            for node in self.cluster.nodes
        ]
        for thread in threads + readers:
            thread.start()
        self.strike_nodes()
        for thread in threads:
            thread.join()
        # Flapping ends within half an hour, and a notice that has failed waits for a while.
        time.sleep(60)
        calm = time.time() + 1900
        until("the calm is over", lambda: not self.open() or time.time() > calm, 2000, 1)
        self.is_over = True
        return [*self.wrong, *self.judge()]

    def guarded(self, work: Callable[..., None], *arguments: Any) -> None:
        """A source of faults that has died must not pass for a quiet run."""
        try:
            work(*arguments)
        except BaseException as error:
            self.wrong[f"{work.__name__} has failed: {error!r}"] = None
            raise

    def note(self, what: str) -> None:
        self.timeline.append((time.time(), what))

    def pause(self, shortest: float, longest: float) -> bool:
        """Returns whether the run goes on afterwards."""
        time.sleep(
            max(0, min(random.uniform(shortest, longest), self.end - time.time()))
        )
        return time.time() < self.end

    def flap(self, name: str) -> None:
        while self.pause(5, 120):
            kind = random.random()
            spans = (
                [(2, 10)] * 5
                if kind < 0.3
                else [(LONG, 90) if kind < 0.8 else (190, 240)]
            )
            for span in spans:
                self.outside.down.add(name)
                start = self.down_since[name] = time.time()
                self.pause(*span)
                del self.down_since[name]
                self.outside.down.discard(name)
                self.outages[name].append((start, time.time()))
                self.pause(2, 10)

    def strike_nodes(self) -> None:
        cluster = self.cluster
        deck: list[str] = []
        while self.pause(2, 15):
            if not deck:
                deck = [
                    *BRIEF_FAULTS,
                    *BRIEF_FAULTS,
                    "lagging",
                    "renamed",
                    "renamed",
                    "lost",
                ]
                random.shuffle(deck)
            fault, master = deck.pop(), cluster.node(cluster.settle())
            node = random.choice([master, random.choice(cluster.nodes)])
            self.faults[fault] += 1
            victim = "" if fault in ("renamed", "lagging") else f" {node.name}"
            self.note(f"{fault}{victim}; the master is {master.name}")
            if fault == "renamed":
                self.edit(self.renamed)
            elif fault == "lagging":
                follower = random.choice(
                    [one for one in cluster.nodes if one is not master]
                )
                cluster.cut(master, follower, random.uniform(40, 70))
            elif fault == "lost":
                start = time.time()
                cluster.strike(
                    "killed", node, min(REPORTED_WITHIN + 5, self.end - start)
                )
                self.absences[f"node {node.name}"].append((start, time.time()))
            else:
                cluster.strike(fault, node, random.uniform(1, 12))

    def renamed(self, text: str) -> str:
        """Gives new names to ten checks, and to the first contact."""
        suffix = f"-r{self.faults['renamed']}"
        for name in random.sample(TARGETS, 10):
            text = re.sub(rf"name: {name}(-r\d+)?,", f"name: {name}{suffix},", text)
        return re.sub(r"(name: |notify: \[)hook(-r\d+)?", rf"\1hook{suffix}", text)

    def mute(self) -> None:
        """The master and up to two other nodes lose their way to the providers. Of five nodes,
        one other may be struck, so that one is always left."""
        nodes = self.cluster.nodes
        while self.pause(5, 30):
            masters = [
                one for one in nodes if (one.status() or {}).get("role") == "master"
            ]
            mute = {*masters[:1], *random.sample(nodes, random.randrange(3))}
            for node in mute:
                hangs = random.random() < 0.5
                self.cluster.mute(node, hangs)
                self.note(
                    f"{node.name} {'drops packets' if hangs else 'has no route'} to providers"
                )
            self.faults["mute"] += 1
            self.pause(30, 200)
            for node in mute:
                self.cluster.unmute(node)
                self.note(f"{node.name} reaches the providers")

    def break_provider(self) -> None:
        while self.pause(20, 90):
            fault = self.outside.hook_fault = random.choice(
                ["503", "recoveries", "silent"]
            )
            self.faults[f"provider {fault}"] += 1
            self.note(f"provider fault: {fault}")
            self.pause(20, 200)
            self.outside.hook_fault = None
            self.note("the provider works")

    def blind(self) -> None:
        while self.pause(20, 120):
            start, token = time.time(), self.token.read_text()
            self.token.unlink()
            self.faults["blind"] += 1
            self.pause(REPORTED_WITHIN + 5, REPORTED_WITHIN + 30)
            self.token.write_text(token)
            self.absences["monitoring of blind"].append((start, time.time()))

    def read_pages(self, node: Any) -> None:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        while not self.is_over:
            for path in ["checks", "public/status.json"]:
                asked, down = time.time(), dict(self.down_since)
                try:
                    with opener.open(
                        f"http://{node.http}/{path}", timeout=2
                    ) as response:
                        checks = json.load(response)["checks"]
                except (OSError, http.client.HTTPException):
                    # That node is struck, and shows nothing.
                    continue
                self.pages += 1
                for name in (
                    first_name(one["name"]) for one in checks if one["state"] == "up"
                ):
                    since = down.get(name, asked)
                    if (
                        asked - since > DETECTED_WITHIN
                        and self.down_since.get(name) == since
                    ):
                        what = f"{node.name}/{path} shows {name} as up, down since {since:.0f}"
                        self.wrong[what] = None
            time.sleep(2)

    def open(self) -> list[str]:
        """The incidents of whose end a contact has not heard."""
        states = collections.defaultdict(set)
        for one in list(self.outside.messages):
            states[one["contact"], one["incident"]].add(one["state"])
        return [
            f"{key} at {to}" for (to, key), told in states.items() if "up" not in told
        ]

    def explain(self, name: str, span: Span, delay: float) -> str:
        """A late report with the faults, messages and log lines around it, in order."""
        start, stop = span
        entries = [*self.timeline, (start, f"{name} fails"), (stop, f"{name} is back")]
        for one in list(self.outside.messages):
            if first_name(one["check"]) == name or one["check"].startswith("contact "):
                what = f"{one['check']} {one['state']} since {one['since']}"
                entries.append((one["time"], f"{one['contact']} receives: {what}"))
        subject = re.compile(
            rf"\b{re.escape(name)}(-r\d+)?\b(?!-)|did not reach|is reachable again"
        )
        for node in self.cluster.nodes:
            for line in whole_lines(node.home / "log").splitlines():
                if subject.search(line) and (stamp := LOG_TIME.search(line)):
                    at = datetime.datetime.fromisoformat(stamp[0]).timestamp()
                    entries.append((at, f"{node.name} logs:{line[stamp.end() :]}"))
        # A fault of a route or a provider lasts up to 200 s.
        first, last = start - 200, start + min(delay, 2 * REPORTED_WITHIN) + 1
        lines = [
            f"{at - start:+7.1f} s {what}"
            for at, what in sorted(entries)
            if first < at < last
        ]
        when = f"after {delay:.0f} s" if delay < float("inf") else "never"
        return "\n  ".join(
            [f"{name}: {stop - start:.0f} s from {start:.0f}, reported {when}", *lines]
        )

    def judge(self) -> Iterator[str]:
        messages = list(self.outside.messages)
        yield from (f"never recovered: {what}" for what in self.open())
        seen: set[tuple[str, str, str]] = set()
        for one in messages:
            to, key, state = notice = one["contact"], one["incident"], one["state"]
            if notice in seen and not one["repetition"]:
                yield f"repeated without its mark: {one}"
            if state == "up" and (to, key, "down") not in seen:
                yield f"out of order: {one}"
            seen.add(notice)
        delays = [0.0]
        for name, spans in [*self.outages.items(), *self.absences.items()]:
            incidents = incidents_of(messages, name)
            shortest = LONG if name in self.outages else REPORTED_WITHIN
            for start, stop in (
                span for span in spans if span[1] - span[0] >= shortest
            ):
                told = [
                    it.told
                    for it in incidents
                    if it.since <= stop and it.ended >= stop - 2
                ]
                delays.append(min(told, default=float("inf")) - start)
                if delays[-1] > REPORTED_WITHIN:
                    yield self.explain(name, (start, stop), delays[-1])
            unused = iter(spans)
            for incident in incidents if name in self.outages else []:
                # The outage with which flapping begins gets another incident if it lasts.
                if not any(
                    start - DATED_EARLY_MAX < incident.since < stop + 2 * LONG
                    for start, stop in (spans if incident.is_flapping else unused)
                ):
                    yield f"{name}: an incident without an outage of its own"
        term = self.cluster.node(self.cluster.settle()).status()["term"]
        outages = sum(map(len, self.outages.values()))
        print(f"{sum(self.faults.values())} faults {dict(self.faults)}, {term} terms")
        print(
            f"{outages} outages; {len(delays) - 1} long ones, blind periods and lost voters"
        )
        print(f"the slowest of these was reported after {max(delays):.0f} s")
        print(f"{len(messages)} messages, {len(messages) - len(seen)} of them again")
        print(f"{self.pages} pages read")
        if not self.pages or not messages:
            yield "no page was read, or no message arrived"
