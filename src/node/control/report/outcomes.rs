//! Converts the outcomes of handovers and of edits to the reports for the client.

use std::time::Duration;

use quorate_protocol::effects::{ClientReply, EditOutcome};
use quorate_protocol::message::HandoverRefusal;
use quorate_protocol::outlook::PendingFailback;
use quorate_protocol::types::NodeId;
use quorate_wire::codes::{self, Code};
use quorate_wire::control::{EditReport, HandoverReport, SCHEMA};
use quorate_wire::words::{EditVerdict, HandoverOutcome};

use super::{FormerMasters, failback, stopping};
use crate::core::driver::View;
use crate::documents::position_report;

/// Converts the outcome of a handover request to its report. `to` is the successor that the request
/// named, if any. `answer` is `None` if the request timed out.
pub fn handover(answer: Option<&ClientReply>, to: Option<&NodeId>) -> HandoverReport {
    match answer {
        Some(ClientReply::HandedOver { to, term }) => HandoverReport {
            master: Some(to.to_string()),
            term: Some(term.0),
            ..handover_report(
                HandoverOutcome::HandedOver,
                format!("{to} is now master, term {term}"),
            )
        },
        Some(ClientReply::SteppedDown) => handover_report(
            HandoverOutcome::SteppedDown,
            "mastership was given up; no successor is known yet: check `quorate master`".to_owned(),
        ),
        Some(ClientReply::HandoverRefused(why)) => {
            let report = match (why, to) {
                (HandoverRefusal::AlreadyMaster, Some(to)) => {
                    let message = format!("{to} is already master: nothing was changed");
                    let master = Some(to.to_string());
                    HandoverReport {
                        master,
                        ..handover_report(HandoverOutcome::Unchanged, message)
                    }
                }
                (HandoverRefusal::AlreadyMaster, None) => {
                    handover_report(HandoverOutcome::Unchanged, refusal(why, to))
                }
                _ => handover_report(HandoverOutcome::Refused, refusal(why, to)),
            };
            HandoverReport { reason: Some(codes::of_handover(why).into()), ..report }
        }
        // `Edited` is never the reply to a handover, and is only listed for completeness.
        Some(ClientReply::HandoverUnknown | ClientReply::Edited(_)) | None => handover_report(
            HandoverOutcome::Unknown,
            "the new master is not known yet: check `quorate status` before you try again"
                .to_owned(),
        ),
    }
}

/// Returns a report that has only an outcome and a message.
fn handover_report(outcome: HandoverOutcome, message: String) -> HandoverReport {
    HandoverReport {
        schema: SCHEMA,
        outcome: outcome.into(),
        master: None,
        term: None,
        reason: None,
        failback: None,
        services: Vec::new(),
        message,
    }
}

/// Returns the message for a refused handover: the reason, and what the operator can do about it.
/// `to` is the successor that the request named, if any.
fn refusal(why: &HandoverRefusal, to: Option<&NodeId>) -> String {
    use HandoverRefusal::{
        DataBehind, FellBehind, HeldOff, NotElectable, NotUndone, SuccessorLost,
    };

    // `is_called_off` is true for the refusals that abort a handover midway. All other refusals
    // happen before the handover begins.
    let is_called_off = matches!(why, NotUndone | SuccessorLost | FellBehind { .. });

    // The standard text of `why` mentions the successor `to` that the user has asked for. If the
    // user has named none, describe the successor in general terms instead, for example as "the
    // best candidate".
    let reason = match (why, to) {
        (_, Some(_)) => why.to_string(),
        (NotElectable, None) => String::from(
            "no other node may be master; `quorate maintenance on --stop` stops what runs here",
        ),
        _ if is_called_off => why.describe("the successor", "the successor"),
        _ => why.describe("no other node can take over; the best candidate", "the successor"),
    };

    let advice = match (why, to) {
        (HeldOff, Some(to)) => format!("; `quorate online {to}` ends a step-down or standby"),
        (DataBehind { .. } | NotUndone | FellBehind { .. }, _) => {
            let to = to.map_or("NODE", NodeId::as_str);
            format!("; `quorate transfer {to} --force` hands over anyway")
        }
        _ => String::new(),
    };

    let effect =
        if is_called_off { "called off, and the master resumes" } else { "nothing was changed" };
    format!("{effect}: {reason}{advice}")
}

/// Returns a refusal for a transfer without `--force` if the newly elected master is still waiting
/// for a former master to clean up or be fenced (R222).
pub(crate) fn waits_for_holder(view: &View) -> Option<HandoverReport> {
    let record = &view.holder_record;
    let former = FormerMasters::of(view);

    // `record` lists the nodes that may still hold a master's resources. A new master first updates
    // it with its own term. Before that update, `record` does not show whether the master is
    // waiting for any node, so do not refuse the transfer.
    let master = view.status.master.as_ref()?;
    if master.term != record.term {
        return None;
    }

    // Do not refuse the transfer if the master has finished waiting for former masters. There are
    // two signs of that:
    // - `record` already lists the master itself as holding resources in this term (`names`);
    // - no former master is left to wait for (`may_act`).
    let winner = &master.id;
    if record.names(winner, record.term) || record.may_act(winner) {
        return None;
    }

    let node = former.awaited.iter().chain(&former.unfenced).next()?;
    let message = format!(
        "nothing was changed: {node} may still be running its services, and has not been \
         fenced; switch {node} off or clean up there by hand, then run quorate fence-confirm \
         {node} on {winner}"
    );
    let reason = Some(Code::HandoverNoFence.into());
    Some(HandoverReport { reason, ..handover_report(HandoverOutcome::Refused, message) })
}

/// Adds notes to the report of a successful handover: a warning if a former master may still run
/// its services, and a hint if a failback will move mastership back.
pub(crate) fn with_outlook(mut report: HandoverReport, view: &View) -> HandoverReport {
    if report.outcome != HandoverOutcome::HandedOver {
        return report;
    }

    // Warn about a former master that has not cleaned up, unless that node is the new master
    // itself.
    let former = FormerMasters::of(view);
    let mut uncleaned = former.not_undone.iter().chain(&former.unfenced);
    if let Some(node) = uncleaned.find(|node| report.master.as_ref() != Some(*node)) {
        report.message += &format!(
            "; warning: {node} may still be running its services, and a master with a fence \
             hook acts only when that has succeeded: see quorate status"
        );
    }

    if let Some(next @ PendingFailback { to, left, .. }) = &view.status.failback {
        // Round up to whole seconds, so that two minutes are not shown as 1m59s.
        let when = match u64::try_from(left.as_millis().div_ceil(1_000)).unwrap_or(u64::MAX) {
            0 => "at once".to_owned(),
            seconds => format!("in {}", humantime::format_duration(Duration::from_secs(seconds))),
        };
        report.message += &format!(
            "; {to} gets it back {when}: `quorate standby {to}` or `quorate set \
             election.failback=never` prevents that"
        );
        report.failback = Some(failback(next));
    }

    report
}

/// Converts the outcome of an edit of cluster.yaml to its report. `answer` is `None` if the request
/// timed out.
pub fn edit(answer: Option<&ClientReply>) -> EditReport {
    let report = |outcome: EditVerdict, message: String| EditReport {
        schema: SCHEMA,
        outcome: outcome.into(),
        revision: None,
        position: None,
        reason: None,
        message,
    };

    match answer {
        Some(ClientReply::Edited(EditOutcome::Committed { position: at, revision })) => {
            EditReport {
                revision: Some(*revision),
                position: Some(position_report(*at)),
                ..report(EditVerdict::Committed, format!("committed as revision {revision}"))
            }
        }
        Some(ClientReply::Edited(EditOutcome::Rejected(why))) => EditReport {
            reason: Some(codes::of_rejection(why).into()),
            ..report(EditVerdict::Rejected, format!("nothing was changed: {why}"))
        },
        Some(
            ClientReply::Edited(EditOutcome::Unknown)
            | ClientReply::HandedOver { .. }
            | ClientReply::SteppedDown
            | ClientReply::HandoverRefused(_)
            | ClientReply::HandoverUnknown,
        )
        | None => report(
            EditVerdict::Unknown,
            "the change was not confirmed, because the master or its majority stopped responding; \
             the change may still be committed: check `quorate show` before you try again"
                .to_owned(),
        ),
    }
}

/// Improves the error message of an edit that was rejected because there is no master. If there is
/// a master but it is stopping, the new message says so. For any other outcome, `report` is
/// returned unchanged and `view` is not called.
pub(crate) fn edit_advised(mut report: EditReport, view: impl Fn() -> View) -> EditReport {
    if report.is_rejected_as(Code::RejectedNotMaster)
        && let Some(stopping) = stopping(&view())
    {
        report.message = format!(
            "nothing was changed: {stopping}, and accepts no edit meanwhile. Try again when it has \
             stopped"
        );
    }
    report
}
