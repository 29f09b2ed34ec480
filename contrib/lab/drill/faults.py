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
from .server import Server
from .setups import PROGRAMS, SERVICE_FILE, write_program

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
    """An idle follower writes only every two minutes (R91)."""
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


# Clocks


def preload_shim(_cluster: Cluster, server: Server) -> None:
    source = ROOT / "contrib/chaos/shim/faults.c"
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
        file = server.root / path.lstrip("/")
        text, mode = file.read_text(), file.stat().st_mode
        change(file)
        server.do("sv hup quorate")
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


def switch_master_off(cluster: Cluster, _server: Server) -> None:
    """No transfer runs the fence."""
    power_off(cluster, cluster.servers[0])


def send_test_message(cluster: Cluster, server: Server) -> None:
    done = server.try_asking(f"notify test {CONTACT}")
    cluster.note(f"quorate notify test {CONTACT}: {done.returncode}, {(done.stdout + done.stderr).strip()}")


def latent(name: str, program: str, text: str, needs: str | None) -> Fault:
    return Fault(name, break_program(program, text), CANDIDATES, needs, exercise=transfer_there_and_back)


def of_service_file(name: str, change: Callable[[Path], object]) -> Fault:
    return Fault(name, change_file(SERVICE_FILE, "service file", change), CANDIDATES, "service")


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
    # A child would inherit the shim's system call filter without its handler.
    Fault("wrong-clock", set_clock_ahead, needs="childless daemon", prepare=preload_shim),
    # On the master, this removes the service. A follower has ten minutes to pull before there is an alert.
    replace(of_service_file("missing-file", Path.unlink), roles=("follower",), excuses_alerts=True),
    of_service_file("different-file", replace_text("timeout: 5s", "timeout: 6s")),
    of_service_file("invalid-file", replace_text("run:", "rum:")),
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
    Fault("standby", order("standby {node}"), CANDIDATES, excuses_alerts=True),
    Fault("maintenance", order("maintenance on"), ("master",), excuses_alerts=True),
    Fault("stopped-service", order("service stop shop"), ("master",), "service", excuses_alerts=True),
]
