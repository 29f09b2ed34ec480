"""The faults. Each breaks something, and leaves a `Damage` for whatever needs a repair by hand."""

import errno
import fcntl
import os
import signal
import struct
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from ..hosts import processes, send, with_word, write
from ..process import ROOT, fail, until
from .cluster import CONTACT, SECRET_FILE, Cluster, Damage
from .rules import EXAMINED_WITHIN_S, GRACE_S
from .server import Server
from .setups import ADDRESS, PROGRAMS, SERVICE_FILE, add_unit, write_program

Action = Callable[[Cluster, Server], None]

ANY, CANDIDATES = ("master", "follower", "witness"), ("master", "follower")
# From linux/ext4.h. The flag commits the journal first.
EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_LOGFLUSH = 0x8004587D, 1
HANG = "exec sleep 3600"
MOVE_WITHIN_S = 30


def nothing(_cluster: Cluster, _server: Server) -> None:
    pass


@dataclass(frozen=True)
class Fault:
    name: str
    strike: Action
    # A fault of the whole cluster is made once, from the master.
    roles: tuple[str, ...] = ANY
    # The part of a set-up without which the fault cannot happen.
    needs: str | None = None
    # Before the daemons start.
    prepare: Action = nothing
    # The test by which a user would find a fault that nobody can know before.
    exercise: Action = nothing
    # Whether the contact is dead, or an operator has asked for the state.
    excuses_alerts: bool = False
    # For how long a node may still say that all is well.
    grace_s: float = GRACE_S


# Machines and processes


def power_off(cluster: Cluster, server: Server) -> None:
    server.switch_off()
    cluster.damages.append(Damage("power", server, server.switch_on))


def kill(unit: str, kind: str) -> Action:
    def strike(cluster: Cluster, server: Server) -> None:
        server.kill(unit)
        cluster.damages.append(Damage(kind, server, lambda: server.start(unit)))

    return strike


def freeze(word: str, unit: str, kind: str) -> Action:
    def strike(cluster: Cluster, server: Server) -> None:
        send(with_word(processes(server, "quorate"), word), signal.SIGSTOP)
        cluster.damages.append(Damage(kind, server, lambda: server.do(f"sv kill {unit}")))

    return strike


def signal_web_server(number: int) -> Action:
    return lambda _cluster, server: send(with_word(processes(server, "busybox"), "httpd"), number)


# Disks


def fill_disk(cluster: Cluster, server: Server) -> None:
    filler = server.disk / "filler"
    with open(filler, "wb") as file:
        size, step = 0, 1 << 26
        while step >= 1024:
            try:
                os.posix_fallocate(file.fileno(), size, step)
                size += step
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                step //= 2
    cluster.damages.append(Damage("space", server, filler.unlink))


def await_disk_probe(cluster: Cluster, _server: Server) -> None:
    """An idle follower writes only every two minutes."""
    cluster.wait(lambda: not cluster.saying_all_is_well(), 130)


def make_disk_read_only(cluster: Cluster, server: Server) -> None:
    """As ext4 does after an error."""
    subprocess.run(["mount", "-o", "remount,errors=remount-ro,abort", server.disk], check=True)
    cluster.damages.append(Damage("disk", server, server.remount_disk))


def fail_disk(cluster: Cluster, server: Server) -> None:
    descriptor = os.open(server.disk, os.O_RDONLY)
    fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_LOGFLUSH))
    os.close(descriptor)
    cluster.damages.append(Damage("disk", server, server.remount_disk))


# The network


def unplug(cluster: Cluster, server: Server) -> None:
    server.machine.plug("down")
    cluster.damages.append(Damage("cable", server, lambda: server.machine.plug("up")))


def drop_packets(match: str) -> Action:
    def strike(cluster: Cluster, server: Server) -> None:
        server.machine.do(*f"nft add rule inet cut input {match} drop".split())
        cluster.damages.append(Damage("firewall", server, server.machine.heal))

    return strike


def change_address(cluster: Cluster, server: Server) -> None:
    """As by DHCP. The old address never returns, so there is nothing to repair by hand."""
    old, new = server.address, f"10.99.1.{server.machine.index + 51}"
    server.do(f"ip address del {old}/24 dev wire; ip address add {new}/24 dev wire")
    server.address = new
    if not cluster.setup.address:
        cluster.add_client(new)


def leave_vlan(cluster: Cluster, server: Server) -> None:
    """As if the service had an interface of its own, in the wrong VLAN. Nobody knows at which end that is."""
    rules = f"arp saddr ip {ADDRESS} drop; arp daddr ip {ADDRESS} drop; ip daddr {ADDRESS} drop;"
    chain = f"chain input {{ type filter hook ingress device wire priority 0; {rules} }};"
    server.machine.do("nft", f"table netdev apart {{ {chain} }}")
    cluster.damages.append(Damage("vlan", None, lambda: server.machine.do("nft", "delete table netdev apart")))


def take_address(cluster: Cluster, _server: Server) -> None:
    def change(verb: str) -> None:
        cluster.outside.do("ip", "address", verb, f"{ADDRESS}/32", "dev", "bridge")

    change("add")
    cluster.damages.append(Damage("intruder", None, lambda: change("del")))


def copy_address(cluster: Cluster, server: Server) -> None:
    server.do(f"ip address add {ADDRESS}/32 dev wire")
    cluster.damages.append(Damage("stray address", server, lambda: server.do(f"ip address flush to {ADDRESS}")))


def close_service_port(cluster: Cluster, server: Server) -> None:
    """The operator has added the check that `service add` recommends."""
    server.ask(f"check add shop-address tcp={ADDRESS}:80 every=2s timeout=1s")
    server.machine.do("nft", "add rule inet cut input iifname wire tcp dport 80 drop")
    cluster.damages.append(Damage("closed port", None, server.machine.heal))


def route_through_master(cluster: Cluster, server: Server) -> None:
    master, witness = cluster.servers[0], cluster.servers[2]
    settings = ("ip_forward=1", "conf.all.send_redirects=0", "conf.wire.send_redirects=0")
    master.machine.do("sysctl", "-qw", *(f"net.ipv4.{it}" for it in settings))
    server.do(f"ip route add {witness.address} via {master.address}")
    cluster.damages.append(Damage("route", server, lambda: server.do(f"ip route del {witness.address}")))


# Clocks


def preload_shim(_cluster: Cluster, server: Server) -> None:
    source = ROOT / "tests/tools/chaos/shim/faults.c"
    subprocess.run(["cc", "-shared", "-fPIC", "-O2", "-o", server.root / "opt/faults.so", source], check=True)
    write(server, "/etc/sv/quorate/conf", "export LD_PRELOAD=/opt/faults.so FAULTS=/opt/orders\n")


def step_clock(server: Server, seconds: int) -> None:
    """Only the daemon of that machine sees the step."""
    write(server, "/opt/next", f"clock wall 0 {seconds * 1000}\norder {seconds}\n")
    (server.root / "opt/next").rename(server.root / "opt/orders")
    log = server.root / "opt/orders.log"
    until(
        "the shim steps the clock, which takes a dynamically linked program",
        lambda: log.exists() and f"order {seconds}\n" in log.read_text(),
        pause=0.1,
    )


def set_clock_ahead(cluster: Cluster, server: Server) -> None:
    step_clock(server, 3600)
    cluster.damages.append(Damage("clock", server, lambda: server.do("rm /opt/orders; sv -w 60 restart quorate")))


# Files and programs


def change_file(path: str, kind: str, change: Callable[[Path], object]) -> Action:
    def strike(cluster: Cluster, server: Server) -> None:
        change_without_reload(path, kind, change)(cluster, server)
        server.do("sv hup quorate")

    return strike


def change_without_reload(path: str, kind: str, change: Callable[[Path], object]) -> Action:
    def strike(cluster: Cluster, server: Server) -> None:
        file = server.root / path.lstrip("/")
        text, mode = file.read_text(), file.stat().st_mode
        change(file)
        cluster.damages.append(Damage(kind, server, lambda: write(server, path, text, mode)))

    return strike


def replace_text(old: str, new: str) -> Callable[[Path], object]:
    def change(file: Path) -> None:
        if old not in file.read_text():
            fail(f"{file} does not contain {old}")
        file.write_text(file.read_text().replace(old, new))

    return change


def break_program(name: str, text: str) -> Action:
    def strike(cluster: Cluster, server: Server) -> None:
        write_program(server, name, text)
        cluster.damages.append(Damage(name, server, lambda: write_program(server, name, PROGRAMS[name])))

    return strike


def remove_unit(cluster: Cluster, server: Server) -> None:
    server.do("rm /etc/service/httpd")
    cluster.damages.append(Damage("installation", server, lambda: server.do("ln -s /etc/sv/httpd /etc/service/httpd")))


def take_port(cluster: Cluster, server: Server) -> None:
    add_unit(server, "other", "busybox httpd -f -p 80 -h /opt")
    until("the port is taken", lambda: ":80 " in server.do("ss -Hltn"), pause=0.2)
    cluster.damages.append(Damage("start", server, lambda: server.kill("other")))


# The contact


def remove_contact_server(cluster: Cluster, _server: Server) -> None:
    def change(verb: str) -> None:
        cluster.outside.do("ip", "address", verb, f"{cluster.outside.provider}/24", "dev", "bridge")

    change("del")
    cluster.damages.append(Damage("contact", None, lambda: change("add")))


def reject_messages(cluster: Cluster, _server: Server) -> None:
    cluster.outside.hook_fault = "503"
    cluster.damages.append(Damage("contact", None, lambda: setattr(cluster.outside, "hook_fault", None)))


# Commands of an operator


def order(line: str) -> Action:
    def strike(_cluster: Cluster, server: Server) -> None:
        server.ask(line.format(node=server.name))

    return strike


# Exercises


def transfer_there_and_back(cluster: Cluster, _server: Server) -> None:
    """A transfer that fails is a result of the test, as it would be for a user."""
    master, follower = cluster.servers[:2]
    transfer(cluster, follower)
    transfer(cluster, master)


def transfer(cluster: Cluster, target: Server) -> None:
    done = target.try_asking(f"transfer {target.name} --wait 0s")
    cluster.note(f"quorate transfer {target.name}: {done.returncode}, {(done.stdout + done.stderr).strip()}")
    since = time.monotonic()
    cluster.wait(lambda: cluster.serving(since), MOVE_WITHIN_S)


def transfer_and_reload(cluster: Cluster, server: Server) -> None:
    transfer_there_and_back(cluster, server)
    server.do("sv hup quorate")


def switch_master_off(cluster: Cluster, _server: Server) -> None:
    """No transfer runs the fence."""
    power_off(cluster, cluster.servers[0])


def send_test_message(cluster: Cluster, server: Server) -> None:
    done = server.try_asking(f"contact test {CONTACT}")
    cluster.note(f"quorate contact test {CONTACT}: {done.returncode}, {(done.stdout + done.stderr).strip()}")


def latent(name: str, program: str, text: str, needs: str | None) -> Fault:
    return Fault(name, break_program(program, text), CANDIDATES, needs, exercise=transfer_there_and_back)


def of_service_file(name: str, change: Callable[[Path], object]) -> Fault:
    return Fault(name, change_file(SERVICE_FILE, "service file", change), CANDIDATES, "service")


def unannounced(name: str, strike: Action, roles: tuple[str, ...], needs: str | None) -> Fault:
    """No event and no reload tells the node of it."""
    return Fault(name, strike, roles, needs, grace_s=EXAMINED_WITHIN_S)


def of_program(name: str, path: str, change: Callable[[Path], object], needs: str) -> Fault:
    return unannounced(name, change_without_reload(path, "installation", change), CANDIDATES, needs)


FAULTS = [
    Fault("power-off", power_off),
    Fault("dead-daemon", kill("quorate", "daemon")),
    Fault("frozen-daemon", freeze("serve", "quorate", "daemon")),
    Fault("dead-runner", kill("quorate-services", "runner"), CANDIDATES, "service"),
    Fault("frozen-runner", freeze("service-runner", "quorate-services", "runner"), CANDIDATES, "service"),
    Fault("dead-run", kill("shop", "run"), CANDIDATES, "run"),
    Fault("frozen-web-server", signal_web_server(signal.SIGSTOP), ("master",), "probe"),
    Fault("full-disk", fill_disk),
    Fault("read-only-disk", make_disk_read_only, exercise=await_disk_probe),
    Fault("failing-disk", fail_disk, exercise=await_disk_probe),
    Fault("lost-carrier", unplug),
    Fault("closed-inbound", drop_packets("tcp dport 9901")),
    Fault("closed-outbound", drop_packets("tcp sport 9901")),
    Fault("changed-address", change_address),
    Fault("no-new-connections", drop_packets("tcp dport 9901 tcp flags == syn"), ("follower",), "address"),
    unannounced("wrong-vlan", leave_vlan, CANDIDATES, "address"),
    unannounced("taken-address", take_address, ("master",), "address"),
    unannounced("stray-address", copy_address, ("follower",), "address"),
    unannounced("closed-service-port", close_service_port, ("master",), "address"),
    unannounced("relayed-witness", route_through_master, ("follower",), "address"),
    # A child would inherit the shim's system call filter without its handler.
    Fault("wrong-clock", set_clock_ahead, needs="childless daemon", prepare=preload_shim),
    # On the master, this removes the service. A follower has ten minutes to pull before there is an alert.
    replace(of_service_file("missing-file", Path.unlink), roles=("follower",), excuses_alerts=True),
    of_service_file("different-file", replace_text("timeout: 5s", "timeout: 6s")),
    of_service_file("invalid-file", replace_text("run:", "rum:")),
    unannounced(
        "unloaded-typo",
        change_without_reload(SERVICE_FILE, "service file", replace_text("run:", "rum:")),
        ("follower",),
        "service",
    ),
    unannounced(
        "unloaded-node-typo",
        change_without_reload("/etc/quorate/node.yaml", "node file", replace_text("advertise:", "advertize:")),
        ("follower",),
        "address",
    ),
    of_program("missing-program", "/opt/shop/serve", Path.unlink, "service"),
    of_program("unexecutable-unit", "/etc/sv/httpd/run", lambda file: file.chmod(0o644), "unit"),
    unannounced("missing-unit", remove_unit, ("follower",), "unit"),
    Fault("taken-port", take_port, ("follower",), "address", exercise=transfer_there_and_back),
    Fault("reloaded-failure", break_program("start", "exit 1"), ("follower",), "service", exercise=transfer_and_reload),
    Fault("failing-health", break_program("health", "exit 2"), CANDIDATES, "health"),
    latent("failing-start", "start", "exit 1", None),
    # Under `quorate run` a program that hangs cannot be told from one that works.
    latent("hanging-start", "start", HANG, "stop"),
    latent("failing-stop", "stop", "exit 1", "stop"),
    latent("hanging-stop", "stop", HANG, "stop"),
    # The fence of a master runs only after that node has been a follower.
    Fault("failing-fence", break_program("fence", "exit 1"), ("follower",), "fence", exercise=switch_master_off),
    Fault("hanging-fence", break_program("fence", HANG), ("follower",), "fence", exercise=switch_master_off),
    Fault("missing-secret", change_file(SECRET_FILE, "secret", Path.unlink)),
    Fault("dead-contact", remove_contact_server, ("master",), excuses_alerts=True),
    Fault("rejecting-contact", reject_messages, ("master",), exercise=send_test_message, excuses_alerts=True),
    Fault("paused-contact", order(f"contact set {CONTACT} paused=true"), ("master",), "address", excuses_alerts=True),
    Fault("silence", order("silence --all --for 30d"), ("master",), "address", excuses_alerts=True),
    Fault("standby", order("standby {node}"), CANDIDATES, excuses_alerts=True),
    Fault("maintenance", order("maintenance on"), ("master",), excuses_alerts=True),
    Fault("stopped-service", order("service stop shop"), ("master",), "service", excuses_alerts=True),
]
