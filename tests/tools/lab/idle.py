"""What a program costs on a host while nothing happens, with all the processes that it starts."""

import contextlib
import os
import re
import time
from collections.abc import Sequence
from pathlib import Path

from .hosts import Host, processes

SETTLE_S = 30
MEASURE_S = 120


def cpu_seconds(host: Host, program: str) -> float:
    """Of the lasting processes of `program`, and of the children that these have reaped (proc_pid_stat(5))."""
    ticks = 0
    for pid in processes(host, program):
        try:
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        except (FileNotFoundError, ProcessLookupError):
            # The process was a short one, and its parent now has its time.
            continue
        ticks += sum(map(int, fields[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def memory_mib(host: Host, program: str, field: str) -> float:
    """`Rss` counts a shared page for each process, and `Anonymous` leaves out those of files (proc_pid_smaps(5))."""
    kib = 0
    for pid in processes(host, program):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            kib += sum(map(int, re.findall(rf"\n{field}: +(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text())))
    return kib / 1024


def last_process_id(host: Host) -> int:
    """Threads take numbers too, and so does the shell that prints this one."""
    return int(host.do("echo $$"))


def print_cost(program: str, roles: Sequence[tuple[str, Host]], others: Sequence[str] = ()) -> None:
    """`others` are further programs whose processes count."""
    programs = [program, *others]
    time.sleep(SETTLE_S)
    before = [(sum(cpu_seconds(host, it) for it in programs), last_process_id(host)) for _, host in roles]
    time.sleep(MEASURE_S)

    per_hour = 3600 / MEASURE_S
    for (role, host), (cpu, last) in zip(roles, before):
        used = (sum(cpu_seconds(host, it) for it in programs) - cpu) * per_hour
        resident, own = (sum(memory_mib(host, it, field) for it in programs) for field in ("Rss", "Anonymous"))
        started = (last_process_id(host) - last - 1) * per_hour
        print(
            f"idle {' and '.join(programs)} on the {role} under {host.kind}: {used:.1f} CPU s an hour, "
            f"{resident:.1f} MiB resident, {own:.1f} MiB its own; "
            f"the machine starts {started:.0f} processes and threads an hour",
            flush=True,
        )
