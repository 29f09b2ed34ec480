"""What happens to a running deployment. Afterwards, `play` waits until it is whole, and looks for an overlap."""

import json
import re
import subprocess

from ..hosts import printed, settled, write
from ..process import ROOT, until
from ..random_faults.alerts import Alerts
from . import page
from .deployment import PATIENCE_S, Deployment, expect
from .docker import Compose, ThreeHosts
from .kubernetes import IMAGE, Kubernetes
from .site import CRASHING, INCOMPLETE, OUTSIDE, SHARED, TICKS

# A commit whose manifest runs the daemon as root, so that root owns the stored state.
ROOT_RELEASE = "180a3a79"


class Phone(Alerts):
    def __init__(self, deployment: Deployment) -> None:
        self.states: list[str] = []
        super().__init__(deployment.containers[0], OUTSIDE)

    def receive(self, notice: dict[str, str]) -> None:
        super().receive(notice)
        self.states.append(notice["state"])


# --- Everywhere ---


def rolling_update(deployment: Deployment) -> None:
    deployment.release = str(int(deployment.release) + 1)
    deployment.deploy(deployment.release)


def all_at_once(deployment: Deployment) -> None:
    deployment.replace_all()


def lost_volume(deployment: Deployment) -> None:
    founder = deployment.containers[0]
    cluster = founder.status()["cluster"]
    deployment.lose_volume(founder)
    deployment.await_whole()
    expect(founder.status()["cluster"] == cluster, "the founder is back in the same cluster")


def cut_cable(deployment: Deployment) -> None:
    ticks = deployment.site.ticks
    with deployment.cut_off(deployment.await_whole()):
        ticks.await_start(ticks.clock())


def bad_release(deployment: Deployment) -> None:
    phone = Phone(deployment)
    deployment.deploy(CRASHING)
    until("the outage is alerted", phone.text, PATIENCE_S, pause=1)

    rolling_update(deployment)
    until("the recovery is sent", lambda: not phone.text(), PATIENCE_S, pause=1)
    expect(phone.states == ["down", "up"], "there is one alert and one recovery", phone.states)
    deployment.containers[0].ask("contact remove phone")


def ping_check(deployment: Deployment) -> None:
    master = settled(deployment.containers)[0]
    master.ask(f"check add router ping={OUTSIDE}")
    until("the check is up", lambda: re.search(r"router +up", master.try_asking("checks").stdout), pause=1)
    master.ask("check remove router")


# --- Docker ---


def edited_settings(deployment: Compose) -> None:
    def edit(file: str, line: str) -> None:
        # The operator is an ordinary user of the host.
        editor = f"echo '{line}' >>{file}; chown 4711 {file}"
        deployment.type(page.block(f"vi {file}").replace(f"vi {file}", editor))

    edit("cluster.yaml", "election: {failback: never}")
    edit("node.yaml", "http_hosts: [shop.example.net]")
    deployment.await_whole()
    alpha = deployment.containers[0]
    expect("failback: never" in alpha.ask("show"), "the cluster has the edit")
    alpha.ask("doctor")
    printed(alpha.execute("/bin/busybox wget -qO- --header 'Host: shop.example.net' http://127.0.0.1:9902/status"))


def other_users(deployment: Compose) -> None:
    """Both images start twice as any user on a new named volume. The page's `chown` gives root's volume to a user."""
    host = deployment.host

    def start(options: str) -> None:
        # These are other clusters, whose workers must not write to the shared log.
        common = f"--name single --read-only --cap-drop ALL -v single:/var/lib/quorate -v /dev/null:{TICKS}"
        host.do(f"docker run -d {common} {options}")

    def serve(image: str, user: str, temporary: str) -> None:
        start(f"--user {user} --tmpfs {temporary}:mode=1777 -e QUORATE_CLUSTER=one -e QUORATE_NAME=one {image}")
        host.do("docker exec single quorate wait --for role=master; docker stop single; docker rm single")

    for image in "localhost/worker", "localhost/quorate":
        for user, temporary in ("1000", "/tmp"), ("4711:4711", "/tmp"), ("0", "/run"):
            host.do("docker volume rm --force single")
            serve(image, user, temporary)
            serve(image, user, temporary)

    start("--tmpfs /tmp -e QUORATE_CLUSTER=one localhost/worker")
    refusal = host.do("docker wait single; docker logs single 2>&1; docker rm single")
    expect("belongs to user 0, and this is user 1000" in refusal, "the error names the owner", refusal)
    host.do(f"{page.quoted('chown -R')} $(docker volume inspect -f {{{{.Mountpoint}}}} single)")
    serve("localhost/worker", "1000:1000", "/tmp")

    # Root may also keep the state at the top of a new volume.
    host.do("docker volume rm --force single")
    for _ in range(2):
        serve("-e QUORATE_DIR=/var/lib/quorate localhost/quorate", "0", "/run")


def lost_host(deployment: ThreeHosts) -> None:
    deployment.site.reboot(deployment.hosts[deployment.await_whole().name])


# --- Kubernetes ---


def service_names(deployment: Kubernetes) -> None:
    def get(arguments: str) -> subprocess.CompletedProcess[str]:
        return deployment.containers[2].execute(f"/bin/busybox wget -qO- {arguments}")

    master = deployment.await_whole()
    for domain in "", ".default", ".default.svc", ".default.svc.cluster.local":
        service, pod = f"http://quorate{domain}:9902", f"http://{master.name}.quorate{domain}:9902"
        expect("quorate_" in printed(get(f"{service}/metrics")), f"{service} has the metrics")
        expect(master.name in printed(get(f"{pod}/leader")), f"{pod} is the master")

    refusal = get("--header 'Host: quorate.example.net' http://quorate:9902/metrics").stderr
    expect("403" in refusal, "another name is refused", refusal)


def slow_dns(deployment: Kubernetes) -> None:
    """If the update outruns the records, the new pods have no majority for tens of seconds."""
    names, ticks = deployment.cluster.names, deployment.site.ticks
    usual_s, began = names.delay_s, ticks.clock()
    names.delay_s = 60
    rolling_update(deployment)
    names.delay_s = usual_s

    pause_s = ticks.without(began, ticks.clock())
    expect(pause_s < 10, "the worker does not wait for DNS", f"{pause_s:.1f} s")


def incomplete_release(deployment: Kubernetes) -> None:
    """The image lacks the program, so the update halts at the first pod, and the old release keeps running."""
    deployment.push(INCOMPLETE)
    deployment.cluster.type(f"kubectl set image statefulset/quorate quorate={IMAGE}:{INCOMPLETE}")
    deployment.await_log(deployment.containers[2], "/app/worker does not exist")
    until("the old release runs", deployment.site.ticks.running, pause=0.1)
    deployment.deploy(deployment.release)


def lost_node(deployment: Kubernetes) -> None:
    """The pod's /tmp outlives the power failure, with the socket and the records of the previous boot."""
    host = deployment.host_of(deployment.await_whole())
    deployment.site.reboot(host)
    deployment.cluster.start_node(host)


def opened_volume(deployment: Kubernetes) -> None:
    """Without `OnRootMismatch`, the kubelet opens the state to the group. The page's command repairs the volume."""

    def patch(policy: str, init_containers: list[dict[str, object]] | None) -> None:
        pod = {"securityContext": {"fsGroupChangePolicy": policy}, "initContainers": init_containers}
        change = json.dumps({"spec": {"template": {"spec": pod}}})
        deployment.cluster.type(f"kubectl patch statefulset quorate --patch '{change}'")

    patch("Always", None)
    deployment.await_log(deployment.containers[2], "mode 2770")

    repair: dict[str, object] = {
        "name": "repair",
        "image": f"{IMAGE}:{deployment.release}",
        "command": ["/bin/busybox", "sh", "-c", page.quoted("chmod -R")],
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        "volumeMounts": [{"name": "state", "mountPath": "/var/lib/quorate"}],
    }
    patch("OnRootMismatch", [repair])
    deployment.cluster.type("kubectl rollout status statefulset/quorate")


def volumes_of_root(deployment: Kubernetes) -> None:
    """Starts a cluster that runs as root. It gets the present kubernetes.yaml, then the restricted file."""
    cluster, pods, builder = deployment.cluster, deployment.containers, deployment.site.hosts[0]
    deployment.push(deployment.release)
    cluster.push(builder, "localhost/quorate:latest")
    line = ["git", "-C", str(ROOT), "show", f"{ROOT_RELEASE}:contrib/container/kubernetes.yaml"]
    write(builder, f"{SHARED}/older.yaml", subprocess.check_output(line, text=True))

    create_secret, apply_restricted, await_rollout, _ = page.block("kubectl apply").splitlines()
    cluster.type(f"{create_secret}; kubectl apply -f older.yaml; {await_rollout}")
    identity = settled(pods)[0].status()["cluster"]
    cluster.type(f"kubectl apply -f kubernetes.yaml; {await_rollout}")
    ping_check(deployment)

    cluster.type(apply_restricted)
    for pod in reversed(pods):
        deployment.await_log(pod, "belongs to user 0")
        deployment.join_again(pod)
    cluster.type(await_rollout)
    expect(settled(pods)[0].status()["cluster"] == identity, "the cluster is still the same")
