"""A cluster that monitors, each node on a machine of its own, with targets and a webhook."""

import asyncio
import json
import os
import signal
import subprocess
import threading
import time

from .machines import Machine, own_network
from .process import fail, until
from .quorate import TIMINGS, Node, Quorate

PORT = 8080


class Outside:
    """The bridge between the machines, and one server on it: all targets, and the webhook."""

    address = "10.99.1.100"
    url = f"http://{address}:{PORT}"
    # The same server, for contacts whose route can fail apart from that of the targets.
    provider = "10.99.1.101"
    provider_url = f"http://{provider}:{PORT}"
    # As for a `Machine`. This program is in the bridge's network already.
    prefix = ()

    def __init__(self):
        if not own_network():
            fail("this machine forbids network namespaces: run as root")
        self.pid = os.getpid()
        self.do("ip", "link", "add", "bridge", "address", "02:00:00:00:00:01", "type", "bridge")
        self.do("ip", "address", "add", f"{self.address}/24", "dev", "bridge")
        self.do("ip", "address", "add", f"{self.provider}/24", "dev", "bridge")
        self.do("ip", "link", "set", "bridge", "up")
        # The targets that answer 503, and those that never answer.
        self.down, self.hanging = set(), set()
        # How /hook fails: "503", "recoveries" (503 for these only), "silent" (takes the message and
        # never answers), or None. /spare never fails.
        self.hook_fault = None
        # Each with its `webhook-id` as `id`, its `contact`, and its `arrival` and `time` by the
        # monotonic and the wall clock.
        self.messages = []
        threading.Thread(target=asyncio.run, args=[self.serve()], daemon=True).start()

    def do(self, *words):
        subprocess.run(words, check=True)

    async def serve(self):
        addresses = [self.address, self.provider]
        server = await asyncio.start_server(self.answer, addresses, PORT, backlog=1024)
        await server.serve_forever()

    async def answer(self, reader, writer):
        try:
            first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
            name = first.split()[1][1:]
            fault, is_failing = self.hook_fault if name == "hook" else None, name in self.down
            if name in ("hook", "spare"):
                headers = dict(line.lower().split(": ", 1) for line in lines)
                body = json.loads(await reader.readexactly(int(headers["content-length"])))
                is_failing = fault == "503" or (fault == "recoveries" and body["state"] == "up")
                body |= {"id": headers.get("webhook-id"), "contact": name}
                if not is_failing:
                    self.messages.append(body | {"arrival": time.monotonic(), "time": time.time()})
            if name in self.hanging or fault == "silent":
                await reader.read()
            status = "503 Down" if is_failing else "200 OK"
            head = f"HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
            writer.write(head.encode())
        except (OSError, asyncio.IncompleteReadError):
            # The caller was killed or cut off, as these runs intend.
            pass
        finally:
            writer.close()

    def about(self, check, state=None):
        found = (one for one in list(self.messages) if one.get("check") == check)
        return [one for one in found if state in (None, one["state"])]


class Monitored(Quorate):
    """A running cluster with a check for each of `names`."""

    def __init__(self, program, outside, names, options="", count=3, timing="default", **more):
        self.outside = outside
        self.machines = [Machine(index, outside) for index in range(count)]
        for machine in self.machines:
            machine.join(outside)
        addresses = [f"{machine.address}:9901" for machine in self.machines]
        prefixes = [machine.prefix for machine in self.machines]
        super().__init__(program, TIMINGS[timing][0], count, addresses, prefixes, **more)
        self.start()
        self.settle()
        if names:
            self.watch(names, options)

    def settle(self):
        return until("the cluster settles", self.settled, pause=0.2)

    def watch(self, names, options=""):
        url, node, file = self.outside.url, self.nodes[0], self.place / "checks.yaml"
        text = f'contacts:\n  - {{name: hook, webhook: "{url}/hook"}}\nnotify: [hook]\nchecks:\n'
        text += "".join(f'  - {{name: {name}, http: "{url}/{name}"{options}}}\n' for name in names)
        file.write_text(node.ask("show") + text)
        node.ask("apply", str(file))

    def machine(self, node):
        return self.machines[self.nodes.index(node)]

    def restart(self, node, how, pause=0.0):
        node.daemon.send(how)
        node.daemon.wait()
        time.sleep(pause)
        self.start_node(node)

    def mute(self, node: Node, hangs: bool) -> None:
        """Its packets to the providers vanish, or it has no route to them."""
        provider = self.outside.provider
        vanish = f"ip neighbour replace {provider} lladdr 02:00:00:00:00:99 dev wire"
        self.machine(node).do(*(vanish if hangs else f"ip route add unreachable {provider}").split())

    def unmute(self, node: Node) -> None:
        machine, provider = self.machine(node), self.outside.provider
        machine.do(*f"ip route flush exact {provider}/32".split())
        machine.do(*f"ip neighbour flush to {provider} nud permanent".split())

    def cut(self, one: Node, other: Node, seconds: float) -> None:
        """Cuts only the link between these two, for that long."""
        ends = [self.machine(one), self.machine(other)]
        for near, far in (ends, ends[::-1]):
            near.refuse(far)
        time.sleep(seconds)
        for end in ends:
            end.heal()

    def strike(self, fault, node, seconds):
        """One fault at `node`, which is over when this returns."""
        machine = self.machine(node)
        others = [other for other in self.machines if other is not machine]
        if fault == "killed":
            self.restart(node, signal.SIGKILL, seconds)
        elif fault == "restarted":
            self.restart(node, signal.SIGTERM)
        elif fault == "stopped":
            node.daemon.send(signal.SIGSTOP)
            time.sleep(seconds)
            node.daemon.send(signal.SIGCONT)
        else:
            machine.refuse_only({"partitioned": others, "uplink": [self.outside]}[fault])
            for other in others if fault == "partitioned" else []:
                other.refuse(machine)
            time.sleep(seconds)
            for one in self.machines:
                one.heal()
