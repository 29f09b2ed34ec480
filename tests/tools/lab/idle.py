"""What a program costs on a host while nothing happens, with all the processes that it starts."""

import contextlib
import os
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


def resident_mib(host: Host, program: str) -> float:
    """Pages that the processes of `program` share are counted for each of them."""
    pages = 0
    for pid in processes(host, program):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            pages += int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE") / (1 << 20)


def last_process_id(host: Host) -> int:
    """Threads take numbers too, and so does the shell that prints this one."""
    return int(host.do("echo $$"))


def print_cost(program: str, roles: Sequence[tuple[str, Host]]) -> None:
    time.sleep(SETTLE_S)
    before = [(cpu_seconds(host, program), last_process_id(host)) for _, host in roles]
    time.sleep(MEASURE_S)

    per_hour = 3600 / MEASURE_S
    for (role, host), (cpu, last) in zip(roles, before):
        used = (cpu_seconds(host, program) - cpu) * per_hour
        started = (last_process_id(host) - last - 1) * per_hour
        print(
            f"idle {program} on the {role} under {host.kind}: {used:.1f} CPU s an hour, "
            f"{resident_mib(host, program):.1f} MiB resident; "
            f"the machine starts {started:.0f} processes and threads an hour",
            flush=True,
        )
