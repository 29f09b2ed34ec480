"""A real Kubernetes on the hosts of a site, with its control plane on the operator's machine.

There is no kube-proxy, CoreDNS, volume driver or registry. dnsmasq serves the records of headless Services, the
tests create the volumes, and images are imported from files. The settings suit only a closed network.
The settings for missing privileges follow kubernetes.io/docs/tasks/administer-cluster/kubelet-in-userns, and
docs/cri/config.md of containerd.
"""

import json
import os
import queue
import shutil
import signal
import subprocess
import threading
import time
from typing import Any

from ..hosts import PATH, Host, attempt, printed, write
from ..process import ROOT, Process, fail, until
from .site import OUTSIDE, SHARED, TICKS, Site

PROGRAMS = ROOT / "target/kubernetes/bin"
PAUSE_IMAGE = "localhost/pause:1"

# The hosts have no controllers in their control groups, and may not lower a score for the OOM killer.
CONTAINERD = f"""version = 2
root = "/var/lib/cri"
state = "/run/cri"
grpc.address = "/run/cri/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{PAUSE_IMAGE}"
restrict_oom_score_adj = true
disable_cgroup = true
disable_apparmor = true
cni = {{bin_dir = "/usr/lib/cni", conf_dir = "/etc/cni/net.d"}}
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
base_runtime_spec = "/etc/cri/base.json"
"""
CTR = "ctr --address /run/cri/containerd.sock --namespace k8s.io"
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "containerRuntimeEndpoint": "unix:///run/cri/containerd.sock",
    "featureGates": {"KubeletInUserNamespace": True},
    "cgroupsPerQOS": False,
    "enforceNodeAllocatable": [],
    "oomScoreAdj": 0,
    "failSwapOn": False,
    "localStorageCapacityIsolation": False,
    "evictionHard": {},
    "imageGCHighThresholdPercent": 100,
    "clusterDNS": [OUTSIDE],
    "clusterDomain": "cluster.local",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
}
# The kubelet insists on these global settings. It is shown plain files that have the values.
SYSCTLS = {"kernel/panic": 10, "kernel/panic_on_oops": 1, "vm/overcommit_memory": 1}


class KubernetesCluster:
    def __init__(self, site: Site) -> None:
        if not PROGRAMS.exists():
            fail(f"{PROGRAMS} does not exist: `release_tools` of .ci/run has the command that installs it")
        self.site = site
        self.log = (site.place / "control-plane.log").open("w")
        self.variables = {"PATH": f"{PROGRAMS}:{PATH}", "HOME": str(site.place), "KUBECONFIG": "kubeconfig"}
        self.volume_count = 0

        self.start_control_plane()
        self.names = NameServer(self)
        shutil.copy(PROGRAMS / "kubelet", site.shared)
        for host in site.hosts:
            self.install_node(host)
            self.start_node(host)

        first = site.hosts[0]
        first.do(f"""tar -C /usr/bin -c busybox | docker import -c 'CMD ["/busybox", "sleep", "1d"]' - {PAUSE_IMAGE}""")
        self.push(first, PAUSE_IMAGE)
        ready = "kubectl wait --for condition=Ready " + " ".join(f"node/{host.name}" for host in site.hosts)
        until("all nodes are ready", lambda: not self.attempt(ready).returncode, patience=180, pause=1)
        until("pods can be made", lambda: not self.attempt("kubectl get serviceaccount default").returncode, pause=1)

    def attempt(self, commands: str) -> subprocess.CompletedProcess[str]:
        return attempt(["sh", "-ec", commands], cwd=self.site.shared, env=self.variables)

    def type(self, commands: str) -> str:
        return str(printed(self.attempt(commands)))

    def start_control_plane(self) -> None:
        place = self.site.place
        token = os.urandom(16).hex()
        (place / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
        self.type(
            f"openssl genrsa -out {place}/accounts.key 2048\n"
            f"kubectl config set-cluster lab --server https://{OUTSIDE}:6443 --insecure-skip-tls-verify\n"
            f"kubectl config set-credentials admin --token {token}\n"
            "kubectl config set-context lab --cluster lab --user admin; kubectl config use-context lab"
        )

        self.start(f"etcd --data-dir {place}/etcd")
        self.start(
            f"kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir {place}/certs --bind-address {OUTSIDE}"
            f" --advertise-address {OUTSIDE} --token-auth-file {place}/tokens.csv --service-account-issuer lab"
            f" --service-account-key-file {place}/accounts.key --service-account-signing-key-file {place}/accounts.key"
            " --service-cluster-ip-range 10.96.0.0/24 --kubelet-preferred-address-types InternalIP"
        )
        until("the API is ready", lambda: not self.attempt("kubectl get --raw /readyz").returncode, 180, pause=1)
        common = f"--kubeconfig {self.site.shared}/kubeconfig --leader-elect=false --secure-port 0"
        self.start(f"kube-controller-manager {common} --root-ca-file {place}/certs/apiserver.crt")
        self.start(f"kube-scheduler {common}")

    def start(self, line: str) -> None:
        program, *arguments = line.split()
        Process([PROGRAMS / program, *arguments], self.log)

    def install_node(self, host: Host) -> None:
        number = host.machine.index + 1
        for machine in [self.site.outside, *(it.machine for it in self.site.hosts if it is not host)]:
            machine.do("ip", "route", "add", f"10.244.{number}.0/24", "via", f"10.0.0.{number}")

        addresses = {"type": "host-local", "subnet": f"10.244.{number}.0/24"}
        bridge = {"type": "bridge", "bridge": "cni0", "isDefaultGateway": True, "ipam": addresses}
        network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]}
        write(host, "/etc/cni/net.d/pods.conflist", json.dumps(network))

        # Every container gets the log of ticks from the runtime, so that the manifests stay as they are.
        base = json.loads(host.do("ctr oci spec"))
        base["mounts"].append({"source": TICKS, "destination": TICKS, "type": "bind", "options": ["bind"]})
        write(host, "/etc/cri/base.json", json.dumps(base))
        write(host, "/etc/cri/containerd.toml", CONTAINERD)
        write(host, "/etc/cri/kubelet.yaml", json.dumps(KUBELET))

        kubelet = f"{SHARED}/kubelet --config /etc/cri/kubelet.yaml --kubeconfig {SHARED}/kubeconfig"
        units = {
            "cri": "Type=notify\nKillMode=process\nExecStart=containerd --config /etc/cri/containerd.toml",
            "kubelet": f"ExecStart={kubelet} --node-ip 10.0.0.{number}",
        }
        for name, lines in units.items():
            unit = f"[Service]\nStandardError=append:/run/{name}.log\n{lines}\n"
            write(host, f"/etc/systemd/system/{name}.service", unit)

    def start_node(self, host: Host) -> None:
        """Also after each boot."""
        for name, value in SYSCTLS.items():
            host.do(f"file=$(mktemp -p /run); echo {value} >$file; mount --bind $file /proc/sys/{name}")
        # dockerd, which builds the images here, has set the policy to DROP.
        host.do("iptables --policy FORWARD ACCEPT; ln -s null /dev/kmsg")
        host.do("systemctl daemon-reload; systemctl start cri; systemctl start kubelet")

    def push(self, builder: Host, image: str) -> None:
        builder.do(f"docker save -o {SHARED}/pushed.tar {image}")
        for host in self.site.hosts:
            host.do(f"{CTR} images import {SHARED}/pushed.tar")

    def add_volume(self, claim: str, host: Host, kind: str, mode: int) -> None:
        """`kind` is `local`, to which the kubelet applies `fsGroup`, or `hostPath`, which it leaves as it is."""
        self.volume_count += 1
        name = f"volume-{self.volume_count}"
        host.do(f"mkdir -m {mode:o} /var/lib/{name}")

        on_host = {"key": "kubernetes.io/hostname", "operator": "In", "values": [host.name]}
        specification = {
            "capacity": {"storage": "1Gi"},
            "accessModes": ["ReadWriteOnce"],
            "claimRef": {"namespace": "default", "name": claim},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_host]}]}},
            kind: {"path": f"/var/lib/{name}"},
        }
        volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": specification}
        self.type(f"echo '{json.dumps(volume)}' | kubectl create -f -")


class NameServer:
    """Serves each change of a headless Service `delay_s` late, which is the worst that a cache of that age can do."""

    def __init__(self, cluster: KubernetesCluster) -> None:
        self.delay_s = 30
        self.file = cluster.site.place / "pods.hosts"
        self.file.touch()
        options = "--keep-in-foreground --conf-file=/dev/null --pid-file= --user=root --no-resolv --no-hosts"
        self.server = Process(["dnsmasq", *options.split(), "--local=/#/", f"--addn-hosts={self.file}"], cluster.log)

        self.changes: queue.Queue[tuple[float, dict[str, Any]]] = queue.Queue()
        threading.Thread(target=self.watch, args=[cluster], daemon=True).start()
        threading.Thread(target=self.publish, daemon=True).start()

    def watch(self, cluster: KubernetesCluster) -> None:
        path = "/apis/discovery.k8s.io/v1/endpointslices?watch=1&resourceVersion=0&timeoutSeconds=86400"
        line = ["kubectl", "get", "--raw", path]
        folder, variables = cluster.site.shared, cluster.variables
        with subprocess.Popen(line, cwd=folder, env=variables, stdout=subprocess.PIPE, stderr=cluster.log) as events:
            for event in events.stdout or []:
                self.changes.put((time.monotonic() + self.delay_s, json.loads(event)["object"]))

    def publish(self) -> None:
        records = {}
        while True:
            due, endpoints = self.changes.get()
            time.sleep(max(0, due - time.monotonic()))

            metadata = endpoints["metadata"]
            service = f"{metadata['labels']['kubernetes.io/service-name']}.{metadata['namespace']}.svc.cluster.local"
            pods = [it for it in endpoints["endpoints"] or [] if "hostname" in it and it["conditions"]["ready"]]
            records[service] = "".join(f"{it['addresses'][0]} {it['hostname']}.{service} {service}\n" for it in pods)
            self.file.write_text("".join(records.values()))
            self.server.send(signal.SIGHUP)
