"""The lab of the programs beside it: real quorate daemons, real etcd members, one machine.

Only Python's standard library. Every process it starts ends with it.
"""

from .etcd import Etcd
from .machines import Machine, loopback_bytes, network, own_network
from .process import (
    PATIENCE,
    ROOT,
    Process,
    binary,
    cpu_ns,
    fail,
    family,
    kill_together,
    memory_kib,
    until,
)
from .quorate import NAMES, TIMINGS, Node, Quorate, logs_on_failure, settled_master

__all__ = [
    "NAMES",
    "PATIENCE",
    "ROOT",
    "TIMINGS",
    "Etcd",
    "Machine",
    "Node",
    "Process",
    "Quorate",
    "binary",
    "cpu_ns",
    "fail",
    "family",
    "kill_together",
    "logs_on_failure",
    "loopback_bytes",
    "memory_kib",
    "network",
    "own_network",
    "settled_master",
    "until",
]
