"""uptime-kuma 1.23 and 2. The program is its server/server.js, and the verdicts come from its table `heartbeat`.

The sample is a kuma.db, or YAML with the rows for a new one. There, `answer` is the healthy body of a monitor's target,
and `notify` has the ids of its notifications.
"""

import json
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

from ..process import Process, fail, until
from .original import CONTROL, Answer, Original, Target, name_of

# Other types would start programs or open sockets of this machine, or need a protocol that the mocks lack.
TYPES = ("http", "keyword", "json-query", "port", "ping", "dns", "smtp", "group")
# The server cannot keep up with one probe a second for each monitor.
INTERVAL_S = 4
UP, MAINTENANCE = 1, 3


class Kuma(Original):
    explanations = (
        ("^expiring.*original up, quorate warning", "an expiry is now one warning"),
        ("^expired.*original up, quorate down", "a bad certificate or handshake is now"),
        ("alert", "not converted: (its contact|slackchannel$)"),
        ("^(dead|expired|12 redirects).*original up, quorate unknown", "now makes it unknown"),
        ("^(other|empty).*original up, quorate down", "`.count` now fails"),
        ("^inactive", "paused for the maintenance"),
    )

    def __init__(self, program: Path, sample: Path, place: Path) -> None:
        super().__init__(program, sample, place)
        # The server insists on a front end, and finds its migrations and models in the working directory.
        # The enclosure has its own /run, in memory.
        self.home = Path("/run/kuma")
        for name in ("data", "dist"):
            (self.home / name).mkdir(parents=True)
        (self.home / "dist/index.html").touch()
        for name in ("db", "server"):
            (self.home / name).symlink_to(program.parents[1] / name)
        (self.home / "data/db-config.json").write_text('{"type": "sqlite"}')
        self.files = [self.home / "data/kuma.db"]
        self.answers: dict[int, str] = {}
        if sample.suffix == ".yaml":
            self.create(yaml.safe_load(sample.read_text()))
        else:
            for file in sample.parent.glob(f"{sample.name}*"):
                shutil.copy(file, f"{self.files[0]}{file.name.removeprefix(sample.name)}")
        self.sql("delete from heartbeat")
        self.sql("delete from setting where key = 'cloudflaredTunnelToken'")
        self.sql("delete from notification where config ->> 'type' = 'apprise'")
        self.sql(f"delete from monitor where type not in {TYPES}")
        self.sql("update monitor set interval = ?, retry_interval = 0, maxretries = maxretries > 0", INTERVAL_S)
        self.rename()

    def sql(self, statement: str, *values: object) -> list[dict[str, Any]]:
        with closing(sqlite3.connect(self.files[0], timeout=30)) as database, database:
            database.row_factory = sqlite3.Row
            return [dict(row) for row in database.execute(statement, values)]

    def create(self, tables: dict[str, list[dict[str, Any]]]) -> None:
        """Lets the server write its schema. A row is skipped if this release lacks one of its columns."""
        self.start()
        self.process.kill()
        self.insert("user", {"id": 1, "username": "lab"})
        for table, rows in tables.items():
            columns = {it["name"] for it in self.sql(f"pragma table_info({table})")}
            for row in rows:
                answer, notify = row.pop("answer", None), row.pop("notify", [])
                if set(row) <= columns:
                    row_id = self.insert(table, row | {"user_id": 1})
                    self.answers |= {row_id: answer} if answer else {}
                    for it in notify:
                        self.insert("monitor_notification", {"monitor_id": row_id, "notification_id": it})

    def insert(self, table: str, row: dict[str, Any]) -> int:
        values = [json.dumps(it) if isinstance(it, dict | list) else it for it in row.values()]
        statement = f"insert into {table} ({', '.join(row)}) values ({', '.join('?' * len(row))}) returning id"
        return int(self.sql(statement, *values)[0]["id"])

    def rename(self) -> None:
        """A group with notifications is named after its members, so that its alerts count for them."""
        monitors = self.sql("select * from monitor")
        notifying = {it["monitor_id"] for it in self.sql("select monitor_id from monitor_notification")}
        for monitor in monitors:
            name = name_of(monitor["id"])
            if monitor["type"] == "group":
                members = [name_of(it["id"]) for it in monitors if it["parent"] == monitor["id"]]
                name = " ".join(members) if monitor["id"] in notifying else f"group {monitor['id']}"
            else:
                status = int(json.loads(monitor["accepted_statuscodes_json"])[0][:3])
                keyword = None if monitor.get("invert_keyword") else monitor["keyword"]
                answer = Answer(max(status, 200), self.answers.get(monitor["id"], keyword or "ok"))
                self.targets.append(Target(name, url_of(monitor), answer))
            self.sql("update monitor set name = ? where id = ?", name, monitor["id"])

    def start(self) -> None:
        with open(self.place / "kuma.log", "wb") as log:
            self.process = Process(["env", "-C", self.home, "node", self.program, f"--host={CONTROL}"], log)
        until("uptime-kuma listens", lambda: "Listening on" in self.log(), 180, pause=1)

    def has_probed_since(self, unix_s: float) -> bool:
        fresh = "select monitor_id from heartbeat where unixepoch(time) >= ?"
        return not self.sql(f"select id from monitor where active and id not in ({fresh})", unix_s)

    def log(self) -> str:
        log = (self.place / "kuma.log").read_text(errors="replace")
        if self.process.poll() is not None:
            fail(f"uptime-kuma has ended: {log[-600:]}")
        return log

    def verdicts(self) -> dict[str, bool]:
        self.log()
        latest = self.sql("select monitor_id, status, max(id) from heartbeat group by monitor_id")
        verdicts = {name_of(it["monitor_id"]): it["status"] == UP for it in latest if it["status"] != MAINTENANCE}
        return {it.name: verdicts[it.name] for it in self.targets if it.name in verdicts}


def url_of(monitor: dict[str, Any]) -> str:
    kind, host = monitor["type"], monitor["hostname"]
    if kind in ("port", "smtp"):
        plain = "tcp" if kind == "port" else "starttls"
        scheme = {"secure": "tls", "starttls": "starttls"}.get(monitor.get("smtp_security") or "", plain)
        return f"{scheme}://{host}:{monitor['port']}"
    return str({"ping": f"icmp://{host}", "dns": f"dns://{host}"}.get(kind, monitor["url"]))
