//! Composes the title, the reason and the advice of the alert about a lost quorum.

use super::side;
use crate::cluster::roster::Roster;
use crate::record::Incident;

/// Sets the title, reason, advice and observers of `incident` from this node's current view of the
/// cluster.
pub(super) fn describe(incident: &mut Incident, roster: &Roster) {
    let text = alert_text(roster);
    incident.title = Some(text.title.into());
    incident.reason = text.reason.into();
    incident.advice = Some(text.advice.into());
    incident.is_only_monitoring = roster.unwritable_voter.is_some();
    incident.seen_by = side(roster).cloned().collect();
    incident.seen_by.sort();
}

/// The texts of an alert about a lost quorum.
struct AlertText {
    title: String,
    reason: String,
    advice: String,
}

/// Returns the texts that describe why no master sends alerts: a voter cannot write, no election
/// has succeeded, or too few voters are connected.
fn alert_text(roster: &Roster) -> AlertText {
    let node = &roster.node;
    let total = roster.voters.len() + 1;
    let connected = side(roster).count();

    if let Some(voter) = &roster.unwritable_voter {
        return AlertText {
            title: format!("monitoring has stopped, because {voter} cannot write"),
            reason: format!("{voter} cannot write to its disk, so the master sends no other alert"),
            advice: format!("run quorate status on {voter}"),
        };
    }

    if connected * 2 > total {
        return AlertText {
            title: "no node has been elected".to_owned(),
            reason: format!(
                "{connected} of {total} voters are connected, but none is master, so services and \
                 monitoring have stopped"
            ),
            advice: format!("run quorate status on {node}"),
        };
    }

    let missing = roster.voters.iter().filter(|it| roster.peers().all(|peer| *peer != it.name));
    let missing: Vec<_> = missing.map(|voter| &*voter.name).collect();
    // List the names as `a`, `a and b`, or `a, b and c`.
    let names = match missing.split_last() {
        Some((last, first @ [_, ..])) => format!("{} and {last}", first.join(", ")),
        Some(_) | None => missing.concat(),
    };

    // If more than half of the voters are missing, they may still reach each other and form a
    // majority without this node. The text then mentions that possibility. If exactly half are
    // missing, neither half has a majority.
    let caveat =
        if connected * 2 == total { "" } else { ", unless the missing nodes still have one" };
    AlertText {
        title: format!("{node} has lost {names}"),
        reason: format!(
            "no response from {names}; without a majority, services and monitoring have \
             stopped{caveat}"
        ),
        advice: format!("check the network between the nodes, and that quorate runs on {names}"),
    }
}
