//! The last few probe results of each node for each check, which the page of a check lists.
//!
//! The results are copied from the `ReportTable`, which holds only the latest one of each node. So
//! they are confirmed results (M2), and cause no further traffic. They are never written to disk.
//!
//! A result also brings the failed tries that preceded it. These have a list of their own, so that
//! later successes do not displace them. This node lists its own tries at once, because their
//! confirmation can take many minutes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_alerting::observation::{FailedTry, ProbeOutcome, ProbeResult};
use quorate_alerting::probing::reports::{NodeReport, ReportTable};
use quorate_protocol::sorting::SortOn;
use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

/// The maximum number of results in a list. That many are kept for each node, because a list may
/// leave out all other nodes.
pub(crate) const RESULTS_MAX: usize = 10;

/// The recent results of all checks.
#[derive(Default)]
pub(super) struct RecentProbes {
    checks: BTreeMap<Name, Vec<NodeResults>>,
}

#[derive(Clone, Copy)]
pub(super) enum ProbeList {
    Confirmed,
    FailedTries,
}

/// The part of a probe result that is kept.
#[derive(Clone)]
pub(super) struct RecentProbe {
    /// When the probe began, on this node's monotonic clock.
    pub(super) began: LocalTime,
    pub(super) outcome: ProbeOutcome,
    pub(super) latency_us: u32,
    /// Consecutive results with the same reason share one allocation.
    pub(super) reason: Arc<str>,
}

/// The recent results of one node for one check.
struct NodeResults {
    node: Name,
    /// When the newest probe began, on the probing node's clock. A node sends its results again
    /// after it has reconnected, and this time identifies the repetition.
    newest: Option<LocalTime>,
    /// The results, newest first.
    results: VecDeque<RecentProbe>,
    /// The failed tries, newest first.
    failed_tries: VecDeque<RecentProbe>,
    /// On this node, when the first try of the latest series of failed tries began.
    failing_since: LocalTime,
}

impl RecentProbes {
    /// Adds those results of the check `name` in `table` that are new.
    pub(super) fn update(&mut self, name: &Name, table: &ReportTable) {
        for report in table.of(name) {
            self.results_of(name, &report.node).add(report);
        }
    }

    pub(super) fn add_own_try(&mut self, name: &Name, node: &Name, failed: &FailedTry) {
        let own = self.results_of(name, node);
        if own.unconfirmed_try().is_none() {
            own.failing_since = failed.probed;
        }
        let list = &mut own.failed_tries;
        prepend(list, failed.probed, ProbeOutcome::Down, &failed.reason, failed.latency_us);
    }

    fn results_of(&mut self, name: &Name, node: &Name) -> &mut NodeResults {
        let nodes = self.checks.entry(name.clone()).or_default();
        let index = nodes.iter().position(|it| it.node == *node).unwrap_or_else(|| {
            nodes.reserve_exact(1);
            nodes.push(NodeResults::new(node.clone()));
            nodes.len() - 1
        });
        &mut nodes[index]
    }

    /// If the last probe of `node` for the check `name` was a failed try, returns its reason, and
    /// since when the tries have been failing.
    pub(super) fn unconfirmed_failure(&self, name: &str, node: &Name) -> Option<(&str, LocalTime)> {
        let own = self.checks.get(name)?.iter().find(|it| it.node == *node)?;
        Some((&own.unconfirmed_try()?.reason, own.failing_since))
    }

    /// Drops the results that an edit of cluster.yaml has made void. `changed` are the checks that
    /// the edit has added, changed or removed. `table` must already reflect the edit.
    pub(super) fn reconfigure(&mut self, changed: &[Name], table: &ReportTable) {
        self.checks.retain(|name, _| table.has(name));
        for name in changed {
            self.checks.remove(name);
            // A peer that learned of the edit earlier may already have sent a result.
            self.update(name, table);
        }
    }

    /// Returns the latest results of the check `name` from any of `nodes`, newest first.
    pub(super) fn list(
        &self,
        which: ProbeList,
        name: &str,
        nodes: &[&Name],
    ) -> Vec<(Name, RecentProbe)> {
        let mut list = Vec::new();
        for NodeResults { node, results, failed_tries, .. } in
            self.checks.get(name).into_iter().flatten()
        {
            let results = match which {
                ProbeList::Confirmed => results,
                ProbeList::FailedTries => failed_tries,
            };
            if nodes.contains(&node) {
                list.extend(results.iter().map(|result| (node.clone(), result.clone())));
            }
        }

        list.sort_on(|(_, result)| Reverse(result.began));
        list.truncate(RESULTS_MAX);
        list
    }
}

impl NodeResults {
    fn new(node: Name) -> Self {
        let results = VecDeque::with_capacity(RESULTS_MAX);
        Self {
            node,
            newest: None,
            results,
            failed_tries: VecDeque::new(),
            failing_since: LocalTime(0),
        }
    }

    /// Returns the last failed try, unless a result has followed it.
    fn unconfirmed_try(&self) -> Option<&RecentProbe> {
        let failed = self.failed_tries.front()?;
        self.results.front().is_none_or(|result| result.began < failed.began).then_some(failed)
    }

    /// Adds the result in `report`, unless it has been added before.
    fn add(&mut self, report: &NodeReport) {
        if self.newest == Some(report.observation.probed) {
            return;
        }
        self.newest = Some(report.observation.probed);

        let ProbeResult { outcome, reason, latency_us, .. } = &*report.observation.result;
        prepend(&mut self.results, report.probed, *outcome, reason, *latency_us);

        for FailedTry { probed, reason, latency_us } in &report.observation.failed_tries {
            // Convert the time from the probing node's clock to the local one.
            let began = report.probed.before(report.observation.probed.since(*probed));
            prepend(&mut self.failed_tries, began, ProbeOutcome::Down, reason, *latency_us);
        }
    }
}

/// Adds a result to the front of `list`, and drops the oldest one if the list is full.
fn prepend(
    list: &mut VecDeque<RecentProbe>,
    began: LocalTime,
    outcome: ProbeOutcome,
    reason: &str,
    latency_us: u64,
) {
    let reason = match list.front() {
        Some(previous) if *previous.reason == *reason => Arc::clone(&previous.reason),
        Some(_) | None => reason.into(),
    };
    let latency_us = u32::try_from(latency_us).unwrap_or(u32::MAX);

    list.truncate(RESULTS_MAX - 1);
    list.push_front(RecentProbe { began, outcome, latency_us, reason });
}
