"""The pause of a handover and the idle cost of a container, beside those of the same program without one."""

import statistics

from ..hosts import await_service, write
from ..idle import print_cost
from ..process import until
from .site import COMPOSE, PROJECT, WORKER, Site

TRANSFERS = 9
# Notes when it begins and ends, to a hundredth of a second, and does nothing in between.
MEASURED = """note() { read now _ </proc/uptime; echo $now >>/shared/times; }
trap 'note; exit' TERM
note
$1 sleep 1d & wait
"""


def measure(site: Site) -> None:
    (site.shared / "measured").write_text(MEASURED)
    for host in site.hosts:
        write(host, PROJECT, COMPOSE.replace("/work]", f"/shared/measured, /{WORKER}]"))
    container = site.setup.usual_line.replace("/work", f"/shared/measured /{WORKER}")
    program = f"/srv/image/{WORKER} sh /shared/measured /srv/image/{WORKER}"

    for name, line in ("a plain program", program), (f"{site.setup.engine} {site.setup.line}", container):
        site.define(line)
        # The first start on each node creates the container.
        pauses = [pause_of_transfer(site) for _ in range(len(site.hosts) + TRANSFERS)][-TRANSFERS:]
        print(f"{name}: a transfer pauses for {statistics.median(pauses):.2f} s, at most {max(pauses):.2f} s")
        print_cost("quorate", [("master", site.master), ("follower", site.followers[0])], [site.setup.engine])


def pause_of_transfer(site: Site) -> float:
    times = site.shared / "times"
    site.master = await_service(site.hosts, site.hosts)
    until("the program has begun", lambda: times.exists() and times.read_text())
    times.write_text("")

    successor = site.hosts[(site.hosts.index(site.master) + 1) % len(site.hosts)]
    site.master.ask(f"transfer {successor.name}")
    site.master = successor
    until("the program has moved", lambda: len(times.read_text().split()) == 2, pause=0.1)
    end, beginning = map(float, times.read_text().split())
    return beginning - end
