//! The table of the latest observation from each node for each check (M3).
//!
//! Probe times are converted to the local monotonic clock on arrival. Every node that probes keeps
//! this table, so that any of them can show the results of all nodes.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;
use serde::{Deserialize, Serialize};

use crate::clock::ClockSample;
use crate::config::{CHECKS_MAX, CheckPolicy, NAME_BYTES_MAX};
use crate::mutant::{MonitorRule, keeps};
use crate::observation::{FAILED_TRIES_MAX, FailedTry, Observation, ProbeOutcome, ProbeResult};

/// The maximum time between two batches from a node. A node sends an empty batch if it has nothing
/// to report.
pub const BATCH_INTERVAL: Duration = Duration::from_secs(1);
/// The time without a batch after which a node counts as unreachable.
pub(crate) const SILENT_AFTER: Duration = Duration::from_secs(5);
/// How long a node must be unable to connect before it counts as blocked from the target. A shorter
/// failure is probably a restart of the target.
const SHUT_OUT_AFTER: Duration = Duration::from_secs(10);
/// The same for a node that connects to the target, but gets no response or a wrong one. A proxy
/// fails in this way for as long as the program behind it takes to restart.
pub(crate) const UNSERVED_AFTER: Duration = Duration::from_mins(2);
/// How many interruptions of each node's batches are remembered.
const CUTS_KEPT: usize = 16;

/// The observations that a node has made since it sent its previous batch.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ObservationBatch {
    /// The revision of cluster.yaml that the sender is using.
    pub revision: u64,
    /// The sender's monotonic clock at the time of sending.
    pub sent: LocalTime,
    /// The sender's wall clock readings (M14). `None` in a batch that is not sent to a peer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock: Option<ClockSample>,
    /// The observations, each with the name of its check.
    pub observations: Vec<(Name, Observation)>,
}

impl ObservationBatch {
    /// Enforces the size limits on a received batch, in case the sender did not. Drops observations
    /// with overlong names, and truncates the results (N7).
    pub fn bounded(mut self) -> Self {
        self.observations.retain(|(name, _)| name.len() <= NAME_BYTES_MAX);
        for (_, observation) in &mut self.observations {
            observation.result = Arc::new(ProbeResult::clone(&observation.result).bounded());
            observation.failed_tries.truncate(FAILED_TRIES_MAX);
            for failed in &mut observation.failed_tries {
                *failed = FailedTry::new(failed.probed, &failed.reason, failed.latency_us);
            }
        }
        self
    }
}

/// An observation that was received from a node, with its probe time converted to the local clock.
#[derive(Clone, PartialEq, Debug)]
pub struct NodeReport {
    /// The node that made the observation.
    pub node: Name,
    pub observation: Observation,
    /// When the probe began, on the local monotonic clock.
    pub probed: LocalTime,
    /// If the target has recovered, this is the node's last failed observation before the recovery.
    /// `None` while the current `observation` is a failure.
    pub earlier_failure: Option<Observation>,
    /// When the value of [`ProbeResult::cannot_connect`] last changed.
    connectivity_changed: LocalTime,
    /// When the value of [`ProbeResult::is_resolved`] last changed.
    resolution_changed: LocalTime,
    /// The revision of cluster.yaml under which the observation was sent.
    revision: u64,
}

impl NodeReport {
    /// Returns the outcome of the node's latest probe.
    pub fn outcome(&self) -> ProbeOutcome {
        self.observation.result.outcome
    }

    /// Returns when the node confirmed the current outcome, on the local monotonic clock.
    pub fn confirmed(&self) -> LocalTime {
        // The times in `observation` are on the sender's clock, whereas `self.probed` is on the
        // local clock. So take the interval between the confirmation and the latest probe from
        // `observation`, and subtract it from `self.probed`.
        self.probed.before(self.observation.probed.since(self.observation.confirmed))
    }

    /// Returns whether this report is recent enough to count as a vote.
    pub fn is_valid(&self, check: &CheckPolicy, now: LocalTime) -> bool {
        now <= self.probed.after(check.validity())
    }

    /// Returns whether the target has failed this node for so long that a restart cannot be the
    /// cause. A firewall or an access rule may be blocking the node (M31).
    ///
    /// A failed name lookup never counts, because it is a problem of the node itself.
    pub(crate) fn is_shut_out(&self) -> bool {
        // Count from when the failure was confirmed. If the probes failed in another way at first,
        // count from when that `changed`.
        let has_lasted = |changed: LocalTime, span: Duration| {
            self.probed.since(self.confirmed().max(changed)) >= span
                || !keeps(MonitorRule::ShutOutLasts)
        };

        let result = &self.observation.result;
        if result.cannot_connect && has_lasted(self.connectivity_changed, SHUT_OUT_AFTER) {
            return true;
        }

        let is_resolved = result.is_resolved
            || (self.outcome() == ProbeOutcome::Down && !keeps(MonitorRule::OnlyShutOut));
        is_resolved
            && has_lasted(self.resolution_changed, UNSERVED_AFTER)
            && keeps(MonitorRule::UnservedIsShutOut)
    }

    /// Replaces the observation with a newer one from the same node. Returns the previous outcome.
    fn replace(&mut self, new: Observation, probed: LocalTime, revision: u64) -> ProbeOutcome {
        let before = self.outcome();
        let old = mem::replace(&mut self.observation, new);
        self.probed = probed;
        self.revision = revision;

        if self.observation.result.cannot_connect != old.result.cannot_connect {
            self.connectivity_changed = probed;
        }
        if self.observation.result.is_resolved != old.result.is_resolved {
            self.resolution_changed = probed;
        }
        if self.outcome() == ProbeOutcome::Down {
            self.earlier_failure = None;
        } else if before == ProbeOutcome::Down {
            self.earlier_failure = Some(old);
        }

        before
    }
}

/// The reports of all nodes about one check.
#[derive(Clone, Debug, Default)]
struct CheckReports {
    /// The revision of cluster.yaml that last changed the check. Observations from earlier
    /// revisions are ignored, because they were made with different settings.
    changed_in: u64,
    /// The latest report from each node, sorted by node name.
    nodes: Vec<NodeReport>,
}

/// A node from which a batch has arrived.
#[derive(Clone, Debug)]
struct Reporter {
    node: Name,
    /// Since when the node's batches have been arriving without interruption.
    since: LocalTime,
    /// When the node's last batch arrived.
    last: LocalTime,
    /// The start and the end of the latest periods in which no batch arrived, newest first.
    cuts: VecDeque<(LocalTime, LocalTime)>,
}

/// The reports of all nodes.
#[derive(Clone, Debug, Default)]
pub struct ReportTable {
    checks: BTreeMap<Name, CheckReports>,
    reporters: Vec<Reporter>,
}

impl ReportTable {
    /// Stores a batch from `node`. Returns the checks whose outcome on that node has changed, each
    /// with the new outcome.
    pub fn receive(
        &mut self,
        node: &Name,
        batch: ObservationBatch,
        now: LocalTime,
    ) -> Vec<(Name, ProbeOutcome)> {
        self.note_batch(node, now);

        let mut changes = Vec::new();
        for (name, observation) in batch.observations {
            // Limit the size of the table. The sender may use a later revision of cluster.yaml with
            // entirely different checks, so allow twice the usual maximum.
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

            // Convert the start of the probe from the sender's clock to the local clock.
            let age = batch.sent.since(observation.probed);
            let probed = now.before(age);
            let previous_outcome = match found {
                Ok(index) => Some(reports.nodes[index].replace(observation, probed, revision)),
                Err(index) => {
                    let new = NodeReport {
                        node: node.clone(),
                        observation,
                        probed,
                        earlier_failure: None,
                        connectivity_changed: LocalTime(0),
                        resolution_changed: LocalTime(0),
                        revision,
                    };
                    reports.nodes.insert(index, new);
                    None
                }
            };

            if previous_outcome != Some(outcome) {
                changes.push((name, outcome));
            }
        }

        changes
    }

    /// Records that a batch from `node` has arrived, which shows that the node is reachable.
    fn note_batch(&mut self, node: &Name, now: LocalTime) {
        let Some(reporter) = self.reporters.iter_mut().find(|it| it.node == *node) else {
            let cuts = [(LocalTime(0), now)].into();
            self.reporters.push(Reporter { node: node.clone(), since: now, last: now, cuts });
            return;
        };

        if now.since(reporter.last) >= SILENT_AFTER {
            // The node is back after an interruption, and `since` marks its return. Failed probes
            // from before `since` do not count. The node's queued batches are about to arrive all
            // at once, which makes their old probes look new. Set `since` slightly into the future,
            // so that these do not count either.
            reporter.since = now.after(BATCH_INTERVAL);
            reporter.cuts.truncate(CUTS_KEPT - 1);
            reporter.cuts.push_front((reporter.last, now));
        }
        reporter.last = now;
    }

    /// Discards the observations of the check `name` that are older than `revision`. That is the
    /// revision of cluster.yaml in which the check was added or changed.
    pub fn reset(&mut self, name: &Name, revision: u64) {
        let reports = self.checks.entry(name.clone()).or_default();
        reports.changed_in = revision;
        reports.nodes.retain(|report| report.revision >= revision);
    }

    /// Forgets the checks that do not exist in `revision` of cluster.yaml. The exception is a check
    /// that a node has reported under a later revision, which may have added it.
    pub fn retain(&mut self, revision: u64, has_check: impl Fn(&str) -> bool) {
        self.checks.retain(|name, reports| {
            has_check(name) || reports.nodes.iter().any(|report| report.revision > revision)
        });
    }

    /// Returns whether the table knows of a check, even if it has no report about it yet.
    pub fn has(&self, check: &str) -> bool {
        self.checks.contains_key(check)
    }

    /// Returns the latest report from each node about a check, however old, sorted by node name.
    pub fn of(&self, check: &str) -> &[NodeReport] {
        self.checks.get(check).map_or(&[], |reports| &reports.nodes)
    }

    /// Returns the latest report from `node` about a check, however old.
    pub(crate) fn of_node(&self, check: &str, node: &Name) -> Option<&NodeReport> {
        self.of(check).iter().find(|report| report.node == *node)
    }

    /// Returns the reports of the nodes that host the target of `check`: those that last reached it
    /// at one of their own addresses.
    pub(crate) fn of_hosts(&self, check: &str) -> impl Iterator<Item = &NodeReport> + use<'_> {
        self.of(check).iter().filter(|report| report.observation.result.is_own_address)
    }

    /// Returns when the last batch from `node` arrived.
    pub fn last_batch_at(&self, node: &Name) -> Option<LocalTime> {
        self.reporters.iter().find(|it| it.node == *node).map(|it| it.last)
    }

    /// Returns since when batches from `node` have been arriving without interruption.
    pub fn reporting_since(&self, node: &str) -> Option<LocalTime> {
        self.reporters.iter().find(|it| *it.node == *node).map(|it| it.since)
    }

    /// Returns the total time after `since` for which `node` was cut off from this node. A cut is
    /// included once the node has returned from it.
    pub(crate) fn cut_off_for(&self, node: &Name, since: LocalTime) -> Duration {
        let Some(reporter) = self.reporters.iter().find(|it| it.node == *node) else {
            return Duration::ZERO;
        };
        reporter.cuts.iter().map(|(from, until)| until.since(since.max(*from))).sum()
    }

    /// Returns whether `report` is a failure from a probe that began while its node was cut off
    /// from this node (M31).
    pub(crate) fn is_failure_during_cut(&self, report: &NodeReport) -> bool {
        report.outcome() == ProbeOutcome::Down
            && self.reporting_since(&report.node).is_some_and(|since| report.probed < since)
            && keeps(MonitorRule::FailureAfterReturn)
    }

    /// Returns whether a batch from `node` has arrived within `SILENT_AFTER`.
    pub fn is_reporting(&self, node: &Name, now: LocalTime) -> bool {
        self.last_batch_at(node).is_some_and(|last| now < last.after(SILENT_AFTER))
            || !keeps(MonitorRule::SilentNode)
    }
}
