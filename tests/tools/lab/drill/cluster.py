"""The cluster of one case: three machines, the clients of its service, and its default contact."""

import json
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from ..client import Client
from ..hosts import NAMES, write
from ..machines import Machine
from ..monitored import Outside
from .server import Server, Status
from .setups import PROGRAMS, Setup, write_program

# The default is 30 s.
WATCH_NODES_S = 5
CONTACT = "ops"
SECRET_FILE = "/etc/quorate/secrets/contact"
SETTINGS = f"""election: {{policy: lowest-id, failback: never}}
watch: {{nodes: {WATCH_NODES_S}s, quorum: {WATCH_NODES_S}s}}
contacts: [{{name: {CONTACT}, webhook: {{file: {SECRET_FILE}}}}}]
notify: [{CONTACT}]
"""
ASK_EVERY_S, ANSWER_WITHIN_S = 0.5, 2.0
LOOK_EVERY_S = 0.5


@dataclass(frozen=True)
class Damage:
    """Something that stays broken until an operator repairs that kind of thing on that machine."""

    kind: str
    # None if it is outside the cluster.
    server: Server | None
    repair: Callable[[], object]


class Cluster:
    def __init__(self, setup: Setup, program: Path, place: Path, stack: ExitStack) -> None:
        """Boots the machines, which `stack` switches off. No daemon runs before `start`."""
        self.setup, self.place, self.began = setup, place, time.monotonic()
        self.outside = Outside()
        self.servers: list[Server] = []
        for index, name in enumerate(NAMES):
            machine = Machine(index, self.outside)
            machine.join(self.outside)
            self.servers.append(Server(name, machine, program, place))
            stack.callback(self.servers[-1].power_off)
        self.candidates = self.servers[:2] if setup.has_witness else self.servers
        self.clients: list[Client] = []
        self.damages: list[Damage] = []
        # By name, of the daemons that answered at the last look.
        self.statuses: dict[str, Status] = {}
        self.headlines: dict[str, str] = {}

    def start(self) -> None:
        document = ""
        for server in self.servers:
            write(server, "/etc/quorate/node.yaml", f'id: {server.name}\nadvertise: "{server.address}:9901"\n')
            write(server, SECRET_FILE, f"{self.outside.provider_url}/hook", 0o600)
            entry = server.ask("init" if document else "init --cluster shop")
            document += entry if server in self.candidates else entry.replace("}", ", role: witness}")
        for server in self.servers:
            write(server, "/tmp/cluster.yaml", document + SETTINGS)
            server.ask("init --from /tmp/cluster.yaml")
        for server in self.candidates:
            for name, text in PROGRAMS.items():
                write_program(server, name, text)
            self.setup.install(server)
        for server in self.servers:
            server.start("quorate")
        for address in [self.setup.address] if self.setup.address else [it.address for it in self.servers]:
            self.add_client(address)

    def add_client(self, address: str) -> None:
        self.clients.append(Client(self.outside, address, ASK_EVERY_S, ANSWER_WITHIN_S))

    def server(self, name: str) -> Server:
        return next(server for server in self.servers if server.name == name)

    def note(self, text: str) -> None:
        print(f"{time.strftime('%T')} {time.monotonic() - self.began:5.1f} s  {text}", flush=True)

    def wait(self, condition: Callable[[], object], limit_s: float) -> bool:
        """Looks at the nodes until the condition holds. Returns whether it did within the limit."""
        deadline = time.monotonic() + limit_s
        while True:
            self.look()
            if condition():
                return True
            if time.monotonic() > deadline:
                return False
            time.sleep(LOOK_EVERY_S)

    def look(self) -> None:
        self.statuses = {server.name: status for server in self.servers if (status := server.status())}
        for name in NAMES:
            status = self.statuses.get(name, {})
            codes = [finding["code"] for finding in status.get("findings", [])]
            headline = f"{status['role']}, {status['summary']['level']} {codes}" if status else "no answer"
            if self.headlines.get(name) != headline:
                self.headlines[name] = headline
                self.note(f"{name}: {headline} {status['summary']['text'] if status else ''}")

    def save(self, label: str) -> None:
        """Writes what the nodes have said last, and what the contact has received."""
        seen = {"statuses": self.statuses, "messages": self.outside.messages}
        (self.place / f"{label}.json").write_text(json.dumps(seen, indent=1))

    def saying_all_is_well(self) -> list[str]:
        return [name for name, status in self.statuses.items() if status["summary"]["level"] == "good"]

    def is_all_well(self) -> bool:
        return self.saying_all_is_well() == NAMES

    def master(self) -> Server | None:
        return next((self.server(name) for name, it in self.statuses.items() if it["role"] == "master"), None)

    def serving(self, since: float) -> str:
        """The machine that has answered a client last, if that was after `since`."""
        at, name = self.last_answer()
        return name if at > since else ""

    def outage_s(self) -> float:
        return time.monotonic() - self.last_answer()[0]

    def last_answer(self) -> tuple[float, str]:
        answers = (client.answers[-1] for client in self.clients)
        return max((answer for answer in answers if answer[1]), default=(self.began, ""))

    def open_incidents(self) -> list[str]:
        """The subjects of the alerts that the contact has received, and whose recovery it has not."""
        latest = {message["incident"]: message for message in list(self.outside.messages)}
        return [message["check"] for message in latest.values() if message["state"] != "up"]
