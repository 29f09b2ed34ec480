//! Simulated incidents. A coordinator of their own judges invented reports, so that a rehearsed
//! notice is made by the same code as a real one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_alerting::checks::beats::BeatPolicy;
use quorate_alerting::command::MonitorCommand;
use quorate_alerting::config::{CheckMode, CheckPolicy, MonitorConfig};
use quorate_alerting::coordinator::Coordinator;
use quorate_alerting::message::Notice;
use quorate_alerting::observation::{Observation, ProbeOutcome, ProbeResult};
use quorate_alerting::probing::reports::{ObservationBatch, ReportTable};
use quorate_alerting::record::{NoticeKind, Record};
use quorate_alerting::time::Now;
use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};

use super::SendPurpose;

/// Most changes before the end of a rehearsal. More could count as flapping.
const CHANGES_MAX: usize = 3;
/// The monotonic time between two changes: longer than a new master waits for reports.
const CHANGE_INTERVAL: Duration = Duration::from_secs(10);

/// The changes of a check that was up at first. They are kept so that an end has the key of its
/// beginning.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rehearsal(Vec<(ProbeOutcome, WallTime)>);

impl Rehearsal {
    /// Adds a change. Repeating the last one begins a new incident.
    pub(crate) fn push(&mut self, outcome: ProbeOutcome, now: WallTime) {
        let is_end = outcome == ProbeOutcome::Up;
        let is_over = self.0.last().is_some_and(|it| [ProbeOutcome::Up, outcome].contains(&it.0));
        if is_over || self.0.len() == CHANGES_MAX && !is_end {
            self.0.clear();
        }
        if self.0.is_empty() && is_end {
            self.0.push((ProbeOutcome::Down, now));
        }
        self.0.push((outcome, now));
    }

    /// The notices about the last change, for a message that `node` sends.
    pub(crate) fn notices(
        &self,
        check: &Name,
        policy: &CheckPolicy,
        node: &Name,
        purpose: SendPurpose,
    ) -> Vec<Notice> {
        let Some(&(_, began)) = self.0.first() else { return Vec::new() };
        let reason = format!("a {}; nothing is down", purpose.word());
        let checks = [(check.clone(), self.simulated(policy, node))].into();
        let config = MonitorConfig { checks, ..MonitorConfig::default() };
        let mut now = Now { wall: began, local: LocalTime(0) };
        let mut coordinator = Coordinator::new(1, node.clone(), Arc::default(), now);
        let mut before = Arc::<Record>::default();
        let mut after = Arc::default();
        for &(outcome, wall) in [(ProbeOutcome::Up, began)].iter().chain(&self.0) {
            now = Now { wall, local: now.local.after(CHANGE_INTERVAL) };
            let policy = &config.checks[check];
            if let CheckMode::Beat(_) = policy.mode {
                let failure = (outcome == ProbeOutcome::Down).then(|| reason.clone());
                let beat = MonitorCommand::Beat { check: check.clone(), failure };
                coordinator.command(&config, beat, now).expect("this check takes beats");
            }
            // In one table, the pause between two changes would be a cut (M31).
            let mut reports = ReportTable::default();
            for node in policy.nodes.iter() {
                reports.receive(
                    node,
                    batch(check, ProbeResult::new(outcome, &reason), now),
                    now.local,
                );
            }
            coordinator.step(&config, &reports, &BTreeSet::new(), now);
            before = Arc::clone(&after);
            after = coordinator.propose(now).unwrap_or(after);
            coordinator.proposal_committed();
        }
        let changed = after.incidents.iter().filter(|incident| {
            before.incident(incident.number).is_none_or(|it| it.ended != incident.ended)
        });
        let notices = changed.map(|incident| {
            let kind = if incident.ended.is_some() { NoticeKind::Up } else { NoticeKind::Down };
            Notice { kind, reminders: 0, incident: incident.clone() }
        });
        notices.collect()
    }

    /// `policy` without what could keep these changes from being one incident each.
    fn simulated(&self, policy: &CheckPolicy, node: &Name) -> CheckPolicy {
        let has_warning = self.0.iter().any(|it| it.0 == ProbeOutcome::Warning);
        let one = policy.nodes.iter().find(|it| *it == node).or(policy.nodes.first());
        let one = [one.unwrap_or(node).clone()].into();
        let (mode, nodes) = match policy.mode {
            CheckMode::Beat(_) if !has_warning => (policy.mode, Arc::default()),
            CheckMode::Majority if !policy.nodes.is_empty() => (policy.mode, policy.nodes.clone()),
            CheckMode::EachNode => (policy.mode, one),
            CheckMode::Beat(_) | CheckMode::Majority => (CheckMode::Majority, one),
        };
        let needs = Vec::new();
        let notify = Vec::new();
        let beat = BeatPolicy::default();
        CheckPolicy { mode, nodes, needs, notify, beat, is_paused: false, ..policy.clone() }
    }
}

fn batch(check: &Name, result: ProbeResult, now: Now) -> ObservationBatch {
    let observation = Observation {
        result: result.into(),
        probed: now.local,
        confirmed: now.local,
        since: now.wall,
    };
    let observations = vec![(check.clone(), observation)];
    ObservationBatch { revision: 0, sent: now.local, clock: None, observations }
}
