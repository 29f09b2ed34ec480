//! The latest observation of each node about each check, dated by this node's clock (M3). Every
//! node that probes keeps them, so that any of them can show the result of each node.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;
use serde::{Deserialize, Serialize};

use crate::clock::ClockSample;
use crate::config::{CHECKS_MAX, CheckPolicy, NAME_BYTES_MAX};
use crate::mutant::{MonitorRule, keeps};
use crate::observation::{Observation, ProbeOutcome, ProbeResult};

/// A node sends a batch at least this often, even an empty one.
pub const BATCH_INTERVAL: Duration = Duration::from_secs(1);
/// A node from which no batch has come for this long is cut off.
pub(crate) const SILENT_AFTER: Duration = Duration::from_secs(5);
/// A node that cannot connect for less than this has probably met a restart of the target.
const SHUT_OUT_AFTER: Duration = Duration::from_secs(10);

/// What a node has observed since its last batch.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ObservationBatch {
    /// The revision of cluster.yaml that the sender follows.
    pub revision: u64,
    /// The sender's clock at the time of sending.
    pub sent: LocalTime,
    /// Its time of day (M14). Releases before 0.7 send none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock: Option<ClockSample>,
    /// The observations, by check.
    pub observations: Vec<(Name, Observation)>,
}

impl ObservationBatch {
    /// This batch, cut to the limits for names and results, whatever its sender has done (N7).
    pub fn bounded(mut self) -> Self {
        self.observations.retain(|(name, _)| name.len() <= NAME_BYTES_MAX);
        for (_, observation) in &mut self.observations {
            observation.result = Arc::new(ProbeResult::clone(&observation.result).bounded());
        }
        self
    }
}

/// An observation, as it has arrived here.
#[derive(Clone, PartialEq, Debug)]
pub struct NodeReport {
    /// The node that made it.
    pub node: Name,
    pub observation: Observation,
    /// When its probe began, by this node's clock.
    pub probed: LocalTime,
    /// That node's last observation of a failure, unless `observation` is a failure itself.
    pub earlier_failure: Option<Observation>,
    /// When a probe last differed from the one before it in [`ProbeResult::cannot_connect`].
    connectivity_changed: LocalTime,
    revision: u64,
}

impl NodeReport {
    /// What the node has found.
    pub fn outcome(&self) -> ProbeOutcome {
        self.observation.result.outcome
    }

    /// When the node confirmed that outcome, by this node's clock.
    pub fn confirmed(&self) -> LocalTime {
        self.probed.before(self.observation.probed.since(self.observation.confirmed))
    }

    /// Whether it is recent enough to count.
    pub fn is_valid(&self, check: &CheckPolicy, now: LocalTime) -> bool {
        now <= self.probed.after(check.validity())
    }

    /// Whether the node could not connect to the target, and still could not at a later turn (M31).
    pub(crate) fn is_shut_out(&self) -> bool {
        let since = self.confirmed().max(self.connectivity_changed);
        let has_lasted =
            self.probed.since(since) >= SHUT_OUT_AFTER || !keeps(MonitorRule::ShutOutLasts);
        let cannot_connect = self.observation.result.cannot_connect
            || self.outcome() == ProbeOutcome::Down && !keeps(MonitorRule::OnlyShutOut);
        cannot_connect && has_lasted
    }

    /// Takes the next observation of the same node. Returns the previous outcome.
    fn replace(&mut self, new: Observation, probed: LocalTime, revision: u64) -> ProbeOutcome {
        let before = self.outcome();
        let old = mem::replace(&mut self.observation, new);
        self.probed = probed;
        self.revision = revision;
        if self.observation.result.cannot_connect != old.result.cannot_connect {
            self.connectivity_changed = probed;
        }
        if self.outcome() == ProbeOutcome::Down {
            self.earlier_failure = None;
        } else if before == ProbeOutcome::Down {
            self.earlier_failure = Some(old);
        }
        before
    }
}

#[derive(Clone, Debug, Default)]
struct CheckReports {
    /// The revision that last changed the check. Earlier observations are about something else.
    changed_in: u64,
    nodes: Vec<NodeReport>,
}

/// A node from which a batch has arrived.
#[derive(Clone, Debug)]
struct Reporter {
    node: Name,
    /// Since when its batches have arrived without a break.
    since: LocalTime,
    last: LocalTime,
}

/// The reports of all nodes.
#[derive(Clone, Debug, Default)]
pub struct ReportTable {
    checks: BTreeMap<Name, CheckReports>,
    heard: Vec<Reporter>,
}

impl ReportTable {
    /// Takes a batch from `node`. Returns the checks whose outcome has changed there.
    pub fn receive(
        &mut self,
        node: &Name,
        batch: ObservationBatch,
        now: LocalTime,
    ) -> Vec<(Name, ProbeOutcome)> {
        self.note_batch(node, now);
        let mut changes = Vec::new();
        for (name, observation) in batch.observations {
            // The sender may know a later revision, with as many other checks.
            if self.checks.len() >= 2 * CHECKS_MAX && !self.checks.contains_key(&name) {
                continue;
            }
            let reports = self.checks.entry(name.clone()).or_default();
            if batch.revision < reports.changed_in {
                continue;
            }
            let found = reports.nodes.binary_search_by(|report| report.node.cmp(node));
            let outcome = observation.result.outcome;
            let revision = batch.revision;
            let probed = now.before(batch.sent.since(observation.probed));
            let before = match found {
                Ok(place) => Some(reports.nodes[place].replace(observation, probed, revision)),
                Err(place) => {
                    let new = NodeReport {
                        node: node.clone(),
                        observation,
                        probed,
                        earlier_failure: None,
                        connectivity_changed: LocalTime(0),
                        revision,
                    };
                    reports.nodes.insert(place, new);
                    None
                }
            };
            if before != Some(outcome) {
                changes.push((name, outcome));
            }
        }
        changes
    }

    fn note_batch(&mut self, node: &Name, now: LocalTime) {
        let Some(known) = self.heard.iter_mut().find(|it| it.node == *node) else {
            self.heard.push(Reporter { node: node.clone(), since: now, last: now });
            return;
        };
        if now.since(known.last) >= SILENT_AFTER {
            // The batches that have waited in the connection arrive now, and so are dated too late.
            known.since = now.after(BATCH_INTERVAL);
        }
        known.last = now;
    }

    /// `revision` has added or changed that check: what was observed before it no longer counts.
    pub fn reset(&mut self, name: &Name, revision: u64) {
        let reports = self.checks.entry(name.clone()).or_default();
        reports.changed_in = revision;
        reports.nodes.retain(|report| report.revision >= revision);
    }

    /// Forgets the checks that `revision` does not have, unless a later one has them.
    pub fn retain(&mut self, revision: u64, has_check: impl Fn(&str) -> bool) {
        self.checks.retain(|name, reports| {
            has_check(name) || reports.nodes.iter().any(|report| report.revision > revision)
        });
    }

    /// The latest reports about a check, however old, in the order of their nodes.
    pub fn of(&self, check: &str) -> &[NodeReport] {
        self.checks.get(check).map_or(&[], |reports| &reports.nodes)
    }

    /// The latest report of `node` about a check, however old.
    pub(crate) fn of_node(&self, check: &str, node: &Name) -> Option<&NodeReport> {
        self.of(check).iter().find(|report| report.node == *node)
    }

    /// When the last batch from `node` arrived.
    pub fn last_heard(&self, node: &Name) -> Option<LocalTime> {
        self.heard.iter().find(|it| it.node == *node).map(|it| it.last)
    }

    /// Since when batches from `node` have arrived without a break.
    pub fn heard_since(&self, node: &str) -> Option<LocalTime> {
        self.heard.iter().find(|it| *it.node == *node).map(|it| it.since)
    }

    /// Whether `report` is a failure from a time in which its node was cut off (M31).
    pub(crate) fn is_failure_during_cut(&self, report: &NodeReport) -> bool {
        report.outcome() == ProbeOutcome::Down
            && self.heard_since(&report.node).is_some_and(|since| report.probed < since)
            && keeps(MonitorRule::FailureAfterReturn)
    }

    /// Whether batches from `node` arrive.
    pub fn is_heard(&self, node: &Name, now: LocalTime) -> bool {
        self.last_heard(node).is_some_and(|last| now < last.after(SILENT_AFTER))
            || !keeps(MonitorRule::SilentNode)
    }
}
