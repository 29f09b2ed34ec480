"""What the scenarios need from three containers, wherever they run."""

import json
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any

from ..hosts import Installation, settled
from ..process import fail, until
from .site import Site

# The longest wait, which covers a rolling update on Kubernetes.
PATIENCE_S = 420


class Container(Installation):
    """`execute` runs a command line in the container."""

    def __init__(self, name: str, execute: Callable[[str], subprocess.CompletedProcess[str]]) -> None:
        self.name = name
        self.execute = execute

    def try_asking(self, line: str) -> subprocess.CompletedProcess[str]:
        return self.execute(f"quorate {line}")

    def status(self) -> dict[str, Any]:
        # An engine prints its own errors to standard output too.
        text = self.try_asking("status --json").stdout
        return dict(json.loads(text)) if text.startswith("{") else {}


class Deployment(ABC):
    """The first container is that of the founder."""

    def __init__(self, site: Site, containers: list[Container]) -> None:
        self.site = site
        self.containers = containers
        # The release of `my-app` that should be running.
        self.release = "1"

    @abstractmethod
    def start(self) -> None:
        """Builds the image, and founds the cluster."""

    @abstractmethod
    def deploy(self, release: str) -> None:
        """Replaces one container after another."""

    @abstractmethod
    def replace_all(self) -> None:
        """Replaces all containers at once."""

    @abstractmethod
    def lose_volume(self, container: Container) -> None:
        """Deletes the volume, and lets the node join again."""

    @abstractmethod
    def cut_off(self, container: Container) -> AbstractContextManager[None]:
        """Cuts the container's cable for the duration of the context."""

    @abstractmethod
    def logs(self) -> str:
        """Describes the containers after a failure."""

    def await_whole(self) -> Container:
        """Waits until all is well, and the master alone runs the wanted release. Returns the master."""

        def found() -> Container | None:
            master: Container = settled(self.containers)[0]
            running = [(it.node, it.identity.split("/")[0]) for it in self.site.ticks.running()]
            status = master.status()
            is_well = status and all(it["code"] == "failback-pending" for it in status["findings"])
            return master if is_well and running == [(master.name, self.release)] else None

        return until(f"only the master runs release {self.release}", found, patience=PATIENCE_S, pause=1)

    def other_than(self, container: Container) -> Container:
        return next(it for it in self.containers if it is not container)


def expect(is_so: object, what: str, details: object = "") -> None:
    if not is_so:
        fail(f"not true: {what}\n{details}")
