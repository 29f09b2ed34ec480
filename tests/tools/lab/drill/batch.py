"""Runs cases side by side. Each has a process of its own, so that it can have its own namespaces."""

import collections
import os
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path
from typing import Protocol

ENTRY_POINT = Path(__file__).with_name("run")


class Playable(Protocol):
    @property
    def name(self) -> str: ...

    @property
    def arguments(self) -> list[str]:
        """What selects this case on the command line."""

    def play(self, program: Path, place: Path) -> int: ...


def run_all(cases: list[Playable], program: Path, jobs: int) -> int:
    """Prints a line for each case and one with the counts. Returns the exit code."""
    began, logs = time.monotonic(), Path(tempfile.mkdtemp(prefix="quorate-drill-"))
    counts: collections.Counter[str] = collections.Counter()
    with tempfile.TemporaryDirectory(prefix="quorate-drill-program-") as folder:
        # A build may replace the program meanwhile.
        copy = Path(shutil.copy(program, Path(folder) / "quorate"))
        pool = ThreadPoolExecutor(jobs)
        try:
            for future in as_completed([pool.submit(run_one, case, copy, logs) for case in cases]):
                outcome, line = future.result()
                counts[outcome] += 1
                print(f"{outcome:8} {line}", flush=True)
        finally:
            pool.shutdown(cancel_futures=True)
    is_passed = counts["ok"] == len(cases)
    if is_passed:
        logs.rmdir()
    print(
        f"{len(cases)} cases in {time.monotonic() - began:.0f} s: {counts['ok']} passed, "
        f"{counts['VIOLATED']} violated a rule, {counts['ERROR']} could not be played"
    )
    return 0 if is_passed else 1


def run_one(case: Playable, program: Path, logs: Path) -> tuple[str, str]:
    began, folder = time.monotonic(), logs / case.name.replace("/", ".")
    folder.mkdir()
    with open(folder / "timeline", "w") as timeline:
        line = [sys.executable, str(ENTRY_POINT), "--binary", str(program), "--play", *case.arguments]
        environment = os.environ | {"TMPDIR": str(folder)}
        done = subprocess.run(
            line, stdin=subprocess.DEVNULL, stdout=timeline, stderr=timeline, env=environment, check=False
        )
    title = f"{case.name} ({time.monotonic() - began:.0f} s)"
    if done.returncode == 0:
        shutil.rmtree(folder)
        return "ok", title
    lines = [line for line in (folder / "timeline").read_text().splitlines() if not line.startswith("logs: ")]
    violations = [line for line in lines if line.startswith("rule ")]
    reason = (violations or lines or [f"exit code {done.returncode}"])[-1]
    return "VIOLATED" if violations else "ERROR", f"{title}: {reason}\n         logs: {folder}"
