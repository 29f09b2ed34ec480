"""Plays rounds of overlapping faults, heals them, and then judges the losses and the outage.

A seed fixes the conditions, the faults, their order and the pauses. The targets are chosen by role, and the daemons are
real, so a repetition is similar but not identical.
"""

import collections
import contextlib
import random
import subprocess
import time
from collections.abc import Callable, Iterator

from ..hosts import Host, switch_off, switch_on
from ..inits import INITS
from ..machines import Machine
from ..process import fail, until
from .alerts import Alerts
from .database import Condition, Database, Injection, Writer
from .history import Fault, History, now, tell

POWER = ("power_cut", "reboot")
# The first cuts a host off from all, the second only from the other nodes, and the third its server from the others.
NETWORK = ("cut_cable", "partition", "closed_port")
# The faults that keep writes from a replica, as far as a recipe has them.
DETACHING = ("power_cut", "partition", "closed_port", "stop", "wrong_password")
# Below and above the time of a failover, and the time in which the voters learn a position.
PAUSES_S = (0, 0, 0.5, 2, 4, 8, 12)
# In every so many rounds, a replica is absent from a quiet server, for less or more than a minute.
QUIET_ROUND_EVERY = 5
QUIET_S = (30, 75, 75, 130)
# Longer than a recipe waits for a late machine.
LATE_S, LATE_CHANCE = 130, 0.01
# The operator reads the alerts only after this time, so that an outage can end by itself.
OPERATOR_DELAY_S = 60
UNTOLD_MAX_S = 120
RECOVERY_MAX_S = 420
# As between two sites.
SLOW_RATE = "8mbit"


def address_of(machine: Machine) -> str:
    return f"192.0.2.{machine.index + 1}"


class Driver:
    """The calling thread has to be in the network of the clients' machine, `outside`."""

    def __init__(self, database: Database, outside: Machine) -> None:
        self.database, self.history = database, History()
        self.alerts = Alerts(database.hosts[0], address_of(outside))
        self.writer = Writer(database, self.history)
        self.lasting: list[tuple[Fault, Host, Callable[[], object]]] = []
        self.tally: collections.Counter[str] = collections.Counter()
        self.injections: dict[str, Injection] = {"power_cut": power_cut, "reboot": reboot, "transfer": transfer}
        self.injections |= dict.fromkeys(NETWORK, self.cut) | dict(database.server_faults())
        self.conditions = [Condition("a slow link", 4, 2, self.slow_link), *database.conditions()]

    def play(self, seed: int, count: int) -> None:
        """Plays the round of `seed`, and those of the following seeds, until that makes `count` faults."""
        self.await_recovery()
        while len(self.history.faults) < count:
            tell(f"round {seed}")
            dice = random.Random(seed)
            with self.conditions_of(seed):
                if seed % QUIET_ROUND_EVERY == 3:
                    self.play_quiet_round(dice)
                else:
                    self.play_round(dice)
                self.repair_all(dice)
                self.await_recovery()
                self.judge_losses()
            seed += 1
        self.writer.is_over.set()
        print(f"ok: {len(self.history.faults)} faults, {len(self.history.writes)} writes, {dict(self.tally)}")

    @contextlib.contextmanager
    def conditions_of(self, seed: int) -> Iterator[None]:
        self.tally["rounds"] += 1
        with contextlib.ExitStack() as stack:
            for condition in (it for it in self.conditions if seed % it.every == it.remainder):
                tell(f"with {condition.name}")
                self.tally[f"rounds with {condition.name}"] += 1
                stack.enter_context(condition.apply())
            yield

    @contextlib.contextmanager
    def slow_link(self) -> Iterator[None]:
        """Limits what each server sends to the others. htb does not delay the packets that match no filter."""
        servers = self.database.servers
        for host in servers:
            lines = [
                "qdisc add dev wire root handle 1: htb",
                f"class add dev wire parent 1: classid 1:1 htb rate {SLOW_RATE} quantum 1514",
            ]
            for other in (it for it in servers if it is not host):
                matches = f"match ip sport {self.database.port} 0xffff match ip dst {address_of(other.machine)}"
                lines.append(f"filter add dev wire parent 1: protocol ip u32 {matches} flowid 1:1")
            for line in lines:
                host.machine.do("tc", *line.split())
        yield
        for host in servers:
            host.machine.do("tc", "qdisc", "delete", "dev", "wire", "root")

    def primary_first(self, hosts: list[Host]) -> list[Host]:
        return sorted(hosts, key=lambda it: it.name != self.history.writes[-1].host)

    def play_quiet_round(self, dice: random.Random) -> None:
        """The replicas lack a few small writes when the primary ends."""
        primary, *replicas = self.primary_first(self.database.servers)
        kind = dice.choice([it for it in DETACHING if it in self.injections])
        # Only a broken link leaves the quorum intact if it hits several replicas.
        for replica in replicas if kind in ("closed_port", "wrong_password") else replicas[:1]:
            self.inject(kind, replica)

        span = dice.choice(QUIET_S)
        self.writer.quiet_until = now() + span
        # The oracle dates the end of the primary from its last write, so the usual writes resume first.
        time.sleep(span + 2)
        self.inject(dice.choice(["restart", "restart", "crash", "stop", *POWER]), primary)
        # A successor gets the time to be elected, also if it returns only now.
        if kind in ("power_cut", "partition", "stop"):
            self.repair(0)
        time.sleep(max(PAUSES_S))

    def play_round(self, dice: random.Random) -> None:
        hosts, servers = self.primary_first(self.database.hosts), self.primary_first(self.database.servers)

        # Data is at risk only while the copies differ.
        if dice.random() < 0.6:
            self.inject(dice.choice([it for it in DETACHING if it in self.injections]), dice.choice(servers[1:]))
            if dice.random() < 0.6:
                self.writer.wants_burst.set()
            time.sleep(dice.choice((2, 8, 8, 20)))

        for _ in range(dice.randint(2, 4)):
            kind = dice.choice([*self.injections, "blackout", "blackout"])
            if kind == "blackout":
                for host in dice.sample(hosts, len(hosts)):
                    self.inject("power_cut", host)
                    time.sleep(dice.choice((0, 0, 0, 2, 8)))
            else:
                targets = hosts if kind in (*POWER, "cut_cable", "partition") else servers
                self.inject(kind, dice.choice([*targets, servers[0]]))
            if dice.random() < 0.3:
                self.writer.wants_burst.set()
            time.sleep(dice.choice(PAUSES_S))
            if self.lasting and dice.random() < 0.25:
                self.repair(dice.randrange(len(self.lasting)))

    def repair_all(self, dice: random.Random) -> None:
        while self.lasting:
            time.sleep(LATE_S if dice.random() < LATE_CHANCE else dice.choice(PAUSES_S))
            self.repair(dice.randrange(len(self.lasting)))

    def inject(self, kind: str, host: Host) -> None:
        if not has_power(host) or self.history.between(now(), now(), [kind], host.name):
            return
        tell(f"{kind} {host.name}")
        fault = Fault(kind, host.name)
        self.history.faults.append(fault)
        if repair := self.injections[kind](host):
            self.lasting.append((fault, host, repair))
        else:
            fault.ended = now()

    def repair(self, index: int) -> None:
        fault, host, repair = self.lasting.pop(index)
        fault.ended = now()
        # A boot repairs a fault of the server.
        if has_power(host) or fault.kind in (*POWER, *NETWORK):
            repair()
        fault.ended = now()
        tell(f"end of {fault.kind} {host.name}")

    def cut(self, host: Host) -> Callable[[], None]:
        self.filter_packets()
        return self.filter_packets

    def filter_packets(self) -> None:
        """Gives each host the rules for the network faults that are in effect."""
        hosts, port = self.database.hosts, self.database.port
        for host in hosts:
            rules = []
            for fault in self.history.between(now(), now(), NETWORK):
                if fault.kind == "cut_cable" and fault.host == host.name:
                    rules.append("iifname wire")
                matches = [f"tcp sport {port}", f"tcp dport {port}"] if fault.kind == "closed_port" else [""]
                for other in (it for it in hosts if it is not host and fault.host in (it.name, host.name)):
                    rules += [f"ip saddr {address_of(other.machine)} {it}" for it in matches]
            script = "flush chain inet cut input\n" + "".join(f"add rule inet cut input {it} drop\n" for it in rules)
            subprocess.run([*host.machine.prefix, "nft", "-f", "-"], input=script, text=True, check=True)

    def await_recovery(self) -> None:
        """Waits until a new write has reached all servers, and acts as the operator if that takes long."""
        healed = last_look = now()

        def has_recovered() -> bool:
            if not self.writer.is_alive():
                fail("the client has ended")
            # A write that is some seconds old shows that the last fault has no late effect.
            recent = [it for it in self.history.writes[-15:] if it.at > healed]
            if len(recent) == 15 and not self.writer.wants_comparison.is_set():
                return all(self.database.has(it, recent[0].number) for it in self.database.servers)
            return False

        def is_over() -> bool:
            nonlocal last_look
            if has_recovered():
                return True
            if now() > last_look + OPERATOR_DELAY_S:
                self.follow_advice(healed)
                last_look = now()
            return False

        self.writer.wants_comparison.set()
        until("a write reaches all servers", is_over, patience=RECOVERY_MAX_S, pause=1)
        tell(f"recovered after {now() - healed:.0f} s")

    def follow_advice(self, healed: float) -> None:
        """Without an alert, the operator sleeps. An alert is not repeated when its cause changes, so the operator also
        reads `quorate status`."""
        if not (alerts := self.alerts.text()):
            if now() > healed + UNTOLD_MAX_S:
                fail("the database has not recovered, and no alert is open")
            return
        status = self.database.hosts[0].try_asking("status").stdout
        tell(f"the operator reads:\n{alerts}\n{status}")
        for source, advice in ("an alert", alerts), ("status", " ".join(status.split())):
            if self.database.remedy(advice, self.history):
                self.tally[f"remedies from {source}"] += 1
                return

    def judge_losses(self) -> None:
        # A position also counts unconfirmed writes and the server's own traffic, so this is counted, not refused.
        while self.alerts.losses:
            alert = self.alerts.losses.pop(0)
            kind = "alerts about a loss" if self.history.losses else "alerts about a loss of nothing confirmed"
            tell(f"{kind}: {alert}")
            self.tally[kind] += 1

        while self.history.losses:
            loss = self.history.losses.pop(0)
            allowance = self.database.allowance(loss, self.history) or fail(f"the page does not allow this: {loss}")
            tell(f"allowed, because {allowance}: {loss}")
            self.tally[f"losses because {allowance}"] += 1


def has_power(host: Host) -> bool:
    return host.init.returncode is None


def power_cut(host: Host) -> Callable[[], None]:
    switch_off(host)
    return lambda: switch_on(host)


def reboot(host: Host) -> Callable[[], None]:
    host.do(INITS[host.kind].shut_down)
    return power_cut(host)


def transfer(host: Host) -> None:
    """The cluster may well refuse."""
    host.attempt(f"timeout 5 quorate transfer {host.name} --wait 0s")
