"""An operator who knows only the first finding: its code, its node and its advice."""

import re
from typing import Any

from ..hosts import NAMES
from .cluster import CONTACT, Cluster
from .server import Server

Finding = dict[str, Any]

# The kinds of `Damage` that the advice of each code tells an operator to look for.
REPAIRS = {
    "node-silent": {"power", "daemon", "cable", "firewall"},
    "no-carrier": {"cable"},
    "link-dead": {"firewall"},
    "clock-off": {"clock"},
    "disk-bad": {"disk", "space"},
    "space-low": {"space"},
    "runner-down": {"runner"},
    "service-not-ready": {"service file", "health", "stray address"},
    "start-would-fail": {"installation"},
    "not-reloaded": {"service file", "node file"},
    "address-taken": {"intruder"},
    "address-unanswered": {"vlan"},
    "vote-relayed": {"route"},
    "targets-down": {"closed port"},
    "targets-impaired": {"closed port"},
    "service-down": {"start"},
    "start-failed": {"start"},
    "held-back": {"health", "start"},
    "hook-broken": {"start", "stop", "fence"},
    "cleanup-failed": {"stop"},
    "not-undone": {"power", "daemon", "cable", "stop"},
    "program-not-running": {"run"},
    "secret-missing": {"secret"},
    "contact-broken": {"contact"},
    "contact-unreachable": {"contact"},
}
RELOAD, RESTART = "sv hup quorate", "sv -w 60 restart quorate"
NODE = "|".join(NAMES)
# A command ends with its sentence, before its place, or before the verb of which it is the subject.
END = r"[,;:](?= |$)| (?:and|ends|shows|prevents|moves|tries) |$"
STEP = re.compile(
    rf"\b(?P<signal>reload|restart) quorate on (?P<daemon>{NODE})"
    rf"|(?<!start )\bquorate (?!on )(?P<line>.+?)(?: on (?P<where>the master|that node|{NODE})|{END})"
)
# "If it is gone for good, …" and "or clean up by hand, …" are for an operator who has found nothing to repair.
FALLBACK = re.compile(r"(?:\b(?:if|unless)|(?:^|, )or) .*", re.IGNORECASE)


def first_finding(cluster: Cluster) -> tuple[Server, Finding] | None:
    """The operator asks the master, and then the other nodes, until one has something to report."""
    master = cluster.master()
    for server in sorted(cluster.servers, key=lambda it: it is not master):
        status = cluster.statuses.get(server.name)
        if status and status["summary"]["level"] != "good" and status.get("findings"):
            return server, status["findings"][0]
    return None


def follow(cluster: Cluster, asked: Server, finding: Finding) -> None:
    cluster.note(f"the operator reads on {asked.name}: {finding}")
    names = [finding["node"]] if finding.get("node") else re.findall(NODE, finding["advice"])
    named = cluster.server(names[0]) if names else None
    has_repaired = repair(cluster, REPAIRS.get(finding["code"], set()), named)
    for clause in re.split(r"[.;](?: |$)", finding["advice"]):
        for step in STEP.finditer(FALLBACK.sub("", clause) if has_repaired else clause):
            if step["signal"] == "reload":
                run(cluster, cluster.server(step["daemon"]), RELOAD)
            elif step["signal"] == "restart":
                run(cluster, cluster.server(step["daemon"]), RESTART)
            else:
                # The operator knows the only contact, and can look up the address of a machine.
                line = step["line"].replace("CONTACT", CONTACT).replace("service pull", "service pull --yes")
                line = line.replace("HOST:PORT", f"{named.address}:9901") if named else line
                run(cluster, place_of(cluster, step["where"], named) or asked, f"quorate {line}")


def repair(cluster: Cluster, kinds: set[str], named: Server | None) -> bool:
    found = [it for it in cluster.damages if it.kind in kinds and it.server in (named, None)]
    for damage in found:
        cluster.note(f"the operator repairs: {damage.kind}")
        cluster.damages.remove(damage)
        damage.repair()
    return bool(found)


def place_of(cluster: Cluster, where: str | None, named: Server | None) -> Server | None:
    if where and where in NAMES:
        return cluster.server(where)
    if where == "the master":
        return cluster.master()
    return named if where == "that node" else None


def run(cluster: Cluster, server: Server, line: str) -> None:
    """A command that fails leaves the finding in place, which the rules then judge."""
    if not server.is_on:
        cluster.note(f"the operator cannot run {line}: {server.name} is off")
        return
    done = server.attempt(line)
    cluster.note(f"{server.name}# {line}: {done.returncode}, {(done.stdout + done.stderr).strip()}")
