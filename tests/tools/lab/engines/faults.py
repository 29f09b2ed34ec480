"""Faults after which the cluster has to become whole by itself."""

import signal

from ..hosts import Host, processes, send, switch_off, switch_on, with_word
from ..inits import INITS
from ..process import fail, until
from .site import Case, Site, only, workers


def transfer(site: Site) -> None:
    with site.new_run():
        site.master.ask(f"transfer {site.followers[0].name}")


def cut_cable(site: Site) -> None:
    with site.stubborn():
        site.master.machine.plug("nomaster")
        site.await_takeover()
    site.master.machine.plug("master", "bridge")


@only(engine="docker")
def cut_with_frozen_engine(site: Site) -> None:
    with site.frozen(site.master):
        cut_cable(site)


@only(engine="docker")
def transfer_with_frozen_engine(site: Site) -> None:
    with site.frozen(site.master):
        transfer(site)


@only(engine="docker")
def cut_during_a_start(site: Site) -> None:
    """Docker has accepted the start, and goes on with it when its containerd resumes."""
    target = site.followers[0]
    ledger = target.root / "var/lib/quorate-services/shop.run.1.containers"
    with site.frozen(target, "containerd"):
        site.master.try_asking(f"transfer {target.name} --wait 0s")
        until("the start is under way", lambda: ledger.read_bytes()[:1] == b"?", pause=0.05)
        until("the client has asked", lambda: len(processes(target, "docker")) > 0)
        site.master = target
        target.machine.plug("nomaster")
        site.await_takeover()
    until("the start has been undone", lambda: ledger.read_bytes()[:1] == b"-", pause=0.1)
    if workers(target):
        fail("a start has outlived the lease")
    target.machine.plug("master", "bridge")


def reboot(site: Site) -> None:
    """The container has to stop in order before the engine does."""
    goodbyes = site.log().count("goodbye")
    site.master.do(INITS[site.master.kind].shut_down)
    site.await_takeover()
    if site.log().count("goodbye") != goodbyes + 1:
        fail("the container had no time to stop")
    switch_off(site.master)
    switch_on(site.master)


def power_off(site: Site) -> None:
    switch_off(site.master)
    site.await_takeover()
    switch_on(site.master)


@only(engine="docker")
def restarted_engine(site: Site) -> None:
    with site.new_run():
        site.init(site.master, "restart")


@only(engine="docker")
def restarted_engine_of_follower(site: Site) -> None:
    site.init(site.followers[0], "restart")


@only(engine="docker")
def stopped_engine(site: Site) -> None:
    former = site.master
    site.init(former, "stop", "docker.socket docker" if former.kind == "systemd" else "docker")
    site.await_takeover()
    site.init(former, "start")


@only(engine="docker")
def frozen_engine_of_follower(site: Site) -> None:
    with site.frozen(site.followers[0]):
        site.await_obstacle(site.followers[0], "Docker does not answer")


def kill(site: Site, word: str) -> None:
    with site.stubborn(), site.new_run():
        send(own_processes(site.master, word), signal.SIGKILL)


def own_processes(host: Host, word: str) -> list[int]:
    return list(with_word(processes(host, "quorate"), word))


def killed_daemon(site: Site) -> None:
    kill(site, "serve")


def killed_runner(site: Site) -> None:
    kill(site, "service-runner")


def killed_supervisor(site: Site) -> None:
    kill(site, "run-keeper")


def killed_proxy(site: Site) -> None:
    with site.new_run():
        site.master.ask("service signal shop KILL")


def cut_with_stopped_runner(site: Site) -> None:
    """Only the supervisor of the program is left to kill the container."""
    with site.stubborn():
        proxy = set(own_processes(site.master, "proxy")) - set(own_processes(site.master, "run-keeper"))
        stopped = [*proxy, *own_processes(site.master, "service-runner")]
        send(stopped, signal.SIGSTOP)
        send(own_processes(site.master, "guard"), signal.SIGKILL)
        site.master.machine.plug("nomaster")
        site.await_takeover()
    send(stopped, signal.SIGCONT)
    site.master.machine.plug("master", "bridge")


def restarted_service(site: Site) -> None:
    with site.new_run():
        site.master.ask("service restart shop")


ALL: list[Case] = [
    transfer,
    cut_cable,
    cut_with_frozen_engine,
    transfer_with_frozen_engine,
    cut_during_a_start,
    reboot,
    power_off,
    restarted_engine,
    restarted_engine_of_follower,
    stopped_engine,
    frozen_engine_of_follower,
    killed_daemon,
    killed_runner,
    killed_supervisor,
    killed_proxy,
    cut_with_stopped_runner,
    restarted_service,
]
