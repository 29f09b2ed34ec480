"""app.py LOGS RELEASE START_S STOP_S CRASH_S: the program that is deployed.

It serves from START_S after its start until SIGTERM, and exits STOP_S later. It crashes CRASH_S after its start.
The files `running`, `serving` and `crashes` in the folder LOGS get its ticks, in the format of lab/ticks.py.
"""

import math
import os
import signal
import sys
import time

TICK_S = 0.05


def main() -> int:
    logs, release = sys.argv[1:3]
    start_s, stop_s, crash_s = map(float, sys.argv[3:6])
    files = {it: os.open(f"{logs}/{it}", os.O_WRONLY | os.O_APPEND) for it in ("running", "serving", "crashes")}

    def tick(log: str) -> None:
        os.write(files[log], f"{os.environ['QUORATE_NODE']} {release}/{os.getpid()} {time.monotonic():.6f}\n".encode())

    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    began, terminated = time.monotonic(), math.inf
    while True:
        tick("running")
        now = time.monotonic()
        if now >= terminated + stop_s:
            return 0
        if now >= began + crash_s:
            tick("crashes")
            return 1
        if began + start_s <= now < terminated:
            tick("serving")
        if signal.sigtimedwait([signal.SIGTERM], TICK_S):
            terminated = min(terminated, time.monotonic())


if __name__ == "__main__":
    sys.exit(main())
