//! Raises and clears warnings. A warning means that the target works, but is slow or will soon stop
//! working (M19, M20).
//!
//! A warning is a separate incident with a separate vote. In the vote on an outage, a warning
//! counts as up. In the vote on a warning, a failure counts as a warning. Warnings are not
//! evaluated during an outage, so they neither begin nor end then:
//!
//! ```text
//! target    up │ warning │ down │ warning │ up
//! warning      ├──────────────────────────┤
//! outage                 ├──────┤
//! ```
//!
//! A check also gets a warning if too few nodes for an outage keep seeing its target down. Such a
//! warning is *partial*, and the check's state stays `partly` (M34).

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::checks::flapping::note_change;
use crate::checks::incidents::Ballot;
use crate::checks::reach;
use crate::checks::verdict::{CheckVerdict, Evidence};
use crate::config::CheckPolicy;
use crate::mutant::{MonitorRule, keeps};
use crate::observation::ProbeOutcome;
use crate::probing::reports::NodeReport;
use crate::record::identity::Renames;
use crate::record::{CheckState, Record, Subject, SubjectState};
use crate::time::Now;

/// How long a check must stay `partly`, or a node isolated, to cause a warning (M34).
pub const PARTLY_FOR: Duration = Duration::from_mins(10);
/// When one check gets a partial warning, so do those that would get it within this time. A node's
/// bad route then causes one message, although its probes noticed it one after another.
const TOGETHER_WITHIN: Duration = Duration::from_mins(2);

/// For each subject, the last time at which this master raised or cleared its warning, or
/// suppressed the warning because a dependency was down.
#[derive(Clone, Debug, Default)]
pub(super) struct WarningTracker(BTreeMap<Subject, LocalTime>);

/// The inputs to the vote on a warning, other than the nodes' reports.
pub(super) struct WarningContext<'a> {
    /// The nodes that reported the warning when its open incident began.
    pub(super) seen_by: &'a [Name],
    /// When the master last decided whether the subject is up or down.
    pub(super) outage_decided: LocalTime,
    /// Whether a dependency is down.
    pub(super) is_blocked: bool,
    /// The result of [`partly_limit`] for this pass.
    pub(super) partly_limit: Duration,
}

/// Returns for how long a check must have been `partly` to get a warning in this pass (M34).
pub(super) fn partly_limit(record: &Record, now: Now) -> Duration {
    let is_any_due = record.states.values().any(|it| has_been_partly(it, PARTLY_FOR, now));
    if is_any_due && keeps(MonitorRule::PartlyTogether) {
        PARTLY_FOR - TOGETHER_WITHIN
    } else {
        PARTLY_FOR
    }
}

/// Returns whether a subject has been `partly` for `span`, without an outage or a warning.
fn has_been_partly(state: &SubjectState, span: Duration, now: Now) -> bool {
    state.state == CheckState::Partly
        && state.verdict() == ProbeOutcome::Up
        && now.wall.since(state.since) >= span
        && keeps(MonitorRule::LastingPartly)
}

/// Returns the votes that raise or uphold a partial warning, or `None` if there is to be no such
/// warning. `was_partial` is whether it is raised already (M34).
fn partial_votes<'a>(
    evidence: &Evidence<'a>,
    name: &Name,
    check: &CheckPolicy,
    was_partial: bool,
) -> Option<Ballot<'a>> {
    // Only a success ends the warning. So a failing node still counts if it has become isolated,
    // and for a while if it is away.
    let needs_success = was_partial && keeps(MonitorRule::PartlyNeedsSuccess);
    let isolated = if needs_success { &[] } else { evidence.isolated };
    let evidence = Evidence { isolated, ..*evidence };
    // The check has been `partly` for long, so even results from before a failover count. They would
    // otherwise be renewed one after another, and each cause a message.
    let (tally, reports) = evidence.tally(name, check, &check.nodes, LocalTime(0), &[]);

    let is_up_for_all = tally.up > 0 && tally.up == tally.able + tally.missing;
    let holds = if needs_success { !is_up_for_all } else { !reports.is_empty() };
    holds.then_some(Ballot { tally, reports, host: None })
}

impl WarningTracker {
    pub(super) fn rename(&mut self, renames: &Renames) {
        renames.apply_to(&mut self.0);
    }

    pub(super) fn retain(&mut self, is_monitored: impl Fn(&Subject) -> bool) {
        self.0.retain(|subject, _| is_monitored(subject));
    }

    /// Raises or clears the warning in `state`, and returns the votes on it. The vote on the
    /// subject's outage must have been applied first.
    pub(super) fn decide<'a>(
        &mut self,
        state: &mut SubjectState,
        evidence: &Evidence<'a>,
        subject: &Subject,
        check: &CheckPolicy,
        context: &WarningContext<'_>,
        now: Now,
    ) -> Ballot<'a> {
        if state.is_failing && keeps(MonitorRule::WarningWaitsForOutage) {
            return Ballot::default();
        }

        let Some(name) = subject.check() else { return Ballot::default() };
        let was_raised = state.warning.is_raised;
        let was_partial = state.warning.is_partial;
        let mut outcomes = evidence.reports.of(name).iter().map(NodeReport::outcome);

        // Failures alone raise a warning only if they have lasted.
        // The state's age is wrong after a jump of cluster time, so the monotonic clock must agree.
        let has_long_failed = |report: &NodeReport| {
            report.outcome() == ProbeOutcome::Down
                && now.local.since(report.confirmed()) >= context.partly_limit
        };
        // With `alert_partly`, they open an outage instead, once a silence of their node has ended.
        let is_lasting = !check.alerts_if_partly
            && has_been_partly(state, context.partly_limit, now)
            && evidence.reports.of(name).iter().any(has_long_failed);
        if !was_raised && !is_lasting && outcomes.all(|it| it != ProbeOutcome::Warning) {
            return Ballot::default();
        }

        // The nodes vote on a warning by the same rules as on an outage, so reuse that tally. A
        // node counts as a `down` vote if it reports either a warning or a failure.
        let decided = self.0.get(subject).copied().unwrap_or(evidence.took_over);
        let warning_evidence = Evidence { warning_is: ProbeOutcome::Down, ..*evidence };
        let (mut tally, mut reports) =
            warning_evidence.tally(name, check, subject.nodes(check), decided, context.seen_by);

        // Ignore failure reports from before the target's last recovery. The nodes that sent them
        // have simply not probed again yet.
        reports.retain(|report| {
            report.outcome() == ProbeOutcome::Warning
                || report.probed >= context.outage_decided
                || !keeps(MonitorRule::LaggingFailureIsNoWarning)
        });
        tally.fresh_down = reports.len();

        // Keep only the reports of actual warnings, so that the incident's text comes from one of
        // them. Failure reports were only needed above, where they counted as votes for the
        // warning.
        reports.retain(|it| it.outcome() == ProbeOutcome::Warning);

        // No new warning is raised in these cases:
        // - A node that has never reached the target is about to probe it again. If that probe
        //   succeeds, the node gains a vote, so wait for the result (M27).
        // - A dependency is down (M5).
        let awaits_node = reach::awaits_outsider(evidence, name, check, context.outage_decided);
        let is_held = awaits_node || context.is_blocked;

        // In this tally, `Up` means "no warning" and `Down` means "warning".
        let is_voted = if was_raised && !was_partial {
            !matches!(tally.verdict_if_down(check), CheckVerdict::Up | CheckVerdict::Partly)
        } else if is_held || reports.is_empty() {
            false
        } else {
            matches!(tally.verdict_if_up(check), CheckVerdict::Down | CheckVerdict::PartlyDown)
                || !keeps(MonitorRule::WarningMajority)
        };

        let may_be_partial = !is_voted && (was_partial || (is_lasting && !is_held));
        let partial = may_be_partial.then(|| partial_votes(evidence, name, check, was_partial));
        let partial = partial.flatten();
        state.warning.is_partial = partial.is_some();

        let is_raised = is_voted || partial.is_some();
        if is_raised != was_raised {
            self.0.insert(subject.clone(), now.local);
            state.warning.is_raised = is_raised;
            note_change(&mut state.warning.changes, check, now.wall);
        } else if context.is_blocked && !is_raised {
            // A dependency is down, so a bad result says nothing about this check itself. The vote
            // only counts probes that began after the stored time. Keep moving that time forward,
            // so that the probes made during the dependency's outage never raise a warning.
            self.0.insert(subject.clone(), now.local);
        }

        partial.unwrap_or(Ballot { tally, reports, host: None })
    }
}
