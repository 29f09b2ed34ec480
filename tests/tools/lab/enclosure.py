"""Processes and mounts of one's own, which end with this program however it ends."""

import ctypes
import os
import shutil
import signal
import subprocess
import sys
import tempfile

from .process import fail

CLONE_NEWNS, CLONE_NEWPID = 0x00020000, 0x20000000
PR_SET_PDEATHSIG = 1
# Where the temporary directory is seen inside: a unit with PrivateTmp= sees nothing below /tmp.
PLACE = "/run/chaos"


def inside(body, keep):
    """Runs `body(place)` in a process namespace, with mounts that nobody else sees; gives its exit
    code. When it ends, the kernel ends all other processes there."""
    libc = ctypes.CDLL(None, use_errno=True)
    place = tempfile.mkdtemp(prefix="quorate-chaos-")
    if libc.unshare(CLONE_NEWPID):
        fail("this machine forbids namespaces: run as root")
    child = os.fork()
    if child == 0:
        libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
        # So that Ctrl-C reaches the parent only, which passes it on.
        os.setsid()
        worker = os.fork()
        code = reap_until(worker) if worker else enclosed(libc, body, place)
        sys.stdout.flush()
        os._exit(code)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: os.kill(child, signal.SIGTERM))
    _, status = os.waitpid(child, 0)
    code = os.waitstatus_to_exitcode(status)
    if keep or code == 1:
        print(f"logs: {place}")
    else:
        shutil.rmtree(place, ignore_errors=True)
    return code if code >= 0 else 128 - code


def reap_until(worker):
    """The job of PID 1: collects orphans, and passes SIGTERM on. Gives the worker's exit code."""
    signal.signal(signal.SIGTERM, lambda *_: os.kill(worker, signal.SIGTERM))
    while True:
        pid, status = os.wait()
        if pid == worker:
            code = os.waitstatus_to_exitcode(status)
            return code if code >= 0 else 128 - code


def enclosed(libc, body, place):
    try:
        if libc.unshare(CLONE_NEWNS):
            fail("this machine forbids mount namespaces: run as root")
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)
        subprocess.run(["mount", "-t", "proc", "proc", "/proc"], check=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "none", "/run"], check=True)
        os.mkdir(PLACE)
        os.chmod(place, 0o755)
        subprocess.run(["mount", "--bind", place, PLACE], check=True)
        return body(PLACE)
    except SystemExit as end:
        if isinstance(end.code, str):
            print(end.code, flush=True)
            return 1
        return end.code or 0
    except BaseException:  # noqa: BLE001  (the interpreter must not unwind into the parent's code)
        import traceback

        traceback.print_exc()
        return 1
