//! Checks whose target no node sees up, although they have no incident. They are never shown as up
//! (M12), and after some intervals that is an incident of its own (M11).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::{Name, REASON_BYTES_MAX, one_line};
use quorate_protocol::time::LocalTime;

use crate::checks::verdict::{Evidence, Tally};
use crate::cluster::roster::Roster;
use crate::cluster::voters;
use crate::config::{CheckMode, CheckPolicy};
use crate::mutant::{MonitorRule, keeps};
use crate::observation::ProbeOutcome;
use crate::policy::silences;
use crate::record::identity::Renames;
use crate::record::{CheckState, Record, Subject};
use crate::time::Now;

/// However short its interval, a check may be without a verdict for this long.
const DELAY_MIN: Duration = Duration::from_secs(10);

/// The subjects that no node sees up, during one mastership.
#[derive(Clone, Debug, Default)]
pub(super) struct UnseenTargets(BTreeMap<Subject, Unseen>);

#[derive(Clone, Debug)]
struct Unseen {
    since: LocalTime,
    /// The earliest time for an incident.
    not_before: LocalTime,
    /// Whether a node that is heard has not reported yet.
    is_awaited: bool,
    /// Whether a failure was reported that does not count yet.
    is_pending: bool,
}

impl UnseenTargets {
    /// Takes the votes on `subject`. Returns whether it must not be shown as up.
    pub(super) fn count(
        &mut self,
        subject: &Subject,
        check: &CheckPolicy,
        tally: &Tally,
        now: LocalTime,
    ) -> bool {
        if tally.up > 0 {
            self.0.remove(subject);
            return false;
        }
        let is_awaited = tally.able > tally.down;
        let is_pending = tally.down > tally.fresh_down;
        let new = Unseen { since: now, not_before: now.after(DELAY_MIN), is_awaited, is_pending };
        let unseen = self.0.entry(subject.clone()).or_insert(new);
        unseen.is_awaited = is_awaited;
        unseen.is_pending = is_pending;
        (tally.down > 0 || now.since(unseen.since) >= check.validity())
            && keeps(MonitorRule::UnseenIsNotUp)
    }

    pub(super) fn rename(&mut self, renames: &Renames) {
        renames.apply_to(&mut self.0);
    }

    pub(super) fn retain(&mut self, is_judged: impl Fn(&Subject) -> bool) {
        self.0.retain(|subject, _| is_judged(subject));
    }

    /// The reason of the incident that has to begin now about `subject`, which has no verdict.
    /// `is_explained` means that another incident reports the cause.
    pub(super) fn overdue(
        &mut self,
        record: &Record,
        evidence: &Evidence<'_>,
        subject: &Subject,
        check: &CheckPolicy,
        is_explained: bool,
        now: Now,
    ) -> Option<Arc<str>> {
        let delay = check.every * evidence.config.watch.checks?;
        let unseen = self.0.get_mut(subject)?;
        if is_explained && keeps(MonitorRule::OneCause) {
            unseen.not_before = now.local.after(delay.max(DELAY_MIN));
        }
        let mut time_for_probes = if unseen.is_awaited { check.validity() } else { Duration::ZERO };
        // A failure waits for the verdicts on the dependencies, whose probes may be much slower (M5).
        if unseen.is_pending {
            for name in evidence.dependencies(check) {
                if let Some(needed) = evidence.config.checks.get(name) {
                    time_for_probes = time_for_probes.max(needed.validity());
                }
            }
        }
        let is_due = record.watch.is_active
            && now.wall.since(record.states.get(subject)?.since) >= delay
            && now.local >= unseen.not_before.after(time_for_probes)
            && keeps(MonitorRule::UnwatchedCheck);
        if !is_due {
            return None;
        }
        Some(reason(evidence, subject.check()?, check, subject.nodes(check)))
    }
}

/// Whether `subject` has neither a verdict nor an outage.
pub(super) fn is_unwatched(record: &Record, subject: &Subject) -> bool {
    record.states.get(subject).is_some_and(|it| it.state == CheckState::Unknown && !it.is_failing)
}

/// Whether all nodes of `subject` are silent voters, and its contacts are told of that or need not
/// be.
pub(super) fn are_nodes_away(
    record: &Record,
    evidence: &Evidence<'_>,
    roster: &Roster,
    subject: &Subject,
    check: &CheckPolicy,
    windows: &BTreeSet<Name>,
    now: Now,
) -> bool {
    let config = evidence.config;
    let are_told = config.watch.nodes.is_some()
        && config.watch.covers_cluster()
        && check.notify.iter().all(|contact| config.watch.notify.contains(contact));
    subject
        .nodes(check)
        .iter()
        .filter(|node| subject.check().is_none_or(|name| evidence.has_vote(name, node)))
        .all(|node| {
            let Some(voter) = roster.voter(node).filter(|voter| voter.is_silent()) else {
                return false;
            };
            let is_planned = voter.is_excused
                || silences::is_name_silenced(record, node, windows, now.wall)
                || voters::is_rebooting(&record.watch, config, voter, now);
            if is_planned { check.mode == CheckMode::EachNode } else { are_told }
        })
}

fn reason(evidence: &Evidence<'_>, name: &Name, check: &CheckPolicy, nodes: &[Name]) -> Arc<str> {
    let nodes: Vec<_> = nodes.iter().filter(|it| evidence.has_vote(name, it)).cloned().collect();
    let reports: Vec<_> = evidence
        .reports
        .of(name)
        .iter()
        .filter(|it| nodes.contains(&it.node) && it.is_valid(check, evidence.now))
        .collect();
    let mut parts = Vec::new();
    if let Some(down) = reports.iter().find(|it| it.outcome() == ProbeOutcome::Down) {
        parts.push(format!("only {} sees it down: {}", down.node, down.observation.result.reason));
    }
    if let Some(error) = reports.iter().find(|it| it.outcome() == ProbeOutcome::Error) {
        parts.push(format!("{} cannot probe it: {}", error.node, error.observation.result.reason));
    }
    if parts.is_empty() {
        parts.push(format!("no results from {}", nodes.join(", ")));
    }
    one_line(&parts.join("; "), 2 * REASON_BYTES_MAX).into()
}
