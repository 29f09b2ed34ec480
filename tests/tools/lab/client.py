"""A client of a service that answers over HTTP with the name of its machine."""

import contextlib
import ctypes
import itertools
import socket
import threading
import time
from typing import Any

from .hosts import NAMES

CLONE_NEWNET = 0x40000000


class Client(threading.Thread):
    """Asks one address over a new connection each time, and notes who has answered."""

    def __init__(self, machine: Any, address: str, every_s: float, within_s: float) -> None:
        super().__init__(daemon=True)
        self.machine, self.address, self.is_over = machine, address, threading.Event()
        self.every_s, self.within_s = every_s, within_s
        self.answers = [(time.monotonic(), "")]
        self.start()

    def run(self) -> None:
        with open(f"/proc/{self.machine.pid}/ns/net") as namespace:
            if ctypes.CDLL(None).setns(namespace.fileno(), CLONE_NEWNET):
                return
        while not self.is_over.wait(self.every_s):
            with contextlib.suppress(OSError), socket.create_connection((self.address, 80), self.within_s) as link:
                link.sendall(b"GET / HTTP/1.0\r\n\r\n")
                name = link.makefile(errors="replace").read().rpartition("\n")[2]
                if name in NAMES:
                    self.answers.append((time.monotonic(), name))

    def server(self, since: float) -> str:
        """Who has answered last, if that was after `since`."""
        at, name = self.answers[-1]
        return name if at > since else ""

    def outage(self, since: float) -> float:
        """The longest time between two answers."""
        times = [since] + [at for at, _ in self.answers if at > since]
        return max(later - earlier for earlier, later in itertools.pairwise(times))
