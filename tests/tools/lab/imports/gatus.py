"""gatus 5. The sample is its config.yaml, and the verdicts come from its log (watchdog/endpoint.go)."""

import json
import re
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

from ..process import Process, fail
from .original import Answer, Original, Target, name_of


class Gatus(Original):
    explanations = (
        ("original down, quorate warning", "is now a warning"),
        ("original (up|down), quorate (up|down)|alert", "now join conditions"),
        ("alert", "gatus ignores this provider"),
        ("alert", "not converted: its contact"),
        ("^(other|empty).*original up, quorate down", "needs JSON|needs a number"),
        ("^(empty|status|dead).*original up, quorate down", "needs a record"),
        ("^(dead|expired|12 redirects).*original up, quorate down|alert: original ..,", "cannot be reached"),
    )

    def __init__(self, program: Path, sample: Path, place: Path) -> None:
        super().__init__(program, sample, place)
        text = re.sub(r"\$\{(\w+)\}|\$([A-Z_]{3,})", made_up, sample.read_text())
        # The detour through JSON separates what anchors share.
        config = json.loads(json.dumps(yaml.safe_load(text), default=str))
        config = {key: config[key] for key in ("alerting", "endpoints") if key in config} | {"concurrency": 1000}
        if not config.get("endpoints"):
            fail(f"{sample} has no endpoints")
        for index, endpoint in enumerate(config["endpoints"]):
            endpoint |= {"name": name_of(index), "interval": "1s"}
            # gatus refuses this condition at a short interval.
            conditions = [it for it in endpoint.get("conditions", []) if "[DOMAIN_EXPIRATION]" not in it]
            # A lower limit would measure the load of this machine.
            conditions = [re.sub(r"(\[RESPONSE_TIME\] <=?) \d+", r"\1 3000", it) for it in conditions]
            endpoint["conditions"] = conditions or ["[CONNECTED] == true"]
            url = f"dns://{endpoint['dns']['query-name']}" if "dns" in endpoint else endpoint["url"]
            self.targets.append(Target(endpoint["name"], url, satisfying(conditions)))
        self.files = [place / "gatus.yaml"]
        self.files[0].write_text(yaml.safe_dump(config))

    def start(self) -> None:
        with open(self.place / "gatus.log", "wb") as log:
            self.process = Process(["env", f"GATUS_CONFIG_PATH={self.files[0]}", self.program], log)

    def verdicts(self) -> dict[str, bool]:
        log = (self.place / "gatus.log").read_text()
        if self.process.poll() is not None:
            fail(f"gatus has ended: {log[-600:]}")
        return {name: result == "true" for name, result in re.findall(r"endpoint=(\w+);.*? success=(\w+)", log)}


def made_up(variable: re.Match[str]) -> str:
    """A value that suits the name and the place of an environment variable."""
    name, before = (variable[1] or variable[2]).lower().replace("_", "-"), variable.string[: variable.start()]
    if "proxy" in name:
        return ""
    if re.search(r"""url: *["']?\Z""", before):
        return f"https://{name}.test"
    values = {"(smtp|mail).*port$": "587", "ntfy.*token": "tk_1", "pushover": name[-30:].ljust(30, "x")}
    values |= {"port$": "8080", "-id$": "1234", "interval|timeout": "5s", "enabled": "true", "(mail|from|to)$": "a@b.test"}
    return next((value for pattern, value in values.items() if re.search(pattern, name)), name)


def satisfying(conditions: list[str]) -> Answer:
    """An answer that meets the usual forms of conditions."""
    status, texts, tree = 200, [], None
    for condition in conditions:
        found = re.fullmatch(r"(len|has)?\(?\[(STATUS|BODY)\](\S*?)\)? (\S+) (.*)", condition)
        if not found:
            continue
        function, placeholder, path, operator, right = found.groups()
        value: Any = re.sub(r"^any\(([^,)]*).*", r"\1", right)
        value = value[4:-1].replace("*", "") if value.startswith("pat(") else value
        if value.isdigit():
            value = int(value) + {">": 1, "<": -1, "!=": 1}.get(operator, 0)
        elif operator == "!=":
            value = "different"
        if placeholder == "STATUS":
            status = value if operator == "==" and value in range(200, 600) else status
        elif not path and not function:
            texts.append(str(value))
        elif (function, value) != ("has", "false"):
            value = [1] * value if function == "len" else {"true": True, "false": False}.get(value, value)
            tree = planted(tree, re.findall(r"[^.\[\]]+", path), value)
    return Answer(status, " ".join(texts) or "ok" if tree is None else json.dumps(tree))


def planted(tree: Any, steps: list[str], value: object) -> Any:
    """`tree` with `value` at the end of `steps`, unless a value is there."""
    if not steps:
        return value if tree is None else tree
    if steps[0].isdigit():
        items = tree if isinstance(tree, list) and tree else [None]
        return [planted(items[0], steps[1:], value)] * max(len(items), int(steps[0]) + 1)
    tree = tree if isinstance(tree, dict) else {}
    return tree | {steps[0]: planted(tree.get(steps[0]), steps[1:], value)}
