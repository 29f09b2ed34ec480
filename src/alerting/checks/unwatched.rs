//! Handles checks whose target no node sees up, but which are not down either, for example because
//! no probe results arrive.
//!
//! Such a check is never shown as up (M12). If its state stays unknown for several intervals, a
//! separate *unwatched* incident is opened (M11).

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

/// A check's state must be unknown for at least this long before an incident is opened, even if its
/// probe interval is very short.
const DELAY_MIN: Duration = Duration::from_secs(10);

/// The subjects that no node currently sees up. The master keeps this in memory only.
#[derive(Clone, Debug, Default)]
pub(super) struct UnseenTargets(BTreeMap<Subject, Unseen>);

/// The tracking state of a subject whose target no node currently reports as up.
#[derive(Clone, Debug)]
struct Unseen {
    /// The time since which no node has reported the subject as up.
    since: LocalTime,
    /// The earliest time at which an incident about the unknown state may be opened.
    not_before: LocalTime,
    /// Whether a result is still expected from a reachable node.
    is_awaited: bool,
    /// Whether a node has reported a failure that does not count yet, for example because the
    /// check's dependencies have to be probed first.
    has_uncounted_failure: bool,
}

impl UnseenTargets {
    /// Uses the votes in `tally` to track the time since any node last reported `subject` as up.
    /// Returns true if the subject must not be shown as up.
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
        let has_uncounted_failure = tally.down > tally.fresh_down;
        let new = Unseen {
            since: now,
            not_before: now.after(DELAY_MIN),
            is_awaited,
            has_uncounted_failure,
        };
        let unseen = self.0.entry(subject.clone()).or_insert(new);
        unseen.is_awaited = is_awaited;
        unseen.has_uncounted_failure = has_uncounted_failure;

        // No node reports the subject as up. Stop showing it as up as soon as a node reports a
        // failure, or once the last successful result has expired.
        let has_success_expired = now.since(unseen.since) >= check.validity();
        (tally.down > 0 || has_success_expired) && keeps(MonitorRule::UnseenIsNotUp)
    }

    pub(super) fn rename(&mut self, renames: &Renames) {
        renames.apply_to(&mut self.0);
    }

    pub(super) fn retain(&mut self, is_monitored: impl Fn(&Subject) -> bool) {
        self.0.retain(|subject, _| is_monitored(subject));
    }

    /// Returns the reason text for a new incident if the state of `subject` has been unknown for
    /// too long, and `None` otherwise.
    ///
    /// `is_explained` means that another incident already reports why the state is unknown. The
    /// wait then starts over.
    pub(super) fn overdue_reason(
        &mut self,
        record: &Record,
        evidence: &Evidence<'_>,
        subject: &Subject,
        check: &CheckPolicy,
        is_explained: bool,
        now: Now,
    ) -> Option<Arc<str>> {
        let intervals = evidence.config.watch.checks?;
        let delay = check.every * intervals;
        let unseen = self.0.get_mut(subject)?;
        if is_explained && keeps(MonitorRule::OneCause) {
            unseen.not_before = now.local.after(delay.max(DELAY_MIN));
        }

        // Allow extra time for probe results that are still expected.
        let mut time_for_probes = if unseen.is_awaited { check.validity() } else { Duration::ZERO };

        // A node has reported a failure, but that report only counts once the check's dependencies
        // have been probed too (M5). A dependency may have a much longer probe interval than this
        // check, so allow enough time for the slowest dependency.
        if unseen.has_uncounted_failure {
            for name in evidence.dependencies(check) {
                if let Some(needed) = evidence.config.checks.get(name) {
                    time_for_probes = time_for_probes.max(needed.validity());
                }
            }
        }

        // Open the incident only if the recorded state has been unknown for the whole `delay`. Also
        // wait for `not_before`, a timer local to this master. It gives a new master time to
        // receive its first probe results.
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

/// Returns whether the state of `subject` is unknown and it is not in an outage.
pub(super) fn is_unwatched(record: &Record, subject: &Subject) -> bool {
    record.states.get(subject).is_some_and(|it| it.state == CheckState::Unknown && !it.is_failing)
}

/// Returns whether `subject` lacks probe results only because all nodes that probe it are
/// unreachable. The missing results then need no alert of their own.
///
/// Each of these nodes must also meet one of two conditions:
/// - It was lost unexpectedly, and the check's contacts already get an alert about that.
/// - It is absent as planned, and the check is a per-node check (`on: each`).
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
    let contacts_get_node_alerts = config.watch.nodes.is_some()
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
            if is_planned { check.mode == CheckMode::EachNode } else { contacts_get_node_alerts }
        })
}

/// Returns a message that explains why the reports of `nodes` give no verdict on the check.
pub(super) fn reason(
    evidence: &Evidence<'_>,
    name: &Name,
    check: &CheckPolicy,
    nodes: &[Name],
) -> Arc<str> {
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
