//! Codes of events and alarms.

use super::{Code, code};

const NOTHING: &str = "Nothing.";

pub(super) const EVENTS: &[Code] = &[
    code(
        "standing",
        "This node knows of no master and asks the other voters for their votes.",
        "Nothing, unless it repeats: then see the reasons in election-failed.",
    ),
    code(
        "election-failed",
        "Too few voters granted their vote. `refusals` lists who refused and why, and who did not \
         answer.",
        "If it lasts longer than dead_after, look up those codes and check quorate status.",
    ),
    code(
        "positions-compared",
        "The data positions that decided an election or a handover. A last known value was not \
         sampled after the previous master ended: it comes from set-position or from release 0.6, \
         or the `position` command failed or took more than 2 s.",
        "Nothing, unless a command failed or was slow: the choice may then have missed newer data. \
         Make the command answer quickly, also while no primary runs.",
    ),
    code(
        "won",
        "This node has the votes of a majority. It does not act as master before its lease is \
         confirmed.",
        NOTHING,
    ),
    code("elected", "This node now acts as master. `term` is its fencing token.", NOTHING),
    code(
        "demoted",
        "This node stops acting as master; `reason` says why.",
        "If this was not requested, look up the reason with quorate explain.",
    ),
    code(
        "stop-confirmed",
        "Everything that ran under this node's mastership has ended; it may vote for others again.",
        NOTHING,
    ),
    code(
        "master-changed",
        "This node now knows another master than before, or none; `reason` says how it learned of \
         it.",
        "If there is no master for longer than dead_after, check quorate status on several nodes.",
    ),
    code("hook-ok", "A hook of node.yaml succeeded.", NOTHING),
    code(
        "hook-failed",
        "A hook exited with a non-zero code, was killed, or could not be started.",
        "See the lines `hook NAME:` in this node's log. The hook is retried as often as `retries` \
         allows.",
    ),
    code(
        "hook-timed-out",
        "A hook exceeded `timeout`, and was killed with all its descendants.",
        "Make it faster, or raise `timeout` under `hooks` in node.yaml.",
    ),
    code(
        "fence-waived",
        "An operator confirmed that a lost master is out, so the hook `fence` does not run for it.",
        "Nothing, if that node is off or cut off from the resources. Otherwise switch it off now.",
    ),
    code(
        "hook-gave-up",
        "A hook failed again on its last retry; the action in `on_fail` follows.",
        concat!(
            "Run it by hand on this node, as quorate hook test shows, and fix the problem. If it \
             works by hand, the service manager restricts it: see ",
            doc_page!("hooks.md"),
            "."
        ),
    ),
    code(
        "hook-check-failed",
        "The check hook reports that what the master hook set up is gone; the master hook is \
         repeated.",
        "Find out what removes it: a network manager that removes foreign addresses, an \
         administrator, or another service manager.",
    ),
    code(
        "hook-undone-late",
        "Mastership ended before the backup hook had succeeded; what still ran was killed.",
        "Check why the hook failed. If it was cut short, make it faster, or raise `stop` in \
         cluster.yaml. It is repeated until it succeeds.",
    ),
    code(
        "guard-lost",
        "The process that runs hooks was killed or stopped responding, so this node gave up \
         mastership.",
        "Check the system log for what killed it. A new one was started, and runs the backup hook.",
    ),
    code(
        "hand-edit-committed",
        "cluster.yaml was edited in this node's state directory, and the edit was committed.",
        NOTHING,
    ),
    code(
        "hand-edit-rejected",
        "cluster.yaml was edited in this node's state directory, and the master rejected the edit.",
        "The text was saved there as cluster.yaml.rejected. Look up `reason` with quorate explain, \
         and edit the file again.",
    ),
    code(
        "hand-edit-invalid",
        "cluster.yaml was edited in this node's state directory, and is not valid.",
        "Fix the line in the message and save again. Until then the committed document stays in \
         force.",
    ),
    code(
        "hand-edit-set-aside",
        "cluster.yaml was edited in this node's state directory, but another edit was committed \
         first.",
        "The text was saved there as cluster.yaml.mine: make the change again in the current file.",
    ),
    code(
        "quorum-gained",
        "This node is connected to enough voters to elect a master or become one.",
        NOTHING,
    ),
    code(
        "quorum-lost",
        "This node is connected to too few voters: it cannot elect a master, and stops if it is \
         one.",
        "Check quorate status for silent peers, and whether they or the network are down.",
    ),
    code("peer-heard", "Messages from a peer arrive again.", NOTHING),
    code(
        "peer-silent",
        "Nothing was received from a peer for dead_after.",
        "If that node should be up, check its daemon, and the network in between.",
    ),
    code("peer-both-ways", "A peer receives this node's messages again.", NOTHING),
    code(
        "peer-one-way",
        "Messages from a peer arrive, but it receives none from this node: the link works in one \
         direction only. If this node is master, that peer does not renew its lease.",
        "Check firewalls and routes from this node to the peer; quorate status shows both \
         directions.",
    ),
    code(
        "document-committed",
        "A majority has written this cluster.yaml to disk; it is now in force.",
        NOTHING,
    ),
    code(
        "handover-begun",
        "This node is handing mastership over to another node that is ready for it.",
        NOTHING,
    ),
    code(
        "handover-called-off",
        "This node had stopped for a handover, but keeps mastership in a new term.",
        "Run quorate explain with the reason of the event.",
    ),
    code(
        super::HEALTH_CHANGED,
        "Enough results of the health command in node.yaml changed this node to healthy or \
         unhealthy.",
        "If it is unhealthy, run the command by hand on this node; quorate status shows its last \
         output.",
    ),
    code(
        super::OVERRIDE_OVER,
        "A temporary standby or maintenance has expired; the master removes it from cluster.yaml.",
        "Nothing; if the message says that it cannot be removed, remove it with quorate edit.",
    ),
    code(
        super::PROGRAM_MISSING,
        "A program that ran on the master under quorate run --restart does not run there now.",
        "Start its service on every node. If it was removed on purpose, run quorate \
         forget-programs on the master.",
    ),
    code(
        super::NODE_JOINED,
        "This node admitted another one to the cluster by invitation, as an observer. The message \
         gives its address and key.",
        "If nobody on your team did this, remove the node: delete its line with quorate edit.",
    ),
    code(
        super::NODE_PROMOTED,
        "A node that joined is up to date, and was promoted to the role in its invitation.",
        NOTHING,
    ),
    code(
        super::KEY_CHANGED,
        "This node has a new key, and no other node accepts the old one any more.",
        "Nothing, if quorate key rotate was run. Tokens that name the old key are refused: create \
         new ones with quorate invite.",
    ),
    code(
        super::WATCHDOG_UNUSABLE,
        "The hardware watchdog in node.yaml cannot be armed, so this node does not act as master.",
        "The message says why. Make sure that nothing else uses the device, such as systemd's \
         RuntimeWatchdogSec, and that the daemon may write to it; quorate config check tests it \
         too.",
    ),
    code(
        super::ADDRESS_DIFFERS,
        "A member with the right key reports another listening address than cluster.yaml has. \
         Peers connect to both addresses until they are the same.",
        "If it moved, nothing: the master updates cluster.yaml once the node is reachable at the \
         new address and not at the old one. Otherwise fix `advertise` in its node.yaml and \
         restart its daemon.",
    ),
    code(
        super::NODE_MOVED,
        "A member with the right key was reached at another address than cluster.yaml had, and the \
         master updated cluster.yaml.",
        "Nothing; if the message says that it cannot be updated, use quorate edit.",
    ),
    code(
        super::TERM_RAISED,
        "This machine came back from an abandoned cluster, such as one that was recovered by \
         mistake, whose terms were higher than this cluster's. `term` in cluster.yaml records the \
         highest; the master starts an election at once to get above it.",
        "Nothing; if the message says that it cannot be recorded, use quorate edit.",
    ),
    code(
        super::PEER_INCOMPATIBLE,
        "A member supports no version of the node protocol that this release supports.",
        concat!(
            "Run releases that share a version on all nodes: see ",
            doc_page!("upgrade.md"),
            "."
        ),
    ),
    code(
        super::TWO_INSTANCES_OVER,
        "One of two processes with the same node key has ended; the other one counts again.",
        "Make sure that the remaining one is the right one, and find out why there were two.",
    ),
    code(
        super::EVENTS_LOST,
        "`lost` events are missing here: the client read too slowly or, in the history, they could \
         not be written to disk.",
        "Check quorate status for the current state. Read a stream without long pauses, and free \
         up space on the disk.",
    ),
    code(
        super::DAEMON_STARTED,
        "This node's daemon has started. If no daemon-stopped comes before it, the previous one \
         was killed or crashed, or the machine went down.",
        "If this is unexpected, check the system log for what ended the previous one.",
    ),
    code(
        super::DAEMON_STOPPED,
        "This node's daemon was asked to stop, and is shutting down.",
        NOTHING,
    ),
    code(
        super::STORAGE_STALLED,
        "A write to this node's disk is taking far too long. A master hands over if it can.",
        "Check that disk, and the system log for errors and load.",
    ),
    code(
        super::STORAGE_SCARCE,
        "The file system of the state directory is low on space or inodes, or has enough again; \
         the message gives the numbers.",
        "Free up space. Where the file system allows, a node reserves enough for votes and small \
         edits.",
    ),
    code(
        super::STORAGE_WRITABLE,
        "The disk accepts this node's state again after it had refused it. The existing state is \
         intact, and the node votes again.",
        NOTHING,
    ),
];

pub(super) const ALARMS: &[Code] = &[
    code(
        super::ALARM_ROLLED_BACK,
        "A node's disk holds older state than others have seen on it: an old snapshot, image or \
         backup was restored. The node has lost votes that it gave, so it no longer counts.",
        concat!(
            "Run quorate init --renew on that node, and pass the line that it prints to quorate \
             node add; see ",
            doc_page!("disaster.md"),
            "."
        ),
    ),
    code(
        super::ALARM_TWO_INSTANCES,
        "Two processes use the same node key: a machine or directory was cloned, and both copies \
         run. Neither counts until one of them is gone.",
        "Stop the copy and do not start it again with that state; the message has both addresses.",
    ),
    code(
        super::ALARM_RECOVERED_ELSEWHERE,
        "quorate recover was run on a node of this cluster, which continues as a new cluster \
         without this node; this node stays out unless its master continues or that recovery ends. \
         Or this cluster is such a recovery, and ended because the old majority or an earlier \
         recovery has a master.",
        concat!(
            "Decide at once which of the two clusters is right: both may have a master. See ",
            doc_page!("disaster.md"),
            "."
        ),
    ),
    code(
        super::ALARM_FOUNDED_TWICE,
        "A node of this cluster uses a document that does not list this node: the two were \
         initialized from different files, or this node was removed while it was away. Of two that \
         were initialized separately, the one that has made less progress stops taking part.",
        "Run quorate init --renew on each node that stopped taking part, quorate invite on one of \
         the others, and quorate join on the renewed ones.",
    ),
    code(
        "alarm-storage-failed",
        "The disk lost a write of this node's state, or may have. The node no longer votes or \
         acknowledges anything.",
        "Repair the disk, then restart its daemon.",
    ),
    code(
        super::ALARM_STORAGE_REFUSED,
        "The disk refuses writes: it is full, over quota or read-only. The existing state is \
         intact. This node does not vote until it can record votes again; a master stays in office \
         if no other node can take over.",
        "Free up space, or remount it writable. The node then recovers without a restart.",
    ),
    code(
        "alarm-two-masters",
        "Two nodes claim the same term, which cannot happen with intact state: a state directory \
         was copied or restored, or lost its votes.",
        "Stop both nodes. Find the one with the wrong state, and do not start it again with that \
         state.",
    ),
    code(
        "alarm-term-jump",
        "A peer's term is implausibly far ahead, and is ignored.",
        "Check that node's disk: its state is damaged or forged.",
    ),
    code(
        "alarm-position-conflict",
        "Two nodes have different documents with the same position: they were initialized from \
         different files, or one is damaged or was restored.",
        "Compare quorate show on all nodes. If there has never been a master, stop the daemon that \
         differs and run quorate init --from with the others' file there; otherwise take it out of \
         service.",
    ),
    code(
        "alarm-voter-ignored",
        "A voter with a later term keeps refusing; the master continues while its lease holds.",
        "Check whether that voter receives messages from the others: its link may work one way \
         only.",
    ),
    code(
        "alarm-clock-rate",
        "A voter's clock runs at another rate than this one's; if it gets worse, the voter will \
         not count.",
        "Check time synchronization and the hypervisor on both machines.",
    ),
    code(
        "alarm-stall",
        "The daemon was not scheduled in time: the machine is overloaded, or was paused.",
        "Check for load, swapping and snapshots at that time; raise dead_after if they are \
         unavoidable.",
    ),
    code(
        "alarm-wall-clock-jump",
        "The wall clock was set, or the machine was suspended. Leases do not depend on it.",
        "Check time synchronization if nobody set the clock.",
    ),
    code(
        "alarm-clocks-disagree",
        "Two clocks of this machine that should run alike do not, so neither can be trusted.",
        "Check the kernel's clock source and the hypervisor.",
    ),
    code(
        "alarm-stop-overdue",
        "What ran as master is not confirmed dead, although its time is over.",
        "Find its processes on this node, and kill them.",
    ),
    code(
        "alarm-not-undone",
        "The backup hook of a former master failed: what it set up may still be there.",
        "Check the log of that node, and remove the address, mount or service by hand. The hook is \
         repeated until it succeeds.",
    ),
    code(
        "alarm-stays-master",
        "A failure on the master would have moved mastership, but maintenance or `auto_failover: \
         false` prevents that.",
        "Fix what the event names, or move mastership: quorate transfer NODE.",
    ),
];
