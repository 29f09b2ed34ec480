"""The lab of the programs beside it: real quorate daemons on one machine.

Only Python's standard library. Every process it starts ends with it.
"""

from .machines import Machine, network, own_network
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
    whole_lines,
)
from .quorate import NAMES, TIMINGS, Node, Quorate, logs_on_failure, settled_master

__all__ = [
    "NAMES",
    "PATIENCE",
    "ROOT",
    "TIMINGS",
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
    "memory_kib",
    "network",
    "own_network",
    "settled_master",
    "until",
    "whole_lines",
]
