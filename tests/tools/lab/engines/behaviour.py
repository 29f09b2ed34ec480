"""What a container has in common with any other program, and what quorate does for it besides."""

import json
import subprocess
import sys
from pathlib import Path

from ..hosts import Host, processes, switch_off, switch_on, write
from ..inits import INITS
from ..process import Process, fail, until
from . import faults
from .site import COMPOSE, PROJECT, WORKER, Case, Site, only, workers

# A second name for BusyBox, for the containers of other services than `shop`.
NAP = "busybox_nap"
NAP_LINE = f"run --rm --network host localhost/nap /{NAP} sleep"


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        fail(f"{what}: {found!r} instead of {wanted!r}")


def events(host: Host) -> str:
    return str(host.ask("events"))


def output_and_signal(site: Site) -> None:
    until("the output is in the log", lambda: f"hello from {site.master.name}" in site.log())
    reloads, goodbyes = site.log().count("reloaded"), site.log().count("goodbye")
    if WORKER not in site.followers[0].ask("service signal shop HUP"):
        fail("the signal does not name the container's process")
    until("the signal has arrived", lambda: site.log().count("reloaded") == reloads + 1)

    site.master.ask("service stop shop")
    until("the container has stopped", lambda: not workers(site.master))
    until("its last output is in the log", lambda: site.log().count("goodbye") == goodbyes + 1)
    site.master.ask("service start shop")


def exit_code(site: Site) -> None:
    with site.new_run():
        site.master.ask("service signal shop USR1")
    until("the code is reported", lambda: "it exited with code 7" in events(site.master), pause=0.2)
    site.master.ask("service restart shop")


@only(line="run")
def term(site: Site) -> None:
    site.define(site.setup.run_line("-e QUORATE_TERM"))
    first = site.master
    for target in site.followers[0], first:
        site.await_whole()
        with site.new_run():
            site.master.ask(f"transfer {target.name}")
    site.await_whole()
    until("the container has the new term", lambda: f"in term {first.status()['term']}\n" in site.log(), pause=0.2)
    site.define(site.setup.usual_line)


def files_and_volumes(site: Site) -> None:
    def restart() -> list[str]:
        faults.restarted_service(site)
        return site.in_container("ls /").split()

    site.in_container("touch /kept /data/kept")
    volumes = set(site.engine(site.master, "volume ls --quiet").split())
    expect("an unchanged container keeps its files", "kept" in restart(), True)
    if site.setup.line == "run":
        site.engine(site.master, "rename shop shop-aside")
        expect("a container that was set aside keeps its files", "kept" in restart(), True)
        expect("its name", site.engine(site.master, "ps --format {{.Names}}").strip(), "shop")
    policy = site.engine(site.master, f"inspect -f {{{{.HostConfig.RestartPolicy.Name}}}} {site.container(site.master)}")
    expect("the restart policy", policy.strip() or "no", "no")

    site.master.do("touch /srv/image/new")
    site.import_image(site.master)
    expect("a restart takes the new image", "new" in restart(), True)
    site.master.do("rm /srv/image/new")
    expect("deleted volumes", volumes - set(site.engine(site.master, "volume ls --quiet").split()), set())


@only(line="run")
def disposable(site: Site) -> None:
    with site.new_run():
        site.define(site.setup.run_line("--rm"))
    site.in_container("touch /kept")
    faults.restarted_service(site)
    expect("`--rm` discards the files", "kept" in site.in_container("ls /").split(), False)
    faults.transfer(site)
    expect("the containers of the former master", site.engine(site.master, "ps --all --quiet -f name=^shop$"), "")
    site.await_whole()
    site.define(site.setup.usual_line)


def stray_on_follower(site: Site) -> None:
    """Somebody types the line on a follower, with its restart policy."""
    follower = site.followers[0]
    if site.setup.line == "run":
        follower.attempt(f"{site.setup.client} rm shop")
    follower.do(f"cd /srv/shop; {site.setup.usual_line} 2>&1")
    until("the follower has stopped it", lambda: not site.container(follower), pause=0.5)
    switch_off(follower)
    switch_on(follower)
    site.forget_ticks()
    site.await_whole()

    with site.new_run():
        site.master.ask(f"transfer {follower.name}")
    if site.setup.line == "run" and "shop-" not in site.engine(follower, "ps --all"):
        fail("the container that somebody else had created is gone")


@only(line="run")
def fetched_image(site: Site) -> None:
    """No node has the image, and then only the master's registry works."""

    def serve(host: Host) -> Process:
        registry = [sys.executable, Path(__file__).with_name("registry.py"), host.root / "srv/image"]
        process = Process([*host.machine.prefix, *registry], subprocess.DEVNULL)
        until("the registry listens", lambda: host.do("ss -Hltn sport 5000"), pause=0.1)
        return process

    image = "127.0.0.1:5000/shop"
    registries = [serve(site.master)]
    with site.new_run():
        site.define(site.setup.run_line(image=image))
    for host in site.followers:
        site.await_obstacle(host, f"lacks the image {image}, and cannot fetch it")
    registries += map(serve, site.followers)
    site.await_whole()

    follower = site.followers[0]
    site.engine(follower, f"rmi --force {image}")
    until("a pruned image is back", lambda: site.engine(follower, f"images --quiet {image}"), pause=0.5)
    site.define(site.setup.usual_line)
    for registry in registries:
        registry.kill()


def bad_image(site: Site) -> None:
    """The master's new image lacks the program, so the service moves to a node with the old one."""
    former = site.master
    former.do(f"tar -C /srv/image -c work | {site.setup.client} import - localhost/shop 2>&1")
    former.try_asking("service restart shop")
    site.await_takeover()
    until("the reason is reported", lambda: WORKER in events(former), pause=0.2)
    site.import_image(former)


@only(engine="docker", line="compose")
def dependencies(site: Site) -> None:
    """A migration precedes the worker and a database outlasts it. A worker that exits as planned restarts alone."""
    shared = "image: localhost/shop, network_mode: host, volumes: ['/shared:/shared']"
    database = "trap 'echo database-stopped >>/shared/order; exit' TERM; while :; do /busybox_worker sleep 0.1; done"
    migration = "/busybox_worker sleep 1; /busybox_worker tail -n 1 /shared/ticks >/shared/order"
    more = f"""    depends_on:
      migration: {{condition: service_completed_successfully}}
      database: {{condition: service_started}}
  migration: {{{shared}, command: [/{WORKER}, sh, -c, "{migration}"]}}
  database: {{{shared}, restart: always, command: [/{WORKER}, sh, -c, "{database}"]}}
"""
    order = site.shared / "order"
    write(site.master, PROJECT, COMPOSE + more)
    last_run = site.ticks()[-1]
    faults.restarted_service(site)
    expect("the run that the migration has followed", order.read_text().strip(), last_run)

    order.write_text("")
    until("the worker has run for ten seconds", lambda: site.ticks().count(site.ticks()[-1]) > 250, 120, 0.5)
    with site.new_run():
        site.engine(site.master, f"kill --signal USR2 {site.engine(site.master, 'ps -q -f name=worker')}")
    expect("the database during the worker's restart", order.read_text(), "")

    # The worker ignores the signal, and the database waits for it.
    with site.stubborn():
        site.master.do("quorate service stop shop >/dev/null 2>&1 &")
        until("the service is stopping", lambda: "stopping" in site.master.ask("service list"), pause=0.1)
        ticks = len(site.ticks())
        until("the worker goes on", lambda: len(site.ticks()) > ticks + 40, pause=0.1)
        expect("the database before the worker's end", order.read_text(), "")
    site.engine(site.master, f"kill {site.engine(site.master, 'ps -q -f name=worker')}")
    until("the database has stopped", lambda: order.read_text() == "database-stopped\n")
    write(site.master, PROJECT, COMPOSE)
    site.master.ask("service start shop")


@only(engine="docker", line="compose")
def stop_during_a_migration(site: Site) -> None:
    """Compose waits for the migration, and the stop waits neither for Compose nor for its time of an hour."""
    import_nap(site)
    more = f"""    depends_on: {{migration: {{condition: service_completed_successfully}}}}
  migration: {{image: localhost/nap, network_mode: host, stop_signal: SIGKILL, command: [/{NAP}, sleep, 1d]}}
"""
    site.define(site.setup.usual_line, keys="stop: 1h\n")
    site.master.ask("service stop shop")
    write(site.master, PROJECT, COMPOSE + more)
    site.master.do("quorate service start shop >/dev/null 2>&1 &")
    until("the migration runs", lambda: processes(site.master, NAP), pause=0.2)

    site.master.do("quorate service stop shop >/dev/null 2>&1 &")
    until("the migration has ended", lambda: not processes(site.master, NAP), pause=0.2)
    write(site.master, PROJECT, COMPOSE)
    with site.new_run():
        site.master.ask("service start shop")
    site.define(site.setup.usual_line)


@only(engine="docker", line="compose")
def changed_file(site: Site) -> None:
    """A stop does not depend on the Compose file."""
    former = site.master
    write(former, PROJECT, COMPOSE.replace("image:", "imgae:"))
    faults.cut_cable(site)
    site.await_obstacle(former, "imgae")
    write(former, PROJECT, COMPOSE)
    site.await_whole()

    write(site.master, PROJECT, COMPOSE.replace("worker:", "mailer:"))
    faults.restarted_service(site)
    write(site.master, PROJECT, COMPOSE)
    faults.transfer(site)


@only(engine="docker", line="compose", debian="trixie")
def deploy_by_hand(site: Site) -> None:
    """Somebody changes one service and adds another, and types `up -d` on the master."""
    former = site.master
    import_nap(site)
    nap = f"  nap: {{image: localhost/nap, restart: always, network_mode: host, command: [/{NAP}, sleep, 1d]}}\n"
    write(former, PROJECT, COMPOSE.replace("[QUORATE_NODE]", "[QUORATE_NODE, CHANGED=1]") + nap)
    failures = events(former).count("service-failed")
    with site.new_run():
        former.do(f"cd /srv/shop; {site.setup.usual_line} 2>&1")

    policies = "inspect -f {{.HostConfig.RestartPolicy.Name}} $(docker ps -q)"
    until("both have lost their policy", lambda: site.engine(former, policies).split() == ["no", "no"], pause=0.2)
    until("both are members", lambda: former.ask("service show shop").count("busybox_") >= 2, pause=0.2)
    expect("failures", events(former).count("service-failed"), failures)

    with site.frozen(former):
        faults.cut_cable(site)
        expect("the added container after the lease", processes(former, NAP), [])
    write(former, PROJECT, COMPOSE)


def import_nap(site: Site) -> None:
    for host in site.hosts:
        host.do(f"cp /usr/bin/busybox /srv/{NAP}; tar -C /srv -c {NAP} | {site.setup.client} import - localhost/nap 2>&1")


@only(engine="docker", line="run")
def scripts(site: Site) -> None:
    """A script that ends in `docker run` is refused or fails, and one that runs tasks in containers works."""
    import_nap(site)
    texts = {
        "replaced": f"cd /\nexec docker {NAP_LINE} 1d",
        "waiting": f"echo starting\ndocker {NAP_LINE} 1d",
        "tasks": f"while :; do\n  docker {NAP_LINE} 13\n  echo >>/shared/tasks\ndone",
    }
    for name, text in texts.items():
        write(site.master, f"/srv/{name}", f"#!/bin/sh\n{text}\n", 0o755)

    refusal = site.master.try_asking("service add app run.command=/srv/replaced")
    expect("the script is refused", "`docker run` hands its work" in refusal.stdout + refusal.stderr, True)

    site.master.ask("service add app run.command=/srv/waiting on_fail=alert")
    until("the container runs", lambda: processes(site.master, NAP), pause=0.2)
    escaped = processes(site.master, NAP)
    until("the script has failed", lambda: "`docker run` hands its work" in events(site.master), pause=0.2)
    site.master.ask("service stop app")
    until("its container has ended", lambda: not set(escaped) & set(processes(site.master, NAP)), pause=0.2)

    site.master.ask("service set app run.command=/srv/tasks")
    site.master.ask("service start app")
    until("a task has finished", (site.shared / "tasks").exists, pause=0.2)
    site.master.ask("service set app stop=1s")
    site.remove("app")
    until("the last task has ended", lambda: not processes(site.master, NAP), pause=0.2)


@only(engine="docker", line="run")
def pasted_step(site: Site) -> None:
    """The step that the manual of 2.0.0 gives for Compose, with a restart policy in the file."""
    import_nap(site)
    project = f"services:\n  nap: {{image: localhost/nap, restart: always, network_mode: host, command: [/{NAP}, sleep, 1d]}}"
    for host in site.hosts:
        write(host, "/srv/nap/compose.yaml", project)
    compose = f"cd /srv/nap; {site.setup.compose}"
    step = {
        "start": ["/bin/sh", "-c", f"{compose} up --detach"],
        "stop": ["/bin/sh", "-c", f"{compose} stop -t 0"],
        "check": ["/bin/sh", "-c", "docker ps -q -f label=com.docker.compose.project=nap | grep -q ."],
    }
    former, successor = site.master, site.followers[0]
    site.write_service("nap", f"run: {json.dumps(step)}")
    until("the container runs", lambda: processes(former, NAP), pause=0.2)
    until("the service moves", lambda: not former.try_asking(f"transfer {successor.name}").returncode, pause=1)
    site.master = successor

    record = former.root / "var/lib/quorate-services/applied.json"
    until("the follower trusts the check", lambda: "trusted" in record.read_text(), patience=120, pause=1)
    site.init(former, "restart")
    until("Docker has started the container", lambda: processes(former, NAP), pause=0.05)
    until("the follower has stopped it", lambda: not processes(former, NAP), pause=0.2)
    site.remove("nap")


@only(engine="docker", line="run")
def without_root(site: Site) -> None:
    """A daemon of a user who may ask the engine, but may not kill a container, has the line as its program."""
    import_nap(site)
    host = site.master
    host.do("install -d -o nobody /srv/home")
    as_user = "setpriv --reuid nobody --regid docker --clear-groups env HOME=/srv/home"
    quorate = f"{as_user} quorate --home /srv/home"
    host.do(f"cd /; {quorate} serve --cluster own --name a --listen 127.0.0.1:9911 stop=1s -- docker {NAP_LINE} 1d >/srv/home/log 2>&1 &")
    until("the container runs", lambda: processes(host, NAP), pause=0.2)
    first = processes(host, NAP)

    host.do(f"{quorate} service restart main")
    until("it has been replaced", lambda: processes(host, NAP) not in ([], first), pause=0.2)
    host.do("kill -KILL $(cat /srv/home/state/lock)")
    until("it has ended with the daemon", lambda: not processes(host, NAP), pause=0.2)


@only(line="run", init="systemd")
def refused_units(site: Site) -> None:
    """Pastes the command that each refusal prints, and moves the resulting service."""
    for host in site.hosts:
        host.do(f"cp /usr/bin/busybox /srv/{NAP}")
        write(host, "/etc/systemd/system/nap.service", f"[Service]\nExecStart=/srv/{NAP} sleep 2d\n")
        host.do("systemctl daemon-reload")

    for line in "systemctl start nap", f"systemd-run --wait /srv/{NAP} sleep 2d":
        former, successor = site.master, site.followers[0]
        refusal = former.attempt(f"quorate run -- {line}")
        expect(line, refusal.returncode, 126)
        former.do(refusal.stderr.splitlines()[-1])
        site.pull()
        former.ask(f"transfer {successor.name}")
        site.master = successor
        until(f"{line} has moved", lambda: processes(site.master, NAP), pause=0.2)
        expect("the processes of the former master", processes(former, NAP), [])
        site.remove("app")
        until(f"{line} has ended", lambda: not processes(site.master, NAP), pause=0.2)


@only(line="run", init="systemd")
def failed_stop_at_shutdown(site: Site) -> None:
    """The other machines do not wait for a stop that has failed on a machine that shuts down."""
    former = site.master
    site.write_service("busy", "run: {start: [/bin/true], stop: [/bin/sh, -c, test ! -e /run/busy]}")
    until("the service runs", lambda: former.ask("service list").count(" running") == 2, pause=0.2)
    former.do(f"touch /run/busy; {INITS[former.kind].shut_down}")
    site.await_takeover()
    switch_off(former)
    switch_on(former)
    (site.master,) = [host for host in site.followers if workers(host)]
    site.remove("busy")


ALL: list[Case] = [
    output_and_signal,
    exit_code,
    term,
    files_and_volumes,
    disposable,
    stray_on_follower,
    fetched_image,
    bad_image,
    dependencies,
    stop_during_a_migration,
    changed_file,
    deploy_by_hand,
    scripts,
    pasted_step,
    without_root,
    refused_units,
    failed_stop_at_shutdown,
]
