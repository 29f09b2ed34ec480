//! Codes of the reasons that events give: why mastership ends, and how a node learns of a change.

use super::{Code, code};

const NOTHING: &str = "Nothing.";

pub(super) const ENDS: &[Code] = &[
    code(
        "ended-lease-ran-out",
        "Too few voters answered in time, so the lease expired.",
        "Find out what delayed the voters: network, load, or stopped daemons.",
    ),
    code(
        "ended-higher-term",
        "A voter has a higher term, so there may be a majority elsewhere.",
        "Nothing, unless it repeats: then check that voter's links.",
    ),
    code("ended-transfer", "An operator requested a transfer.", NOTHING),
    code(
        "ended-failback",
        "The preferred node is back, and its failback delay has passed.",
        NOTHING,
    ),
    code("ended-step-down", "An operator asked this node to step down.", NOTHING),
    code("ended-leaving", "This node's daemon was asked to stop.", NOTHING),
    code(
        "ended-storage-failed",
        "This node's disk failed or was full, and another node can write.",
        "Free up space, or repair the disk; quorate status on that node says which.",
    ),
    code(
        "ended-withdrawn",
        "Another cluster continues in the place of this one, or this node's disk was rolled back. \
         The node handed over to nobody.",
        "Run quorate status on that node: it says why, and what to do.",
    ),
    code(
        "ended-stalled-storage",
        "A write to this node's disk was stuck, and another node was ready to take over.",
        "Check that disk and the system log. The node does not run for election again for a \
         minute.",
    ),
    code(
        "ended-unhealthy",
        "The health command in node.yaml failed, and another node was ready to take over.",
        "Run that command by hand on this node; quorate status shows its last output.",
    ),
    code(
        "ended-standby",
        "cluster.yaml puts this node on standby, and another node was ready to take over.",
        "Nothing, if that was intended; quorate show says who set `standby` and until when.",
    ),
    code(
        "ended-suspended",
        "Maintenance stops everything that runs as master, on all nodes.",
        "Nothing, if that was intended; quorate maintenance off ends it.",
    ),
    code(
        "ended-hook-failed",
        "The master hook failed and `on_fail` is step-down.",
        "See the lines `hook master:` in this node's log, and fix what the hook starts.",
    ),
    code(
        "ended-program-failed",
        "The program under quorate run --restart exited within seconds, five times in a row.",
        "Check its own log on this node; quorate online NODE makes that node eligible again at \
         once.",
    ),
    code(
        "ended-guard-lost",
        "The supervisor of hooks, which stops what runs as master when time is up, was killed.",
        "Check the system log for what killed it; restart the daemon if it does not restart by \
         itself.",
    ),
    code(
        "ended-never-activated",
        "It was elected, but could not confirm its lease or its document in time.",
        "Check round trips and disk latency of the voters; raise dead_after if they cannot be \
         improved.",
    ),
    code(
        "ended-by-itself",
        "The program that ran as master ended, and mastership with it.",
        "Check the program's log for the reason.",
    ),
    code("ended-superseded", "There is a master with a later term.", NOTHING),
];

pub(super) const CHANGES: &[Code] = &[
    code("elected-here", "This node was elected.", NOTHING),
    code("announced", "The master announced itself.", NOTHING),
    code(
        "told-by-peer",
        "A peer follows that master; this node receives nothing from it directly.",
        "Check the link between this node and the master.",
    ),
    code(
        "promise-expired",
        "The master went silent, and the promise to it expired.",
        "Check that node if it should be up.",
    ),
    code(super::RELEASED, "The master released its mastership.", NOTHING),
    code(
        "no-longer-told",
        "The peer that reported the master went silent, or no longer follows one.",
        NOTHING,
    ),
];
