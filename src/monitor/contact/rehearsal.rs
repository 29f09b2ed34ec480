//! Simulated incidents for test messages and rehearsals. Invented probe results are fed to a
//! separate `Coordinator`, so that a simulated notice is produced by the same code as a real one.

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

/// The maximum number of simulated state changes, not counting a final recovery. The limit keeps
/// the simulated check from being classified as flapping.
const CHANGES_MAX: usize = 3;
/// How far the simulated monotonic clock advances between two state changes. The simulation runs
/// the logic of a newly elected master, which opens no incident during a short start-up period.
/// This interval must be longer than that period.
const CHANGE_INTERVAL: Duration = Duration::from_secs(10);

/// The history of simulated state changes of one check, which starts as up. The history is needed
/// so that a simulated recovery refers to the same incident as the simulated outage before it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rehearsal {
    /// The new outcome and the time of each change, oldest first.
    changes: Vec<(ProbeOutcome, WallTime)>,
}

impl Rehearsal {
    /// Adds a state change. The history is cleared first in three cases: the previous change was a
    /// recovery, `outcome` is the same as in the previous change, or the history is full.
    pub(crate) fn push(&mut self, outcome: ProbeOutcome, now: WallTime) {
        let is_recovery = outcome == ProbeOutcome::Up;
        let last = self.changes.last().map(|&(last, _)| last);
        let follows_recovery = last == Some(ProbeOutcome::Up);
        let is_repeated = last == Some(outcome);
        let is_full = self.changes.len() == CHANGES_MAX && !is_recovery;
        if follows_recovery || is_repeated || is_full {
            self.changes.clear();
        }

        // A recovery cannot be the first change, because there would be no outage to recover from.
        // Insert an outage before it.
        if self.changes.is_empty() && is_recovery {
            self.changes.push((ProbeOutcome::Down, now));
        }
        self.changes.push((outcome, now));
    }

    /// Returns the notices for the latest simulated state change of `check`. `node` is the node
    /// that sends the message.
    pub(crate) fn notices(
        &self,
        check: &Name,
        policy: &CheckPolicy,
        node: &Name,
        purpose: SendPurpose,
    ) -> Vec<Notice> {
        let Some(&(_, began)) = self.changes.first() else { return Vec::new() };
        let reason = format!("a {}; nothing is down", purpose.word());
        let checks = [(check.clone(), self.simulated(policy, node))].into();
        let config = MonitorConfig { checks, ..MonitorConfig::default() };

        let mut now = Now { wall: began, local: LocalTime(0) };
        let mut coordinator = Coordinator::new(1, node.clone(), Arc::default(), now);
        let mut before = Arc::<Record>::default();
        let mut after = Arc::default();

        // Replay all simulated changes, after an initial `Up`. When the loop ends, `before` and
        // `after` hold the incident record from before and after the last change.
        for &(outcome, wall) in [(ProbeOutcome::Up, began)].iter().chain(&self.changes) {
            now = Now { wall, local: now.local.after(CHANGE_INTERVAL) };
            let policy = &config.checks[check];

            // A beat check is not probed. It changes its state when its job reports.
            if let CheckMode::Beat(_) = policy.mode {
                let failure = (outcome == ProbeOutcome::Down).then(|| reason.clone());
                let beat = MonitorCommand::Beat { check: check.clone(), failure };
                coordinator.command(&config, beat, now).expect("this check takes beats");
            }

            // Use a fresh `ReportTable` for each simulated change. Time passes between two changes
            // without any reports, and a reused table would take that gap for a lost connection to
            // the nodes (M31).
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
            // `propose` returns `None` if the record has not changed.
            after = coordinator.propose(now).unwrap_or(after);
            coordinator.proposal_committed();
        }

        // Report the incidents that the last change opened or ended.
        let changed = after.incidents.iter().filter(|incident| {
            before.incident(incident.number).is_none_or(|it| it.ended != incident.ended)
        });
        let notices = changed.map(|incident| {
            let kind = if incident.ended.is_some() { NoticeKind::Up } else { NoticeKind::Down };
            Notice { kind, reminders: 0, incident: incident.clone() }
        });
        notices.collect()
    }

    /// Returns a copy of the check's `policy` in which a simulated failure opens exactly one
    /// incident. Settings that could suppress the incident, or open several, are removed.
    fn simulated(&self, policy: &CheckPolicy, node: &Name) -> CheckPolicy {
        let has_warning = self.changes.iter().any(|(outcome, _)| *outcome == ProbeOutcome::Warning);
        // Choose the node for the cases below that simulate only one probing node. Prefer this node
        // (`node`) if it probes the check. Otherwise take the first node that does.
        let single_node = policy.nodes.iter().find(|it| *it == node).or(policy.nodes.first());
        let single_node = [single_node.unwrap_or(node).clone()].into();

        let (mode, nodes) = match policy.mode {
            // A beat check waits for reports from a job and is not probed, so it needs no nodes.
            CheckMode::Beat(_) if !has_warning => (policy.mode, Arc::default()),
            CheckMode::Majority if !policy.nodes.is_empty() => (policy.mode, policy.nodes.clone()),
            // In this mode, each node gets an incident of its own. Simulate only one node, so that
            // there is only one incident.
            CheckMode::EachNode => (policy.mode, single_node),
            // Two cases cannot be simulated as configured, so simulate an ordinary check with one
            // probing node instead:
            // - A warning for a `Beat` check, because its job can report only success or failure.
            // - A `Majority` check without any nodes.
            CheckMode::Beat(_) | CheckMode::Majority => (CheckMode::Majority, single_node),
        };

        CheckPolicy {
            mode,
            nodes,
            needs: Vec::new(),
            notify: Vec::new(),
            beat: BeatPolicy::default(),
            is_paused: false,
            ..policy.clone()
        }
    }
}

/// Returns the report of a node that has just probed `check` with `result`.
fn batch(check: &Name, result: ProbeResult, now: Now) -> ObservationBatch {
    let observation = Observation {
        result: result.into(),
        probed: now.local,
        confirmed: now.local,
        since: now.wall,
        failed_tries: Vec::new(),
    };
    let observations = vec![(check.clone(), observation)];
    ObservationBatch { revision: 0, sent: now.local, clock: None, observations }
}
