"""A program under keepalived and under `etcdctl lock`, for `under-mastership --others`."""

import os
import select
import shutil
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import lab
from lab import keepalived

# A program that lives this long after its daemon was killed counts as not stopped. The lease of
# `etcdctl lock` lasts 10 s by default.
SURVIVAL_S = 15.0
# Until a contender that was just started waits for its turn.
REST_S = 1.5
PROGRAM = '#!/bin/sh\necho "$1 $$" >>{place}/begun\necho $$ >{place}/$1.pid\nexec sleep 100000\n'
# A backup takes over (256 - priority) / 256 s after the master resigned (VRRP's skew time),
# so 254 is the fastest setting.
KEEPALIVED_PRIORITY = 254
START = '#!/bin/sh\nsetsid {place}/program "$1" &\n'
STOP = '#!/bin/sh\nread -r pid <{place}/$1.pid && kill "$pid"\n'


class Contenders:
    """Two daemons, one of which runs the program."""

    def __init__(self, place):
        self.place = Path(place)
        for name, text in {"program": PROGRAM, "start": START, "stop": STOP, "begun": ""}.items():
            (self.place / name).write_text(text.format(place=place))
            (self.place / name).chmod(0o755)
        self.daemons = [self.start(0)]
        lab.until("a program begins", self.begun)
        self.daemons.append(self.start(1))

    def begun(self):
        """Contender and pid of each program that has begun."""
        lines = (self.place / "begun").read_text().splitlines()
        return [tuple(map(int, line.split())) for line in lines]

    def replace(self, act):
        """Calls `act(daemon, program)` for the master. Gives the seconds until its program was dead
        (None if it survived), and until the next one began."""
        time.sleep(REST_S)
        before = self.begun()
        index, pid = before[-1]
        with os.fdopen(os.pidfd_open(pid)) as program, ThreadPoolExecutor() as pool:

            def death():
                is_dead = select.select([program], [], [], SURVIVAL_S)[0]
                return time.monotonic() - start if is_dead else None

            died = pool.submit(death)
            start = time.monotonic()
            act(self.daemons[index], pid)
            lab.until("the next program begins", lambda: self.begun() != before, pause=0.0002)
            began = time.monotonic() - start
            if died.result() is None:
                os.kill(pid, signal.SIGKILL)
        self.daemons[index].wait()
        (self.place / f"{index}.pid").unlink()
        self.daemons[index] = self.start(index)
        return died.result(), began

    def handover(self):
        """From the death of one program to the begin of the next; negative if they overlap."""
        died, began = self.replace(self.resign)
        if died is None:
            lab.fail(f"{self.name} did not stop its program")
        return began - died

    def daemon_killed(self):
        return self.replace(lambda daemon, _: self.kill(daemon))[0]

    def waiting_kib(self):
        time.sleep(REST_S)
        waiting = self.daemons[1 - self.begun()[-1][0]]
        return lab.memory_kib(self.pids(waiting))

    def pids(self, daemon):
        return [daemon.pid]

    def kill(self, daemon):
        lab.kill_together(self.pids(daemon))

    def stop(self):
        for daemon in self.daemons:
            self.kill(daemon)
        os.kill(self.begun()[-1][1], signal.SIGKILL)


class Keepalived(Contenders):
    """Notify scripts start and stop the program; the master resigns on SIGTERM."""

    name = "keepalived"

    def __init__(self, place):
        self.machines = lab.network(2)
        super().__init__(place)

    def start(self, index):
        scripts = [f'notify_master "{self.place}/start {index}" root', f'notify_stop "{self.place}/stop {index}" root']
        line = keepalived.line(self.place, "10.99.1.100/24", f"priority {KEEPALIVED_PRIORITY}", *scripts)
        return lab.Process([*self.machines[index].prefix, *line], subprocess.DEVNULL)

    def pids(self, daemon):
        """A parent, and its child that speaks VRRP. The parent also adopts the orphaned program."""
        children = Path(f"/proc/{daemon.pid}/task/{daemon.pid}/children").read_text()
        programs = {pid for _, pid in self.begun()}
        return [daemon.pid, *(set(map(int, children.split())) - programs)]

    def resign(self, daemon, _program):
        daemon.send(signal.SIGTERM)


class EtcdLock(Contenders):
    """`etcdctl lock NAME -- CMD` at three members; the lock is released when CMD exits."""

    name = "etcdctl lock"

    def __init__(self, place):
        if not shutil.which("etcdctl"):
            lab.fail("--others needs etcd and etcdctl (Debian: etcd-server, etcd-client)")
        self.etcd = lab.Etcd()
        self.etcd.settle()
        super().__init__(place)

    def start(self, index):
        line = ["etcdctl", f"--endpoints=http://{self.etcd.hosts[index]}:2379", "lock", "bench"]
        return lab.Process([*line, "--", self.place / "program", index], subprocess.DEVNULL)

    def resign(self, _daemon, program):
        os.kill(program, signal.SIGTERM)

    def stop(self):
        super().stop()
        self.etcd.stop()
