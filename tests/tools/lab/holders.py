"""Which machines have an address, by the kernel's own events.

One netlink socket in the hub's namespace receives the events of all machines
(NETLINK_LISTEN_ALL_NSID, netlink(7)), so their order is the kernel's, however late they are read.
Only the times depend on the reader, which is a process of its own with a real-time priority.
"""

import atexit
import contextlib
import json
import os
import socket
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

# From linux/netlink.h, linux/rtnetlink.h and linux/if_addr.h.
SOL_NETLINK, NETLINK_LISTEN_ALL_NSID = 270, 8
RTMGRP_IPV4_IFADDR, RTMGRP_IPV6_IFADDR = 0x10, 0x100
RTM_NEWADDR, IFA_ADDRESS = 20, 1
HEADER_BYTES, IFADDRMSG_BYTES = 16, 8


@dataclass(frozen=True)
class Change:
    # By time.monotonic().
    at: float
    # The indexes of the machines that have the address from then on.
    holders: frozenset[int]


class Holders:
    """Follows `addresses` on `machines`, none of which may have one yet."""

    def __init__(self, machines: Sequence[Any], addresses: Sequence[str]) -> None:
        prefix = machines[0].hub.prefix
        # Listing the ports gives each namespace its id.
        ports = json.loads(subprocess.check_output([*prefix, "ip", "-json", "link"]))
        ids = {port["ifname"]: port.get("link_netnsid") for port in ports}
        self.indexes = {ids[f"port{machine.index}"]: machine.index for machine in machines}
        self.changes = {address: [Change(time.monotonic(), frozenset())] for address in addresses}
        self.reader = subprocess.Popen([*prefix, sys.executable, __file__], stdout=subprocess.PIPE, text=True)
        atexit.register(self.stop)
        assert self.reader.stdout
        if not self.reader.stdout.readline():
            sys.exit("error: cannot listen to the address events of other namespaces")
        threading.Thread(target=self.follow, args=[self.reader.stdout], daemon=True).start()

    def follow(self, lines: Iterator[str]) -> None:
        for line in lines:
            at, namespace, sign, address = line.split()
            index, changes = self.indexes.get(int(namespace)), self.changes.get(address)
            if index is not None and changes:
                old = changes[-1].holders
                new = old | {index} if sign == "+" else old - {index}
                if new != old:
                    changes.append(Change(float(at), new))

    def of(self, address: str) -> frozenset[int]:
        return self.changes[address][-1].holders

    def require_all_events(self) -> None:
        if self.reader.poll() is not None:
            sys.exit("error: address events were lost")

    def periods(self, address: str, since: float = 0.0) -> list[tuple[int, float]]:
        """The number of holders and the seconds of each period that has not ended by `since`."""
        self.require_all_events()
        changes = list(self.changes[address])
        ends = [change.at for change in changes[1:]] + [time.monotonic()]
        return [(len(it.holders), end - max(it.at, since)) for it, end in zip(changes, ends) if end > since]

    def without(self, address: str, since: float) -> float:
        """For how many seconds no machine had it."""
        return sum(seconds for count, seconds in self.periods(address, since) if count == 0)

    def doubled(self, address: str, since: float = 0.0) -> list[float]:
        """The seconds of each period in which several machines had it."""
        return [seconds for count, seconds in self.periods(address, since) if count > 1]

    def stop(self) -> None:
        self.reader.kill()
        self.reader.wait()


def address_in(message: bytes) -> str:
    offset = HEADER_BYTES + IFADDRMSG_BYTES
    while True:
        length, kind = struct.unpack_from("HH", message, offset)
        if kind == IFA_ADDRESS:
            return socket.inet_ntop(message[HEADER_BYTES], message[offset + 4 : offset + length])
        offset += (length + 3) & ~3


def print_events() -> None:
    """Ends with ENOBUFS if an event is lost."""
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    events = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
    events.setsockopt(SOL_NETLINK, NETLINK_LISTEN_ALL_NSID, 1)
    events.bind((0, RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR))
    print("listening", flush=True)
    while True:
        message, notes, _, _ = events.recvmsg(4096, socket.CMSG_SPACE(4))
        at = time.monotonic()
        sign = "+" if struct.unpack_from("H", message, 4)[0] == RTM_NEWADDR else "-"
        for _, _, namespace in notes:
            print(at, *struct.unpack("i", namespace), sign, address_in(message), flush=True)


if __name__ == "__main__":
    print_events()
