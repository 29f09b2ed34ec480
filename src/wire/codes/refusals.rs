//! Codes of refusals between nodes and to operators, and the exit codes.

use super::{Code, code};

const NOTHING: &str = "Nothing.";
const WAIT: &str = "Nothing: this is temporary. Try again a little later.";

pub(super) const REFUSALS: &[Code] = &[
    code("refused-stale-term", "The requesting node is in an older term than this node.", NOTHING),
    code(
        "refused-term-jump",
        "The requesting node's term is implausibly far ahead.",
        "Check its disk: its state is damaged or forged.",
    ),
    code(
        "refused-already-voted",
        "This node has already voted for another candidate in that term.",
        NOTHING,
    ),
    code(
        "refused-position-behind",
        "The requesting node's document is older than this node's, and may lack committed edits.",
        "Nothing: it fetches the newer document and tries again.",
    ),
    code(
        "refused-data-behind",
        "The candidate's data is older than that voter's by more than `max_lag`, or its age is \
         unknown.",
        "Nothing: a node with newer data becomes master. If none can, run quorate transfer NODE \
         --force: what only the newer data holds is lost.",
    ),
    code(
        "refused-behind-last-master",
        "The candidate's data is behind the last known position of the lost master by more than \
         `max_lag_on_failover`, or its position is unknown.",
        "Bring the lost master back, or run quorate transfer NODE --force: what NODE lacks is \
         lost.",
    ),
    code(
        "refused-position-conflict",
        "The two nodes have different documents with the same position.",
        "See alarm-position-conflict.",
    ),
    code("refused-promised", "A promise to another master is still in force.", WAIT),
    code("refused-lease-holder", "The node that was asked is master itself.", NOTHING),
    code("refused-still-stopping", "What ran as master on that node is still being stopped.", WAIT),
    code(
        "refused-quiet-period",
        "That node started too recently to know which promises it gave before.",
        WAIT,
    ),
    code(
        "refused-storage-failed",
        "That node's disk failed or is full: it cannot record a vote.",
        "Free up space, or repair the disk; quorate status on that node says which.",
    ),
    code(
        "refused-not-a-voter",
        "In that node's document the requesting node has no vote, or another storage id.",
        "Compare quorate show on both; was the requesting node's state directory created anew?",
    ),
    code(
        "refused-second-master",
        "Another node is master in the same term.",
        "See alarm-two-masters.",
    ),
    code("refused-released", "The requesting node has already released that term.", NOTHING),
    code(
        super::NO_ANSWER,
        "That voter did not answer in time.",
        "Check whether its daemon is running, and the network in between.",
    ),
];

pub(super) const HANDOVERS: &[Code] = &[
    code(
        "handover-not-master",
        "The node that was asked is not the acting master.",
        "Find the master with quorate master, and try again there.",
    ),
    code(
        "handover-not-electable",
        "The target is not a member of the cluster, or has a role that cannot be master.",
        "See quorate show for the nodes' names and roles.",
    ),
    code("handover-already-master", "The target is already the master.", NOTHING),
    code(
        "handover-not-fresh",
        "The target did not answer within the last two heartbeats.",
        "Check quorate status: is it up, and does the link work in both directions?",
    ),
    code("handover-behind", "The target does not have the committed document yet.", WAIT),
    code(
        "handover-not-ready",
        "The target cannot vote yet: it has just started, its storage failed, or it is still \
         stopping.",
        "Wait for its quiet period to end; if this persists, check that node's status.",
    ),
    code(
        "handover-held-off",
        "The target stepped down and does not run for election for a while, or its daemon is \
         stopping.",
        "quorate online NODE ends the hold-off; or name another node.",
    ),
    code(
        "handover-standby",
        "cluster.yaml puts the target on standby.",
        "End the standby with quorate online NODE, or name another node.",
    ),
    code(
        "handover-unhealthy",
        "The target's health command fails, or its hooks did not clean up.",
        "Check that node's status for the reason, or name another node.",
    ),
    code(
        super::HANDOVER_DATA_BEHIND,
        "The target's data is older than the master's, or of unknown age.",
        "Wait until it has caught up, or name another node. --force hands over all the same.",
    ),
    code(
        super::HANDOVER_FELL_BEHIND,
        "The target's data was older than the master's when that had stopped, so the handover was \
         called off.",
        "Check the replication, or name another node. --force hands over all the same.",
    ),
    code(
        "handover-no-fence",
        "A former master is not fenced yet, and no node that could take over has a fence hook.",
        "Repair the hook, or switch that node off and run quorate fence-confirm NODE.",
    ),
    code(
        super::HANDOVER_NOT_UNDONE,
        "The master's backup hook failed, and the target has no fence hook or runs a release \
         before 0.7, so the handover was called off.",
        "Repair the hook. quorate transfer NODE --force hands over all the same, and may leave the \
         resource on two nodes.",
    ),
    code(
        "handover-successor-lost",
        "The target could no longer take over when the master had stopped, so the handover was \
         called off.",
        "Check that node, then try again.",
    ),
    code(
        "handover-sees-no-majority",
        "The target is connected to too few voters to be master.",
        "Check that node's links, or name another node.",
    ),
    code(
        "handover-too-few-voters",
        "Too few voters could vote for the target now.",
        "Check quorate status for voters that are silent or cannot vote.",
    ),
    code("handover-edit-pending", "An edit of the document is waiting for its majority.", WAIT),
    code("handover-underway", "Another handover is in progress.", WAIT),
    code(
        "handover-by-hand-only",
        "Mastership moves only on request now: maintenance, or `auto_failover: false`.",
        "Fix what fails on the master, or run quorate transfer NODE.",
    ),
    code(
        "handover-suspended",
        "No node acts as master, because maintenance stops everything.",
        "End it with quorate maintenance off.",
    ),
];

pub(super) const REJECTIONS: &[Code] = &[
    code(
        "rejected-not-master",
        "Only the acting master accepts edits.",
        "Ask the node that quorate master names.",
    ),
    code(
        "rejected-revision-moved",
        "The document has changed since the edit was begun.",
        "Check quorate show, and make the edit again in the current version.",
    ),
    code("rejected-edit-pending", "Another edit is waiting for its majority.", WAIT),
    code(
        "rejected-other-cluster",
        "The cluster's name, id and generation cannot be edited, and `term` can only rise.",
        "Leave the first three unchanged, and keep `term` or raise it.",
    ),
    code(
        super::REJECTED_REVOKED,
        "The text has an operator, invitation, node or key that was revoked.",
        "Remove that from the text, or admit it again with quorate apply --readmit FILE.",
    ),
    code(
        "rejected-lease-too-short",
        "The current lease is too short for the new timing.",
        "Raise dead_after first; change stop and heartbeat in a second edit.",
    ),
    code(
        "rejected-too-far-apart",
        "The voters' round trips are too long for the new timing: no node could be master.",
        "Use a longer dead_after and heartbeat.",
    ),
    code(
        "rejected-storage-failed",
        "The master's disk failed or is full.",
        "Free up space or repair the disk, or try again once another node is master.",
    ),
    code(
        "rejected-two-at-once",
        "The edit would add or remove more than one voter.",
        "Make a separate edit for each.",
    ),
    code(
        "rejected-master-must-lead",
        "The master would no longer be a voter that can be master.",
        "Run quorate transfer first, then edit.",
    ),
    code(
        "rejected-other-key",
        "The edit would replace the key of a voter at once, or remove its `next_key` while it \
         switches to that key: other nodes would lock it out.",
        "Leave both unchanged, and run quorate key rotate on that node. If its key is lost, make \
         it an observer first, then change the key, then make it a voter again.",
    ),
    code(
        "rejected-not-an-observer",
        "A new voter must already be an observer with the same disk and key.",
        "Add it as an observer first.",
    ),
    code(
        "rejected-not-caught-up",
        "A new voter has not been connected and up to date for long enough, or it and some voter \
         cannot reach each other.",
        "Wait a little. If quorate status names a closed port, open it.",
    ),
    code(
        "rejected-document-missing",
        "A voter does not have the document that lists the new voter, or another voter's next key.",
        "Check quorate status for that voter; try again when it is connected.",
    ),
    code(
        "rejected-no-majority",
        "Too few of the new voters could vote now.",
        "Check quorate status for voters that are silent or cannot vote.",
    ),
];

pub(super) const EXITS: &[Code] = &[
    code("0", "Yes, or done.", NOTHING),
    code("1", "No, refused, or stale.", "Read the message; do not treat this as success."),
    code("2", "The command line is invalid.", "quorate COMMAND --help"),
    code(
        "65",
        "A file is damaged, of the wrong kind, or too large.",
        "The message names the file and the problem.",
    ),
    code(
        "66",
        "An input file does not exist.",
        "quorate config origin shows which files are used.",
    ),
    code("69", "The daemon does not answer.", "Start it, or name its socket with --socket."),
    code(
        "73",
        "A file, socket or listening address cannot be created, or already exists.",
        "The message says which; existing files are not overwritten.",
    ),
    code("74", "Read or write error.", "Check the disk, and the system log."),
    code(
        "75",
        "Try again: no master, too many clients, the outcome is unknown, or another process has \
         the directory or lock.",
        "After a handover check quorate status first; it may have succeeded.",
    ),
    code(
        "77",
        "Permission denied, or the control socket belongs to an untrusted user.",
        "Run it as root, as the daemon's user, or as a member of the socket's group.",
    ),
    code(
        "78",
        "The configuration is invalid.",
        "quorate config check shows what is wrong, and where.",
    ),
    code(
        "107",
        "Refused, because it would do harm in the current situation.",
        "--force does it anyway.",
    ),
    code("124", "The wait timed out.", "Check quorate status."),
    code("125", "quorate run itself failed.", "The message says why."),
    code("126", "CMD of quorate run cannot be executed.", "Run chmod +x on it, or name another."),
    code("127", "CMD of quorate run was not found.", "Give its full path."),
];
