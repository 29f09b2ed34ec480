"""The clients, the server faults and the operator for the recipe of redis.md."""

import contextlib
import re
import socket
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from ..hosts import ADDRESS, Host
from ..process import until
from .database import Condition, Injection
from .driver import address_of
from .history import History, Loss, Write, now, tell
from .redis_oracle import Reading, allowance
from .redis_oracle_cases import judge_cases

PORT = 6379
# The one of the page.
PASSWORD = "YOUR-PASSWORD"
# Often enough to see the data of a restarted server before a primary overwrites it.
READ_EVERY_S = 0.5
CONFIG = "/etc/redis/redis.conf"
MESSAGE_BYTES = 1000
# What the server replicates at least for SETBIT and SET, beside the value.
OVERHEAD_BYTES = 70
# The same for PUBLISH, with its message.
PUBLISH_BYTES = MESSAGE_BYTES + 30


class Session:
    """The numbers are the bits of the key `orders`."""

    def __init__(self, address: str) -> None:
        with socket.create_connection((address, PORT), timeout=2) as link:
            self.stream = link.makefile("rwb")
        self.ask(f"AUTH {PASSWORD}")

    def ask(self, *commands: str) -> Any:
        """Returns the last reply."""
        self.send(*commands)
        replies = [self.reply() for _ in commands]
        return replies[-1]

    def send(self, *commands: str) -> None:
        for words in map(str.split, commands):
            self.stream.write(f"*{len(words)}\r\n".encode())
            self.stream.writelines(f"${len(it)}\r\n{it}\r\n".encode() for it in words)
        self.stream.flush()

    def reply(self) -> Any:
        line = self.stream.readline()
        if line.startswith(b"-NOPERM"):
            raise PermissionError(line)
        if line.startswith(b"-") or not line.endswith(b"\r\n"):
            raise ConnectionError(line)
        if line.startswith(b"*"):
            return [self.reply() for _ in range(int(line[1:]))]
        if not line.startswith(b"$") or int(line[1:]) < 0:
            return b""
        if len(string := self.stream.read(int(line[1:]) + 2)) < int(line[1:]) + 2:
            raise ConnectionError("the reply is incomplete")
        return string[:-2]

    def write(self, number: int, size: int) -> Write:
        commands = f"SETBIT orders {number} 1", f"SET filler {'x' * size}", "CONFIG GET syslog-ident"
        self.send(*commands, f"PUBLISH news {'x' * MESSAGE_BYTES}")
        *_, (_, host) = [self.reply() for _ in commands]

        # A message that the ACL rejects is not replicated.
        replicated = size + OVERHEAD_BYTES
        with contextlib.suppress(PermissionError):
            self.reply()
            replicated += PUBLISH_BYTES
        return Write(number, replicated, host.decode())

    def read(self) -> Reading:
        return Reading(now(), self.ask("GET orders"))

    def numbers(self) -> set[int]:
        reading = self.read()
        return set(filter(reading.has, range(8 * len(reading.bits))))

    def close(self) -> None:
        self.stream.close()


class Redis:
    """Each server has the name of its host as its `syslog-ident`, and runs under systemd."""

    port = PORT

    def __init__(self, hosts: list[Host], servers: list[Host], persistence: str) -> None:
        judge_cases()
        self.hosts, self.servers, self.persistence = hosts, servers, persistence
        self.readings = {it.name: [Reading(now(), b"")] for it in servers}
        for host in servers:
            threading.Thread(target=self.keep_reading, args=[host], daemon=True).start()

    def keep_reading(self, host: Host) -> None:
        while True:
            with contextlib.suppress(OSError), contextlib.closing(Session(address_of(host.machine))) as session:
                while True:
                    self.readings[host.name].append(session.read())
                    time.sleep(READ_EVERY_S)
            time.sleep(READ_EVERY_S)

    def conditions(self) -> list[Condition]:
        return [Condition("an ACL without channels", 3, 1, self.without_channels)]

    @contextlib.contextmanager
    def without_channels(self) -> Iterator[None]:
        """The line in the file keeps the ACL over a restart."""
        for host in self.servers:
            host.do(f"echo 'user default on >{PASSWORD} ~* resetchannels +@all' >>{CONFIG}")
            set_channels(host, "resetchannels")
        yield
        for host in self.servers:
            host.do(f"sed -i '/^user default /d' {CONFIG}")
            set_channels(host, "allchannels")

    def server_faults(self) -> Mapping[str, Injection]:
        faults: list[Injection] = [restart, stop, crash, empty_return, wrong_password]
        faults += {"none": [], "snapshots": [snapshot], "aof": [rewrite]}[self.persistence]
        return {it.__name__: it for it in faults}

    def connect(self) -> Session:
        return Session(ADDRESS)

    def has(self, host: Host, number: int) -> bool:
        return self.readings[host.name][-1].has(number)

    def allowance(self, loss: Loss, history: History) -> str | None:
        return allowance(loss, history, self.readings, self.persistence)

    def remedy(self, advice: str, history: History) -> bool:
        """The operator keeps the copy with the latest write, so a remedy excuses no loss."""
        master = self.hosts[0].try_asking("master").stdout.strip()
        newest = max(self.servers, key=lambda it: (self.readings[it.name][-1].latest(), it.name == master))
        if newest.name != master and re.search(r"quorate transfer \w+ --force", advice):
            tell(f"the operator forces {newest.name}")
            # The command fails if the service needs the second remedy too.
            newest.try_asking(f"transfer {newest.name} --force --wait 0s")
            return True
        if newest.name == master and "stop the other servers" in advice:
            tell(f"the operator stops all servers but {newest.name}")
            began, repairs = now(), [stop(it) for it in self.servers if it is not newest]
            until("the remedy works", lambda: history.writes[-1].at > began, patience=180, pause=0.5)
            for repair in repairs:
                repair()
            return True
        return False


def set_channels(host: Host, rule: str) -> None:
    def is_set() -> bool:
        with contextlib.suppress(OSError), contextlib.closing(Session(address_of(host.machine))) as session:
            session.ask(f"ACL SETUSER default {rule}")
            return True
        return False

    until(f"the server of {host.name} accepts `{rule}`", is_set, pause=0.5)


def order(host: Host, command: str) -> None:
    """The server may be down."""
    host.attempt(f"REDISCLI_AUTH={PASSWORD} timeout 5 redis-cli {command}")


def restart(host: Host) -> None:
    host.do("systemctl restart redis-server")


def stop(host: Host) -> Callable[[], object]:
    host.do("systemctl stop redis-server")
    return lambda: host.do("systemctl start redis-server")


def crash(host: Host) -> None:
    """The init restarts the server at once, unless it was stopped."""
    host.attempt("systemctl kill --signal=KILL redis-server")


def empty_return(host: Host) -> None:
    host.attempt("systemctl kill --signal=STOP redis-server")
    host.do("rm -rf /var/lib/redis/*")
    crash(host)


def wrong_password(host: Host) -> Callable[[], object]:
    """Breaks the link to the primary. Unlike with a closed port, the nodes can still ask each other's servers."""
    order(host, "CONFIG SET masterauth wrong")
    order(host, "CLIENT KILL TYPE master")
    return lambda: order(host, f"CONFIG SET masterauth {PASSWORD}")


def snapshot(host: Host) -> None:
    order(host, "BGSAVE")


def rewrite(host: Host) -> None:
    order(host, "BGREWRITEAOF")
