//! The events of monitoring.

use super::{Code, code};

/// An incident has begun: enough nodes see a check down.
pub const CHECK_DOWN: &str = "check-down";
/// An incident has ended: its check is up again, or was removed or paused.
pub const CHECK_UP: &str = "check-up";
/// An operator has acknowledged an incident: it is neither repeated nor escalated.
pub const CHECK_ACKNOWLEDGED: &str = "check-acknowledged";
/// An operator has silenced a check, or all checks, for a while.
pub const CHECK_SILENCED: &str = "check-silenced";
/// An incident has begun: no node has been able to judge a check for some intervals.
pub const CHECK_UNWATCHED: &str = "check-unwatched";
/// An incident has ended: a check is judged again, or was removed or paused.
pub const CHECK_WATCHED: &str = "check-watched";
/// An incident has begun: a voter stays silent.
pub const VOTER_DOWN: &str = "voter-down";
/// An incident has ended: a voter responds again, or is no longer watched.
pub const VOTER_UP: &str = "voter-up";
/// This node has no master, and has told a contact so.
pub const QUORUM_REPORTED: &str = "quorum-reported";
/// This node cannot run a probe, and so has no vote on that check.
pub const PROBE_UNUSABLE: &str = "probe-unusable";
/// A node reaches none of its targets, although the others do. It has no vote on checks.
pub const NODE_ISOLATED: &str = "node-isolated";
/// A node that reached none of its targets no longer counts as isolated.
pub const NODE_ISOLATED_OVER: &str = "node-isolated-over";
/// A message did not reach a contact. It is tried again.
pub const DELIVERY_FAILED: &str = "delivery-failed";
/// Messages reach a contact again.
pub const DELIVERY_RESUMED: &str = "delivery-resumed";
/// Messages for a contact were given up, or went to its `otherwise`.
pub const DELIVERY_GIVEN_UP: &str = "delivery-given-up";
/// This node cannot read the checks or the incident record, or cannot commit that record.
pub const MONITORING_FAILED: &str = "monitoring-failed";

pub(super) const EVENTS: &[Code] = &[
    code(
        CHECK_DOWN,
        "An incident has begun: enough nodes see a check down.",
        "`quorate checks NAME` shows who sees what. `quorate ack NAME` stops reminders.",
    ),
    code(
        CHECK_UP,
        "An incident has ended: its check is up again, or was removed or paused.",
        "Nothing; `quorate incidents` lists it.",
    ),
    code(
        CHECK_ACKNOWLEDGED,
        "An operator has acknowledged an incident: it is neither repeated nor escalated.",
        "Nothing. Its end is still reported.",
    ),
    code(
        CHECK_SILENCED,
        "An operator has silenced a check, or all checks, for a while.",
        "Nothing. When the silence ends, contacts are told what has changed.",
    ),
    code(
        CHECK_UNWATCHED,
        "An incident has begun: no node has been able to judge a check for some intervals.",
        "`quorate check NAME --now` shows why. Its target may be down.",
    ),
    code(
        CHECK_WATCHED,
        "An incident has ended: a check is judged again, or was removed or paused.",
        "Nothing; `quorate incidents` lists it.",
    ),
    code(
        VOTER_DOWN,
        "An incident has begun: a voter stays silent.",
        "Start that node, or remove it if it is gone for good. `quorate ack NODE` stops reminders.",
    ),
    code(
        VOTER_UP,
        "An incident has ended: a voter responds again, or is no longer watched.",
        "Nothing; `quorate incidents` lists it.",
    ),
    code(
        QUORUM_REPORTED,
        "This node has no master, and has told a contact so.",
        "`quorate status` says which voters are missing. The next master sends the recovery.",
    ),
    code(
        PROBE_UNUSABLE,
        "This node cannot run a probe, and so has no vote on that check.",
        "Do what the event says; `quorate check NAME --now` tries again.",
    ),
    code(
        NODE_ISOLATED,
        "A node reaches none of its targets, although the others do. It has no vote on checks.",
        "Check the uplink and the name servers of that node. If it is master: quorate step-down.",
    ),
    code(
        NODE_ISOLATED_OVER,
        "A node that reached none of its targets no longer counts as isolated.",
        "Nothing.",
    ),
    code(
        DELIVERY_FAILED,
        "A message did not reach a contact. It is tried again.",
        "Correct what the event names, and try it: quorate notify test CONTACT.",
    ),
    code(DELIVERY_RESUMED, "Messages reach a contact again.", "Nothing."),
    code(
        DELIVERY_GIVEN_UP,
        "Messages for a contact were given up, or went to its `otherwise`.",
        "`quorate incidents` shows what it has missed.",
    ),
    code(
        MONITORING_FAILED,
        "This node cannot read the checks or the incident record, or cannot commit that record.",
        "Do what the event says. If the nodes run different releases, upgrade this one.",
    ),
];
