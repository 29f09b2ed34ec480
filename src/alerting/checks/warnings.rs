//! Warnings: the target works, but is slow, or will soon stop working (M19, M20).
//!
//! A warning is an incident of its own, with its own vote. In the vote on an outage a node that
//! warns sees the target up. In the vote on a warning, a node that sees the target down agrees with
//! those that warn. During an outage the warning is not judged, so it neither begins nor ends:
//!
//! ```text
//! target    up │ warning │ down │ warning │ up
//! warning      ├──────────────────────────┤
//! outage                 ├──────┤
//! ```

use std::collections::BTreeMap;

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
use crate::record::{Subject, SubjectState};
use crate::time::Now;

/// When this master last decided that the warning of a subject began, ended or has to wait.
#[derive(Clone, Debug, Default)]
pub(super) struct WarningTracker(BTreeMap<Subject, LocalTime>);

/// What the vote on a warning depends on, besides the reports.
pub(super) struct WarningContext<'a> {
    /// The nodes that saw the open warning begin.
    pub(super) seen_by: &'a [Name],
    /// When the master last decided on an outage.
    pub(super) outage_decided: LocalTime,
    /// Whether a dependency is down.
    pub(super) is_blocked: bool,
}

impl WarningTracker {
    pub(super) fn rename(&mut self, renames: &Renames) {
        renames.apply_to(&mut self.0);
    }

    pub(super) fn retain(&mut self, is_judged: impl Fn(&Subject) -> bool) {
        self.0.retain(|subject, _| is_judged(subject));
    }

    /// Raises or clears the warning in `state`, whose outage was judged just before.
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
        let mut outcomes = evidence.reports.of(name).iter().map(NodeReport::outcome);
        if !was_raised && outcomes.all(|it| it != ProbeOutcome::Warning) {
            return Ballot::default();
        }
        let decided = self.0.get(subject).copied().unwrap_or(evidence.took_over);
        let strict = Evidence { warning_is: ProbeOutcome::Down, ..*evidence };
        let (mut tally, mut reports) =
            strict.tally(name, check, subject.nodes(check), decided, context.seen_by);
        // A failure from before a recovery only lags behind it.
        reports.retain(|it| {
            it.outcome() == ProbeOutcome::Warning
                || it.probed >= context.outage_decided
                || !keeps(MonitorRule::LaggingFailureIsNoWarning)
        });
        tally.fresh_down = reports.len();
        reports.retain(|it| it.outcome() == ProbeOutcome::Warning);
        let awaits_node = reach::awaits_outsider(evidence, name, check, context.outage_decided);
        let is_held =
            awaits_node || context.is_blocked || evidence.warning_is == ProbeOutcome::Down;
        let is_raised = if was_raised {
            !matches!(tally.verdict_if_down(check), CheckVerdict::Up | CheckVerdict::Partly)
        } else if is_held || reports.is_empty() {
            false
        } else {
            matches!(tally.verdict_if_up(check), CheckVerdict::Down | CheckVerdict::PartlyDown)
                || !keeps(MonitorRule::WarningMajority)
        };
        if is_raised != was_raised {
            self.0.insert(subject.clone(), now.local);
            state.warning.is_raised = is_raised;
            note_change(&mut state.warning.changes, check, now.wall);
        } else if context.is_blocked && !is_raised {
            // Only a probe from after the outage of the dependency may raise the warning.
            self.0.insert(subject.clone(), now.local);
        }
        Ballot { tally, reports, host: None }
    }
}
