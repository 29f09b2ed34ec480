"""blackbox exporter. The sample is a directory with blackbox.yml and prometheus.yml. The `prometheus` on the PATH
relabels the targets, and the exporter is asked with the resulting parameters. Neither program sends alerts."""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

import yaml  # type: ignore[import-untyped]

from ..process import Process, fail, until
from .original import CONTROL, Answer, Original, Target, name_of


class Blackbox(Original):
    explanations = (
        ("^(empty|status).*original up, quorate down", "needs a record"),
        ("redirect.*original up, quorate down", "follows no redirect"),
        ("^12 redirects: original up", "more than 10 redirects"),
    )

    def __init__(self, program: Path, sample: Path, place: Path) -> None:
        super().__init__(program, sample, place)
        jobs = yaml.safe_load((sample / "prometheus.yml").read_text())["scrape_configs"]
        jobs = [job for job in jobs if job.get("metrics_path", "").endswith("/probe")]
        count = 0
        for job in jobs:
            groups, job["static_configs"] = job.get("static_configs") or [], []
            for group in groups:
                for address in group["targets"] or []:
                    labels = (group.get("labels") or {}) | {"name": name_of(count)}
                    job["static_configs"].append({"targets": [address], "labels": labels})
                    count += 1
            job |= {"scrape_interval": "1s"}
            job.pop("scrape_timeout", None)
        if not count:
            fail("prometheus.yml has no static target to probe")
        self.files = [sample / "blackbox.yml", place / "prometheus.yml"]
        self.files[1].write_text(yaml.safe_dump({"scrape_configs": jobs}))
        self.queries = self.relabelled()
        # Prometheus refuses a timeout that is longer than the interval.
        self.files[1].write_text(yaml.safe_dump({"scrape_configs": [it | {"scrape_timeout": "3s"} for it in jobs]}))
        modules = yaml.safe_load(self.files[0].read_text())["modules"]
        for name, query in self.queries.items():
            asked = dict(parse_qsl(query))
            self.targets.append(target(name, asked.get("target", ""), modules.get(asked.get("module", "http_2xx"), {})))

    def relabelled(self) -> dict[str, str]:
        """The query that Prometheus sends for each target."""
        line = [f"--config.file={self.files[1]}", f"--storage.tsdb.path={self.place}/data"]
        with open(self.place / "prometheus.log", "wb") as log:
            prometheus = Process(["prometheus", *line, f"--web.listen-address={CONTROL}:9090"], log)

        def listed() -> Any:
            return json.loads(fetched(9090, "/api/v1/targets") or "{}").get("data", {}).get("activeTargets")

        targets = until("Prometheus lists its targets", listed, pause=1)
        prometheus.kill()
        return {it["discoveredLabels"]["name"]: urlsplit(it["scrapeUrl"]).query for it in targets}

    def start(self) -> None:
        line = [f"--config.file={self.files[0]}", f"--web.listen-address={CONTROL}:9115"]
        with open(self.place / "blackbox.log", "wb") as log:
            Process([self.program, *line], log)
        until("the exporter listens", lambda: fetched(9115, "/"), pause=0.2)

    def verdicts(self) -> dict[str, bool]:
        with ThreadPoolExecutor(64) as pool:
            pages = pool.map(lambda query: fetched(9115, f"/probe?{query}"), self.queries.values())
        return {name: "\nprobe_success 1" in page for name, page in zip(self.queries, pages) if page}


def fetched(port: int, path: str) -> str | None:
    try:
        with closing(HTTPConnection(CONTROL, port)) as server:
            server.request("GET", path, headers={"X-Prometheus-Scrape-Timeout-Seconds": "3"})
            response = server.getresponse()
            return response.read().decode() if response.status == 200 else None
    except OSError:
        return None


def target(name: str, address: str, module: Any) -> Target:
    prober = module.get("prober", "http")
    options = module.get(prober) or {}
    patterns = options.get("fail_if_body_not_matches_regexp") or []
    patterns = [*patterns, *(step["expect"] for step in options.get("query_response", []) if "expect" in step)]
    body = "".join(re.sub(r"\(\?i\)|(\.|\\s)\*|\|.*|[\\^$()]", "", it) + "\n" for it in patterns)
    address = options["query_name"] if prober == "dns" else address
    url = address if "://" in address else f"{'tls' if options.get('tls') else prober}://{address}"
    return Target(name, url, Answer((options.get("valid_status_codes") or [200])[0], body or "ok"))
