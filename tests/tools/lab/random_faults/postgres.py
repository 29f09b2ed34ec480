"""The clients, the server faults, the operator and the oracle for the recipe of postgres.md."""

import contextlib
import ctypes
import re
import signal
from collections.abc import Callable, Mapping

from ..hosts import ADDRESS, Host, processes, send
from ..process import until
from .database import Condition, Injection
from .driver import NETWORK, POWER, address_of
from .history import Fault, History, Loss, Write, now, tell

SERVICE_FILE = "/etc/quorate/services/postgres.yaml"
STREAMS = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND usename = 'quorate_replica'"
# The records of the row, the message and the commit.
OVERHEAD_BYTES = 140
# The writes of this time come on top of what the floor allows.
UNREPORTED_S = 5
# A primary that is cut off from the other nodes also commits until its lease ends.
UNREPORTED_WHEN_CUT_OFF_S = 9
# The faults in which a primary cannot send its last WAL.
CRASHES = ("power_cut", "crash", "crashed_child", "empty_return")
# The faults in which a standby receives none.
INTERRUPTIONS = (*CRASHES, *POWER, *NETWORK, "restart", "stop", "shutdown", "dropped_link")

libpq = ctypes.CDLL("libpq.so.5")
libpq.PQconnectdb.restype = libpq.PQexec.restype = ctypes.c_void_p
libpq.PQgetvalue.restype = libpq.PQerrorMessage.restype = ctypes.c_char_p
TUPLES_OK = 2


class Session:
    """The numbers are the rows of the table `orders`."""

    def __init__(self, settings: str) -> None:
        self.connection = ctypes.c_void_p(libpq.PQconnectdb(f"{settings} user=shop dbname=postgres".encode()))

    def ask(self, statements: str) -> str:
        """Commits the statements as one transaction, and returns the first value of the last one."""
        result = ctypes.c_void_p(libpq.PQexec(self.connection, statements.encode()))
        try:
            if libpq.PQresultStatus(result) != TUPLES_OK:
                raise ConnectionError(libpq.PQerrorMessage(self.connection))
            return str(libpq.PQgetvalue(result, 0, 0).decode())
        finally:
            libpq.PQclear(result)

    def write(self, number: int, size: int) -> Write:
        # Unlike a value in a row, a message is not compressed in the WAL.
        host = self.ask(f"""
            INSERT INTO orders VALUES ({number});
            NOTIFY news, '{number}';
            SELECT current_setting('lab.host'), pg_logical_emit_message(true, 'lab', repeat('x', {size}))
        """)
        return Write(number, size + OVERHEAD_BYTES, host)

    def numbers(self) -> set[int]:
        return set(map(int, self.ask("SELECT string_agg(id::text, ' ') FROM orders").split()))

    def close(self) -> None:
        libpq.PQfinish(self.connection)


class Postgres:
    """Each server has the name of its host as the setting `lab.host`. `client` has the page's connection settings."""

    port = 5432

    def __init__(self, hosts: list[Host], servers: list[Host], data: str, client: str) -> None:
        self.hosts = hosts
        self.servers = servers
        self.is_synchronous = servers == hosts
        self.data = data
        self.client = client
        # Each lasts from the deletion of a server's data until a client has read from that server again.
        self.erasures = History()
        # When the operator has last accepted a loss.
        self.accepted_at = 0.0

    def conditions(self) -> list[Condition]:
        return []

    def server_faults(self) -> Mapping[str, Injection]:
        faults: list[Injection] = [restart, stop, shutdown, crash, crashed_child, self.empty_return]
        faults += [dropped_link, checkpoint]
        return {it.__name__: it for it in faults}

    def empty_return(self, host: Host) -> None:
        """The server with the last copy only crashes, because no recipe could bring its data back."""
        signal_server(host, signal.SIGSTOP)
        if self.intact() != [host]:
            self.erasures.faults.append(Fault("erasure", host.name))
            host.do(f"if [ -e {self.data} ]; then mv {self.data} {self.data}.lost; rm -r {self.data}.lost; fi")
        crash(host)

    def intact(self) -> list[Host]:
        return [it for it in self.servers if not self.erasures.between(now(), now(), ["erasure"], it.name)]

    def connect(self) -> Session:
        return Session(f"host={ADDRESS} {self.client}")

    def has(self, host: Host, number: int) -> bool:
        settings = f"host={address_of(host.machine)} {self.client} target_session_attrs=any"
        with contextlib.suppress(OSError), contextlib.closing(Session(settings)) as session:
            if number in session.numbers():
                for erasure in self.erasures.between(now(), now(), ["erasure"], host.name):
                    erasure.ended = now()
                return True
        return False

    def allowance(self, loss: Loss, history: History) -> str | None:
        """The first table of the page, and the section "Lost data"."""
        old, new = loss.before.host, loss.after.host
        # The client notes a confirmation up to a second late.
        span = loss.writes[0].at - 1, loss.after.at

        erased = {it.host for it in self.erasures.between(*span, ["erasure"])}
        if old in erased and loss.before.at < self.accepted_at < loss.after.at:
            return "their disks were lost, and the operator has accepted that"
        if self.is_synchronous or old == new:
            return None

        absent = {it.host for it in history.between(loss.before.at, loss.before.at, (*POWER, "cut_cable", "partition"))}
        is_cut_off = len(absent - {old}) == 2 or history.between(loss.before.at, loss.before.at, ["partition"], old)
        unreported_s = UNREPORTED_WHEN_CUT_OFF_S if is_cut_off else UNREPORTED_S
        if loss.exceeds_limits(loss.writes, unreported_s):
            return None
        if history.between(*span, (*CRASHES, *NETWORK), old) or history.between(*span, INTERRUPTIONS, new):
            return "they had not reached the standby"
        return None

    def remedy(self, advice: str, history: History) -> bool:
        """As the page says, the operator accepts a loss only if there is no primary, and a single server has data."""
        survivor, *others = [it for it in self.servers if (it.root / self.data[1:]).exists()]
        if "`Lost data`" not in advice or others or order(survivor, "SHOW in_hot_standby") == "off":
            return False
        tell(f"the operator continues with the data of {survivor.name}")
        self.accepted_at = now()
        self.continue_with(survivor)
        return True

    def continue_with(self, survivor: Host) -> None:
        """Types the section "Lost data"."""
        if survivor.status()["role"] != "master":
            survivor.ask(f"transfer {survivor.name} --force --wait 0s")
        if not self.is_synchronous:
            return

        survivor.do(f"sed -i 's/ synchronous/ asynchronous/' {SERVICE_FILE}; systemctl reload quorate")
        until("two standbys stream", lambda: order(survivor, STREAMS) == "2", patience=180, pause=1)
        survivor.do(f"sed -i 's/ asynchronous/ synchronous/' {SERVICE_FILE}; systemctl reload quorate")
        until("the primary has restarted", lambda: order(survivor, "SHOW synchronous_standby_names"), pause=1)
        for host in self.servers:
            if host is not survivor:
                host.ask("service pull --yes")


def order(host: Host, statement: str) -> str:
    """Returns the output, which is empty if the server is down."""
    psql = "runuser -u postgres -- /usr/lib/postgresql/*/bin/psql -XAt -h /run/postgresql"
    return str(host.attempt(f'cd /; timeout 5 {psql} -c "{statement}"').stdout.strip())


def signal_server(host: Host, number: int, title: str = "") -> None:
    """Signals the server's processes whose title matches that pattern. The server may be down."""
    for pid in processes(host, "postgres"):
        with contextlib.suppress(OSError), open(f"/proc/{pid}/cmdline") as file:
            if re.search(title, file.read()):
                send([pid], number)


def restart(host: Host) -> None:
    """The page has one command for the primary, and one for a standby."""
    if host.status().get("role") == "master":
        host.attempt("timeout 5 quorate service restart postgres")
    else:
        host.do("systemctl try-restart quorate-services")


def stop(host: Host) -> Callable[[], object]:
    host.do("systemctl stop quorate-services")
    return lambda: host.do("systemctl start quorate-services")


def shutdown(host: Host) -> None:
    """A fast shutdown, as by `pg_ctl stop`, which quorate has not ordered."""
    signal_server(host, signal.SIGINT, "--recovery_target_timeline")


def crash(host: Host) -> None:
    signal_server(host, signal.SIGKILL)


def crashed_child(host: Host) -> None:
    """The postmaster survives, and runs a crash recovery."""
    signal_server(host, signal.SIGKILL, ": checkpointer")


def dropped_link(host: Host) -> None:
    signal_server(host, signal.SIGTERM, ": (walsender quorate_replica|walreceiver)")


def checkpoint(host: Host) -> None:
    order(host, "CHECKPOINT")
