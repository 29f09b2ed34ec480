"""The page's deployment on Kubernetes."""

import functools
import re
import subprocess
from contextlib import AbstractContextManager

from ..hosts import Host
from ..process import until
from . import page
from .deployment import PATIENCE_S, Container, Deployment
from .kubernetes_cluster import KubernetesCluster
from .site import Site

IMAGE = "registry.example.net/worker"
# The kind of each pod's volume, and the mode of its top. The local-path provisioner makes the second kind.
VOLUMES = [("local", 0o755), ("hostPath", 0o777), ("local", 0o777)]


class Kubernetes(Deployment):
    def __init__(self, site: Site) -> None:
        self.cluster = KubernetesCluster(site)
        names = [f"quorate-{number}" for number in range(len(site.hosts))]
        super().__init__(site, [Container(name, functools.partial(self.execute, name)) for name in names])
        for container in self.containers:
            self.add_volume(container)

    def execute(self, name: str, line: str) -> subprocess.CompletedProcess[str]:
        return self.cluster.attempt(f"kubectl exec {name} -c quorate -- {line}")

    def host_of(self, container: Container) -> Host:
        return self.site.hosts[self.containers.index(container)]

    def add_volume(self, container: Container) -> None:
        kind, mode = VOLUMES[self.containers.index(container)]
        self.cluster.add_volume(f"state-{container.name}", self.host_of(container), kind, mode)

    def push(self, release: str) -> None:
        builder = self.site.hosts[0]
        self.site.build(builder, release)
        builder.do(f"docker tag localhost/worker {IMAGE}:{release}")
        self.cluster.push(builder, f"{IMAGE}:{release}")

    def start(self) -> None:
        self.cluster.type("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")
        self.push(self.release)
        self.cluster.type(page.block("kubectl apply"))

    def deploy(self, release: str) -> None:
        self.push(release)
        self.cluster.type(page.block("kubectl set image").replace(f"{IMAGE}:2", f"{IMAGE}:{release}"))

    def replace_all(self) -> None:
        def identities() -> set[str]:
            return set(self.cluster.type("kubectl get pods -o jsonpath={.items[*].metadata.uid}").split())

        old = identities()
        self.cluster.type("kubectl delete pods --all --wait=false")
        until("the old pods are gone", lambda: not old & identities(), pause=1)

    def lose_volume(self, container: Container) -> None:
        name = container.name
        self.add_volume(container)
        self.cluster.type(f"kubectl delete pvc/state-{name} pod/{name}")
        self.await_log(container, "token")
        self.join_again(container)

    def await_log(self, container: Container, text: str) -> None:
        logs = functools.partial(self.cluster.attempt, f"kubectl logs {container.name} -c quorate")
        until(f"{container.name} logs {text!r}", lambda: text in logs().stdout, PATIENCE_S, pause=2)

    def join_again(self, container: Container) -> None:
        self.add_volume(container)
        names = {"quorate-0": container.name, "quorate-1": self.other_than(container).name}
        self.cluster.type(re.sub("quorate-[01]", lambda it: names[it[0]], page.block("quorate-join")))

    def cut_off(self, container: Container) -> AbstractContextManager[None]:
        return self.site.cut_off(self.host_of(container))

    def logs(self) -> str:
        commands = "kubectl get pods,pvc -o wide; kubectl get events | tail -n 25"
        return self.cluster.attempt(f"{commands}; kubectl logs -l app=quorate --prefix --tail 25").stdout
