"""Where daemons and their `quorate run` are started: as root, as an unprivileged user without
control groups, under the shipped systemd units, or in podman containers."""

import os
import select
import shutil
import signal
import subprocess
from pathlib import Path

import lab

NOBODY = 65534
SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
CGROUPS = Path("/sys/fs/cgroup")
# In place of an exit code: systemd ended a daemon that was stopped for longer than WatchdogSec.
WATCHDOG = "watchdog"
# A child of the program ignores SIGTERM, and would delay every planned move.
GRACE = "--grace=500ms"


def must(*words):
    line = [str(word) for word in words]
    done = subprocess.run(line, capture_output=True, text=True, timeout=lab.PATIENCE, check=False)
    if done.returncode:
        lab.fail(f"{' '.join(line)}: {done.stderr.strip()}")
    return done.stdout


class Root:
    """Children of this program, with the control groups of this machine."""

    # Whether the guard is left to run the hook `backup` when the daemon is killed.
    guard_outlives_daemon = True

    def __init__(self, place):
        self.place = place

    def prepare(self, node):
        """Called before the node is initialized."""

    def start_daemon(self, node):
        node.start()

    def start_run(self, node, program):
        """Returns the process of `quorate run`, or None if none can be started at present."""
        with open(node.home / "run.log", "ab") as log:
            return lab.Process([*node.line("run", "--restart", GRACE), "--", *program], log)

    def close(self):
        """Removes what the end of the namespaces does not."""


class User(Root):
    """An unprivileged user on a machine without control groups."""

    def __init__(self, place):
        super().__init__(place)
        must("umount", "--lazy", CGROUPS)

    def prepare(self, node):
        node.home.parent.chmod(0o755)
        for path in (node.home, node.home / "state", self.place / "shared", self.place / "hooked"):
            path.touch()
            os.chown(path, NOBODY, NOBODY)
        node.prefix += ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]
        node.prefix += ["env", f"PATH={SYSTEM_PATH}"]


class Systemd(Root):
    """A machine with a real systemd for each node. The units are the shipped ones; a drop-in lets
    them write their logs, and leaves the time of a restart to the plan."""

    def __init__(self, place):
        super().__init__(place)
        self.machines, self.inits = [], {}

    def prepare(self, node):
        line = [*node.prefix, lab.ROOT / "tests/tools/lab/init", "systemd", self.place]
        machine = subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.machines.append(machine)
        init = int(machine.stdout.readline() or lab.fail("systemd cannot be started here"))
        self.inits[node.name] = init
        node.prefix = ["nsenter", "--all", f"--target={init}"]
        node.places = []
        root = Path(f"/proc/{init}/root")
        shutil.copy(node.program, root / "usr/local/bin/quorate")
        (node.home / "sock").symlink_to(root / "run/quorate/quorate.sock")
        for folder in ("etc/quorate", "var/lib/quorate"):
            (root / folder).mkdir(exist_ok=True)
        (root / "etc/quorate/node.yaml").symlink_to(node.home / "node.yaml")
        must(*node.prefix, "mount", "--bind", node.home / "state", "/var/lib/quorate")

    def start_daemon(self, node):
        node.daemon = self.start(node, "quorate", "log", f"ReadWritePaths={self.place}")

    def start_run(self, node, program):
        line = " ".join(map(str, ["/usr/local/bin/quorate run --restart", GRACE, "--", *program]))
        return self.start(node, "run", "run.log", f"ExecStart=\nExecStart={line}")

    def start(self, node, name, log, settings):
        init = self.inits[node.name]
        drop_ins = Path(f"/proc/{init}/root", f"etc/systemd/system/{name}.service.d")
        if not drop_ins.exists():
            drop_ins.mkdir()
            shutil.copy(lab.ROOT / f"contrib/systemd/{name}.service", drop_ins.parent)
            text = f"[Service]\nRestart=no\nStandardError=append:{node.home / log}\n{settings}\n"
            (drop_ins / "chaos.conf").write_text(text)
            # An enabled unit stays loaded, and keeps its exit status.
            must(*node.prefix, "systemctl", "enable", name)
        return Unit(node.prefix, init, name)

    def close(self):
        for machine in self.machines:
            machine.stdin.close()
            machine.wait()


class Foreign:
    """A process that another program started, with the methods of `lab.Process`."""

    def __init__(self, pid):
        self.pid = pid
        try:
            self.pidfd = os.fdopen(os.pidfd_open(pid)) if pid else None
        except ProcessLookupError:
            self.pidfd = None

    def is_alive(self):
        return self.pidfd and not select.select([self.pidfd], [], [], 0)[0]

    def send(self, number):
        try:
            if self.pidfd:
                signal.pidfd_send_signal(self.pidfd.fileno(), number)
        except ProcessLookupError:
            return

    def kill(self):
        self.send(signal.SIGKILL)
        lab.until("a killed process ends", lambda: self.poll() is not None)


def status_field(pid, name):
    """The last word of that line of /proc/PID/status; None if the process is gone."""
    try:
        lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    except OSError:
        return None
    return next(line.split()[-1] for line in lines if line.startswith(f"{name}:"))


class Unit(Foreign):
    """The main process of a service."""

    def __init__(self, prefix, init, name):
        self.systemctl, self.name = [*prefix, "systemctl"], name
        before = self.show()["ExecMainPID"]
        # A run must not start a daemon that the plan keeps down.
        must(*self.systemctl, "start", "--no-block", "--job-mode=ignore-dependencies", name)
        started = lambda: {self.show()["ExecMainPID"]} - {before, "0"}
        (inner,) = lab.until(f"systemd starts {name}", started)
        children = Path(f"/proc/{init}/task/{init}/children").read_text().split()
        super().__init__(next((int(c) for c in children if status_field(c, "NSpid") == inner), 0))

    def show(self):
        wanted = "--property=ActiveState,Result,ExecMainPID,ExecMainCode,ExecMainStatus"
        lines = must(*self.systemctl, "show", wanted, self.name).splitlines()
        return dict(line.split("=", 1) for line in lines)

    def poll(self):
        if self.is_alive():
            return None
        unit = self.show()
        if unit["ActiveState"] not in ("inactive", "failed"):
            return None
        if unit["Result"] == WATCHDOG:
            return WATCHDOG
        status = int(unit["ExecMainStatus"])
        return status if int(unit["ExecMainCode"]) == os.CLD_EXITED else -status


class Container(Root):
    """The daemon is PID 1 of a podman container with runc and the default capabilities, and
    `quorate run` is executed in it. The image is this machine's /usr."""

    guard_outlives_daemon = False

    def __init__(self, place):
        super().__init__(place)
        if not (shutil.which("podman") and shutil.which("runc")):
            lab.fail("this platform needs podman and runc")
        # podman keeps its state in this mount namespace, and uses cgroup v2 only.
        for folder in ("/var/lib", "/dev/shm"):
            must("mount", "-t", "tmpfs", "-o", "mode=755", "none", folder)
        if (CGROUPS / "unified").exists():
            must("mount", "--bind", CGROUPS / "unified", CGROUPS)
        self.group = f"quorate-chaos-{os.urandom(4).hex()}"

    def prepare(self, node):
        root = Path("/run/images") / node.name
        (root / "etc").mkdir(parents=True)
        for name in ("bin", "lib", "lib64", "sbin"):
            (root / name).symlink_to(f"usr/{name}")
        if os.path.exists("/etc/machine-id"):
            shutil.copy("/etc/machine-id", root / "etc")

    def start_daemon(self, node):
        (node.home / "id").unlink(missing_ok=True)
        line = [*node.prefix, "podman", "--runtime=runc", "--cgroup-manager=cgroupfs"]
        line += ["--storage-driver=vfs", "--events-backend=none", "run", "--rm", "--network=host"]
        line += [f"--cgroup-parent=/{self.group}", "--cgroups=no-conmon", "--pids-limit=0"]
        line += ["--ulimit=host", "--volume=/usr:/usr:ro", f"--volume={self.place}:{self.place}"]
        line += ["--cidfile", node.home / "id", "--pidfile", node.home / "pid"]
        line += ["--rootfs", f"/run/images/{node.name}", node.program, "serve", *node.places]
        node.daemon = Contained(line, node.home / "pid", node.home / "log")

    def start_run(self, node, program):
        try:
            container = (node.home / "id").read_text()
        except FileNotFoundError:
            return None
        if not node.daemon.is_alive():
            return None
        line = ["runc", "exec", "--pid-file", node.home / "run.pid", container]
        line += [node.program, "run", "--restart", GRACE, *node.places, "--", *program]
        return Contained(line, node.home / "run.pid", node.home / "run.log")

    def close(self):
        group = CGROUPS / self.group
        if group.exists():
            (group / "cgroup.kill").write_text("1")
            events = group / "cgroup.events"
            lab.until("the containers end", lambda: "populated 0" in events.read_text())
            must("find", group, "-depth", "-type", "d", "-delete")


class Contained(Foreign):
    """A process in a container; `line` starts it, writes its pid and passes its exit code on."""

    def __init__(self, line, pid_file, log):
        pid_file.unlink(missing_ok=True)
        with open(log, "ab") as file:
            self.runtime = lab.Process(line, file)

        def pid():
            return int(pid_file.read_text() or 0) if pid_file.exists() else 0

        # PID 1 gets no signal for which it has no handler yet: pid_namespaces(7).
        def is_started():
            is_ours = status_field(pid(), "Name") == "quorate"
            caught = int(status_field(pid(), "SigCgt") or "0", 16)
            return is_ours and caught >> (signal.SIGTERM - 1) & 1 or self.poll() is not None

        lab.until("a process starts in its container", is_started, pause=0.02)
        super().__init__(pid())

    def poll(self):
        return self.runtime.poll()


PLATFORMS = {"root": Root, "user": User, "systemd": Systemd, "container": Container}
