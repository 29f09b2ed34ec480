"""Starts, measures and ends programs, and finds the one under test."""

import atexit
import contextlib
import ctypes
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import IO, Any, NoReturn, TypeVar

ROOT = Path(__file__).resolve().parents[3]
PATIENCE = 60.0

Found = TypeVar("Found")
# A file, a descriptor, or None for the output of this program.
Log = IO[Any] | int | None


def fail(message: str) -> NoReturn:
    sys.exit(f"error: {message}")


def binary(given: str | None) -> str:
    """The quorate to measure: the given one, or the newest release build of this checkout."""
    static = ROOT / "target/static/x86_64-unknown-linux-musl/release/quorate"
    built = [p for p in (static, ROOT / "target/release/quorate") if p.exists()]
    if given:
        return str(Path(given).resolve())
    if not built:
        fail("no release build: run `cargo build --release`, or name a program with --binary")
    return str(max(built, key=lambda p: p.stat().st_mtime))


def until(what: str, found: Callable[[], Found | None], patience: float = PATIENCE, pause: float = 0.005) -> Found:
    """Waits until `found()` gives something true; gives that."""
    deadline = time.monotonic() + patience
    while True:
        result = found()
        if result:
            return result
        if time.monotonic() > deadline:
            fail(f"in vain for {patience:.0f} s: {what}")
        time.sleep(pause)


class Process:
    """A program that ends with this one."""

    def __init__(self, line: Sequence[object], log: Log) -> None:
        self.child = subprocess.Popen(
            [str(word) for word in line],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
        )
        atexit.register(self.kill)

    @property
    def pid(self) -> int:
        return self.child.pid

    def poll(self) -> int | None:
        """Its exit code, or None while it runs."""
        return self.child.poll()

    def send(self, number: int) -> None:
        self.child.send_signal(number)

    def kill(self) -> None:
        if self.child.poll() is None:
            self.child.kill()
            self.child.send_signal(signal.SIGCONT)
            self.child.wait()

    def wait(self) -> int:
        return self.child.wait(timeout=PATIENCE)

    def cpu_ns(self) -> int:
        return cpu_ns([self.pid])

    def rss_kib(self) -> int:
        return memory_kib([self.pid])


def family(pid: int) -> list[int]:
    """The process and its descendants, parents first."""
    found = [pid]
    for parent in found:
        for children in Path(f"/proc/{parent}/task").glob("*/children"):
            with contextlib.suppress(OSError):
                found += map(int, children.read_text().split())
    return found


def kill_together(pids: Sequence[int]) -> None:
    """Kills processes so that none can react to the death of another. `pids` has parents first."""
    for number in (signal.SIGSTOP, signal.SIGKILL):
        # Children first: the kernel resumes a stopped process group when it is orphaned.
        for pid in reversed(pids):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)


def cpu_ns(pids: Iterable[int]) -> int:
    """Processor time so far, over all threads, including those that have exited."""

    def of(pid: int) -> int:
        clock = ctypes.c_int()
        if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
            fail(f"process {pid} has ended")
        return time.clock_gettime_ns(clock.value)

    return sum(map(of, pids))


def memory_kib(pids: Iterable[int], field: str = "VmRSS") -> int:
    """The sum of one field of /proc/PID/status."""

    def of(pid: int) -> int:
        _, _, rest = Path(f"/proc/{pid}/status").read_text().partition(f"{field}:")
        return int(rest.split()[0]) if rest else fail(f"process {pid} has no memory")

    return sum(map(of, pids))


def whole_lines(path: Path) -> str:
    """The text of a file to which another process may be appending, without an incomplete last line."""
    text = path.read_text(errors="replace")
    return text[: text.rfind("\n") + 1]
