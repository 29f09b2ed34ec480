"""The three rules. They read what nodes say, what clients get, and what the contact has received.

1. If any node says that all is well, the service answers, and switching off the master brings it up elsewhere.
2. If the service does not answer for a minute, or one more failure would stop it, a contact has been told.
3. Doing what the first finding says makes all well again.
"""

import time
from collections.abc import Callable

from .cluster import ANSWER_WITHIN_S, ASK_EVERY_S, WATCH_NODES_S, Cluster
from .remedies import first_finding, follow
from .server import Server

# For this long after a fault, and into an outage, a node may still say that all is well.
GRACE_S = 15
# The same for a fault that only the repeated examination finds: its interval, its repetition, and a margin.
EXAMINED_WITHIN_S = 25
# A minute is 30 s more than the default of `watch.nodes`.
MINUTE_S = WATCH_NODES_S + 30
# After this time the default timing has ended a mastership that has no majority.
LEASE_OVER_S = 5
FAILOVER_WITHIN_S = 30
REJOIN_WITHIN_S = 30
ROUNDS_MAX = 4
# An operator acts on a finding that has been the first for this long.
STEADY_S = 4
REMEDY_WITHIN_S = 30


class Violation(Exception):
    def __init__(self, rule: int, seen: str) -> None:
        super().__init__(f"rule {rule}: {seen}")
        self.rule = rule


class Judge:
    """Judges a cluster from the moment after its fault."""

    def __init__(self, cluster: Cluster, excuses_alerts: bool, grace_s: float) -> None:
        self.cluster, self.excuses_alerts, self.grace_s = cluster, excuses_alerts, grace_s
        # When no node last said that all is well.
        self.last_doubt = time.monotonic()

    def judge(self) -> None:
        """Raises a `Violation` at the first rule that is broken."""
        cluster = self.cluster
        self.wait(lambda: False, self.grace_s)
        self.wait(lambda: self.is_told() or cluster.saying_all_is_well(), MINUTE_S - GRACE_S)
        self.wait(lambda: self.is_told() or cluster.outage_s() < LEASE_OVER_S, MINUTE_S)
        cluster.note(f"the contact knows of {cluster.open_incidents()}")
        cluster.save("fault")
        if not self.is_told():
            self.try_each_failure()
        elif cluster.saying_all_is_well():
            self.switch_on(self.try_failover())
        self.follow_findings()
        self.try_failover()

    def wait(self, condition: Callable[[], object], limit_s: float) -> bool:
        """As `Cluster.wait`, and judges any outage meanwhile."""

        def judged() -> object:
            outage_s, content = self.cluster.outage_s(), self.cluster.saying_all_is_well()
            if not content:
                self.last_doubt = time.monotonic()
            # A node knows of a recovery before the client has asked again.
            has_asked = time.monotonic() - self.last_doubt > ASK_EVERY_S + ANSWER_WITHIN_S
            if content and outage_s > self.grace_s and has_asked:
                raise Violation(1, f"{content} say that all is well, {outage_s:.0f} s into an outage")
            if outage_s > MINUTE_S and not self.is_told():
                raise Violation(2, f"the contact knows nothing, {outage_s:.0f} s into an outage")
            return condition()

        return self.cluster.wait(judged, limit_s)

    def is_told(self) -> bool:
        return self.excuses_alerts or bool(self.cluster.open_incidents())

    def try_failover(self) -> Server:
        """Rule 1, when some node says that all is well. Returns the machine that it has switched off."""
        content = self.cluster.saying_all_is_well()
        master = self.await_answer()
        if not master:
            raise Violation(1, f"{content} said that all is well, and the service does not answer")
        if not self.survives_without(master):
            raise Violation(1, f"{content} said that all is well, and the service ended with {master.name}")
        return master

    def try_each_failure(self) -> None:
        """Rule 2, when the contact knows nothing. It includes the trial of rule 1."""
        master = self.await_answer()
        for server in sorted((it for it in self.cluster.servers if it.is_on), key=lambda it: it is not master):
            content = self.cluster.saying_all_is_well()
            if not self.survives_without(server):
                seen = f"the contact knew nothing, and the service ended with {server.name}"
                if content and server is master:
                    raise Violation(1, f"{content} said that all is well, {seen}")
                raise Violation(2, seen)
            self.switch_on(server)

    def await_answer(self) -> Server | None:
        """The machine that answers next."""
        since = time.monotonic()
        self.wait(lambda: self.cluster.serving(since), GRACE_S)
        name = self.cluster.serving(since)
        return self.cluster.server(name) if name else None

    def survives_without(self, server: Server) -> bool:
        self.cluster.note(f"switching off {server.name}")
        server.switch_off()
        since = time.monotonic() + LEASE_OVER_S
        return self.wait(lambda: self.cluster.serving(since), FAILOVER_WITHIN_S)

    def switch_on(self, server: Server) -> None:
        """Ends a trial. The fault may keep the node from voting again, which is for the rules to judge."""

        def has_rejoined() -> bool:
            peers = [peer for status in self.cluster.statuses.values() for peer in status["peers"]]
            views = [peer["heard"] and peer["vote_ready"] for peer in peers if peer["id"] == server.name]
            return server.name in self.cluster.statuses and all(views)

        self.cluster.note(f"switching on {server.name}")
        server.switch_on()
        self.wait(has_rejoined, REJOIN_WITHIN_S)

    def follow_findings(self) -> None:
        """Rule 3. Returns when every node says that all is well."""
        cluster, followed = self.cluster, list[str]()
        for number in range(1, ROUNDS_MAX + 1):
            self.await_news(followed[-1] if followed else None)
            if cluster.is_all_well():
                return
            cluster.save(f"round-{number}")
            reading = first_finding(cluster)
            if not reading:
                break
            follow(cluster, *reading)
            followed.append(reading[1]["id"])
        if not self.wait(cluster.is_all_well, REMEDY_WITHIN_S):
            raise Violation(3, f"not all is well after following the findings {followed}")

    def await_news(self, followed: str | None) -> None:
        """Waits until all is well, or until another finding than `followed` has been the first for a while."""
        first, since = followed, time.monotonic()

        def is_news() -> bool:
            nonlocal first, since
            reading = first_finding(self.cluster)
            now = reading[1]["id"] if reading else None
            if now != first:
                first, since = now, time.monotonic()
            return first not in (None, followed) and time.monotonic() - since > STEADY_S

        self.wait(lambda: self.cluster.is_all_well() or is_news(), REMEDY_WITHIN_S)
