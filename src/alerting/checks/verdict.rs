//! Decides whether a target is down by a majority vote of the nodes that probe it (M3-M7).
//!
//! `Evidence` turns the latest report of each node into vote counts (a `Tally`), from which the
//! `CheckVerdict` follows. A node is *able to vote* unless it is unreachable, its own network is
//! down, its probe could not run, or its report is too old. That is different from *having a vote*:
//! a node that has never reached the target may have none, and is then not counted at all (M27).
//!
//! A `NodeReport` has two times. `probed` is the start of the node's latest probe, and
//! `confirmed()` is the start of the probe that confirmed the current outcome.
//!
//! The vote on a warning uses the same code, with `Evidence::warning_is` set to `Down`. In that
//! vote, "down" means that a node sees a warning or a failure.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::config::{CheckMode, CheckPolicy, MonitorConfig, TargetPlace};
use crate::mutant::{MonitorRule, keeps};
use crate::observation::ProbeOutcome;
use crate::probing::reports::{NodeReport, ReportTable, SILENT_AFTER};
use crate::record::ReportCounts;

/// How many targets a node must fail to reach, while other nodes reach them, before it counts as
/// isolated. All of the node's other probes must fail too.
const ISOLATION_CHECKS_MIN: usize = 2;

/// A node may see a target down and then become unable to vote. This is the longest time for which
/// that node delays the end of the outage. It is long enough for a reboot.
pub(crate) const MISSING_FOR: Duration = Duration::from_mins(10);

/// The maximum time for which a failure waits for the check's dependencies to be probed (R255).
const DEPENDENCIES_WITHIN: Duration = Duration::from_mins(2);

/// How long a machine may take after its boot to start its other programs (M33).
pub(crate) const BOOTING_FOR: Duration = Duration::from_mins(2);

/// The result of a vote on whether a target is up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CheckVerdict {
    /// No node sees the target down.
    Up,
    /// Some nodes see the target down, but too few for an incident (M4).
    Partly,
    /// A minority sees the target down, and the check is configured to open an incident in this
    /// case (M4).
    PartlyDown,
    /// A majority sees the target down, or saw it down and has not seen it recover (M3).
    Down,
    /// No node is able to vote.
    Unknown,
    /// More reports are expected. The previous verdict remains in effect (M7).
    Undecided,
}

/// The vote counts for one subject.
///
/// A vote is *fresh* if its probe began after the master's last decision on the subject. Only fresh
/// votes can reverse that decision.
///
/// Each count in this tree includes the counts below it:
///
/// ```text
/// assigned
/// ├─ able             the rest: nodes whose report is still expected
/// │  ├─ up
/// │  │  └─ fresh_up
/// │  │     └─ recovered
/// │  └─ down
/// │     └─ fresh_down
/// │        └─ booting
/// ├─ missing
/// └─ silenced
/// ```
///
/// `is_majority` compares votes with `able` alone. Only `has_recovered` also counts `missing`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Tally {
    /// The number of nodes that are assigned to probe the subject, and have a vote on it.
    pub assigned: usize,
    /// The number of nodes that are able to vote, including nodes whose report is still expected.
    pub able: usize,
    /// The number of nodes that have recently become unable to vote, and whose last result was not
    /// a success. These nodes may still see the target down.
    pub missing: usize,
    /// The number of nodes that see the target up.
    pub up: usize,
    /// The number of `up` votes that are fresh.
    pub fresh_up: usize,
    /// The number of `fresh_up` votes from nodes that saw the target down when the incident began.
    pub recovered: usize,
    /// The number of nodes that see the target down.
    pub down: usize,
    /// The number of `down` votes from probes that began after the last verdict. A vote is only
    /// included once the check's dependencies have been probed too.
    pub fresh_down: usize,
    /// The number of `fresh_down` votes from nodes that probe their own machine, and have just
    /// booted. Only a majority of such votes opens an incident (M33).
    pub booting: usize,
    /// The number of silenced nodes that see a new failure on their own machine. They do not vote
    /// until their silence ends (M33).
    pub silenced: usize,
}

impl Tally {
    /// Returns the verdict on a subject that has not been failing so far.
    pub(crate) fn verdict_if_up(&self, check: &CheckPolicy) -> CheckVerdict {
        if self.able == 0 {
            if keeps(MonitorRule::UnknownIsSilent) {
                CheckVerdict::Unknown
            } else {
                CheckVerdict::Down
            }
        } else if self.is_majority(self.fresh_down) {
            CheckVerdict::Down
        } else if self.fresh_down > self.booting && check.alerts_if_partly {
            CheckVerdict::PartlyDown
        } else if self.fresh_down + self.silenced > 0 {
            CheckVerdict::Partly
        } else if self.up > 0 && self.down == 0 {
            CheckVerdict::Up
        } else {
            CheckVerdict::Undecided
        }
    }

    /// Returns whether the votes are enough to end an outage.
    ///
    /// More than half of the nodes must report a fresh success. Exactly half is enough if one of
    /// them originally reported the failure, or if all assigned nodes are able to vote.
    ///
    /// `missing` counts the nodes that became unable to vote before they saw the target recover.
    /// They count as votes against the recovery, so that merely losing a node cannot end an outage.
    /// They are ignored only if both of these hold:
    /// - No node sees the target down.
    /// - A node that originally reported the failure sees the target up.
    pub(crate) fn has_recovered(&self, check: &CheckPolicy) -> bool {
        if self.able == 0 {
            return false;
        }

        // If one node's failure is enough for an incident, all nodes must see the recovery (M4).
        if check.alerts_if_partly {
            return self.fresh_up == self.able + self.missing;
        }

        // None of the nodes that originally reported the failure sees the target up yet. A tie may
        // then merely result from the loss of a failing node, so a strict majority is needed.
        let is_complete = self.able == self.assigned && keeps(MonitorRule::TieEndsOutage);
        if self.recovered == 0 && !is_complete {
            return self.fresh_up * 2 > self.able + self.missing;
        }

        // Successes from half of the nodes are enough. Nodes that have recently become unable to
        // vote (`missing`) might still see a failure. Include them in the total only while some
        // voting node does see one.
        let missing = if self.down == 0 { 0 } else { self.missing };
        self.fresh_up * 2 >= self.able + missing
    }

    /// Returns the verdict on a subject that has been failing so far.
    pub(crate) fn verdict_if_down(&self, check: &CheckPolicy) -> CheckVerdict {
        // With `alert_partly`, a failure on a minority of the nodes is enough to keep the incident
        // open, as a partial outage. This verdict needs at least one vote (M4).
        let has_votes = self.down + self.fresh_up > 0;
        let is_partial_outage = check.alerts_if_partly && has_votes && !self.is_majority(self.down);

        if self.able == 0 {
            CheckVerdict::Unknown
        } else if self.has_recovered(check) {
            if self.down == 0 { CheckVerdict::Up } else { CheckVerdict::Partly }
        } else if is_partial_outage {
            CheckVerdict::PartlyDown
        } else if self.down == 0 {
            CheckVerdict::Undecided
        } else {
            CheckVerdict::Down
        }
    }

    pub(crate) fn counts(&self) -> ReportCounts {
        ReportCounts {
            passing: self.up.try_into().unwrap_or(u16::MAX),
            failing: self.down.try_into().unwrap_or(u16::MAX),
        }
    }

    /// Returns whether `votes` is more than half of the nodes that are able to vote. If more than
    /// two nodes are assigned, at least two votes are required (M3).
    fn is_majority(&self, votes: usize) -> bool {
        let votes_min = if self.assigned > 2 && keeps(MonitorRule::TwoWitnesses) { 2 } else { 1 };
        votes >= votes_min && (votes * 2 > self.able || !keeps(MonitorRule::Majority))
    }
}

/// How one node takes part in a vote.
enum Participation<'a> {
    /// The node has a report that counts.
    Votes(&'a NodeReport),
    /// The node is able to vote, but its next report is still expected.
    Expected,
    /// The node has been unable to vote since the given time.
    UnableSince(LocalTime),
    /// The node's own network is down (M3).
    Isolated,
}

/// The inputs from which the master counts votes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Evidence<'a> {
    pub(crate) config: &'a MonitorConfig,
    pub(crate) reports: &'a ReportTable,
    /// The nodes whose own network is down (M3).
    pub(crate) isolated: &'a [Name],
    /// The nodes that are silenced by name (M33).
    pub(crate) silenced: &'a [Name],
    /// For each check, the nodes that have never reached its target and therefore have no vote
    /// (M27).
    pub(crate) outsiders: &'a BTreeMap<Name, Vec<Name>>,
    /// Whether a warning counts as `Up` or as `Down` in this vote (M19).
    pub(crate) warning_is: ProbeOutcome,
    /// When this node became master.
    pub(crate) took_over: LocalTime,
    pub(crate) now: LocalTime,
}

impl<'a> Evidence<'a> {
    /// Returns the outcome of `report`, with a warning replaced by `self.warning_is`.
    fn vote(&self, report: &NodeReport) -> ProbeOutcome {
        let outcome = report.outcome();
        if outcome == ProbeOutcome::Warning { self.warning_is } else { outcome }
    }

    /// Returns the checks whose outage would explain a failure of `check`.
    pub(crate) fn dependencies<'b>(
        &'b self,
        check: &'b CheckPolicy,
    ) -> impl Iterator<Item = &'b Name> {
        check.dependencies(self.config.uplink.as_ref())
    }

    /// Returns whether `node` has a vote on the check `name`. A node has none if only other nodes
    /// have ever reached the target (M27).
    pub(crate) fn has_vote(&self, name: &Name, node: &Name) -> bool {
        self.outsiders.get(name).is_none_or(|nodes| !nodes.contains(node))
    }

    /// Returns the successful report of the node that hosts the target, which is the node that owns
    /// the probed address.
    ///
    /// Returns `None` if several nodes own the address. Some addresses exist on every machine, such
    /// as that of a Docker bridge, and so do not identify a host (M31).
    pub(crate) fn host_of(&self, name: &Name) -> Option<&'a NodeReport> {
        let mut hosts = self.reports.of_hosts(name).filter(|report| {
            self.vote(report) == ProbeOutcome::Up
                && self.reports.is_reporting(&report.node, self.now)
        });

        let host = hosts.next()?;
        if hosts.next().is_some() || !keeps(MonitorRule::OwnAddress) {
            return None;
        }
        Some(host)
    }

    /// Counts the votes of `nodes` on the check `name`. Returns the counts and the fresh failure
    /// reports.
    ///
    /// A report is *fresh* if its probe began at or after `decided`, the time of the last verdict.
    /// Only fresh reports can reverse that verdict (M7). The nodes probe in turn, so some of them
    /// still report the old state. These nodes must not win the vote merely because the others have
    /// become unreachable.
    ///
    /// `seen_by` lists the nodes that reported the failure when the open incident began.
    pub(crate) fn tally(
        &self,
        name: &Name,
        check: &CheckPolicy,
        nodes: &[Name],
        decided: LocalTime,
        seen_by: &[Name],
    ) -> (Tally, Vec<&'a NodeReport>) {
        let mut tally = Tally::default();
        let mut failures = Vec::new();
        // The number of `down` votes from nodes that the target has persistently failed to serve.
        let mut shut_out = 0;

        // Count the node that hosts the target last, because its vote may be ignored depending on
        // the other nodes' results.
        let host = self.host_of(name).map(|report| &report.node);
        let others = nodes.iter().filter(|node| Some(*node) != host && self.has_vote(name, node));
        let assigned_host = host.filter(|host| nodes.contains(host));

        for node in others.chain(assigned_host) {
            tally.assigned += 1;

            // If all failing nodes are shut out, ignore the success of the node that hosts the
            // target. A target may serve its own machine and no other (M31).
            let are_all_failing_nodes_shut_out = shut_out > 0 && shut_out == tally.down;
            if Some(node) == host && are_all_failing_nodes_shut_out {
                continue;
            }

            let report = self.reports.of_node(name, node);
            let reported_failure = seen_by.contains(node);

            // `was_up` is whether the node last saw the target up. If it did not, and the node has
            // since become unable to vote, the node delays the end of the outage.
            //
            // A node that reported this outage needs a success from after the last verdict
            // (`decided`), because an older success may date from before the outage.
            let was_up = report.is_some_and(|report| {
                self.vote(report) == ProbeOutcome::Up
                    && (report.probed >= decided || !reported_failure)
            });

            match self.participation(check, node, report) {
                Participation::Expected => tally.able += 1,
                Participation::UnableSince(since) => {
                    if !was_up && self.is_still_missing(since) {
                        tally.missing += 1;
                    }
                }
                Participation::Isolated => {
                    // `node` has lost its vote, because its own network seems to be down. With
                    // `alert_partly`, a single node's report can open an incident. If `node`
                    // reported this outage, losing its vote must not end the incident. So count the
                    // node as `missing`, which blocks a recovery.
                    let upholds_incident = check.alerts_if_partly && reported_failure;
                    if upholds_incident && !was_up && self.is_still_missing(decided) {
                        tally.missing += 1;
                    }
                }
                // A silence does not end an outage that its node has reported before.
                Participation::Votes(report)
                    if !reported_failure && self.is_planned_failure(check, report) =>
                {
                    tally.silenced += 1;
                }
                Participation::Votes(report) => {
                    tally.able += 1;
                    let is_fresh = report.probed >= decided || !keeps(MonitorRule::FreshReports);
                    if self.vote(report).is_up() {
                        tally.up += 1;
                        tally.fresh_up += usize::from(is_fresh);
                        tally.recovered += usize::from(is_fresh && reported_failure);
                    } else {
                        tally.down += 1;
                        shut_out += usize::from(report.is_shut_out());
                        if is_fresh && self.are_dependencies_probed(check, report, decided) {
                            failures.push(report);
                        }
                    }
                }
            }
        }

        tally.fresh_down = failures.len();
        if check.place == TargetPlace::OwnMachine && keeps(MonitorRule::BootingMachine) {
            // The monotonic clock of a node begins at the boot of its machine.
            let booted = LocalTime(0).after(BOOTING_FOR);
            tally.booting = failures.iter().filter(|it| it.observation.probed < booted).count();
        }
        (tally, failures)
    }

    /// Returns whether `report` is about a failure on the machine of a silenced node (M33).
    fn is_planned_failure(&self, check: &CheckPolicy, report: &NodeReport) -> bool {
        !self.vote(report).is_up() && self.is_silenced_machine(check, &report.node)
    }

    /// Returns whether `node` is silenced, and `check` probes that node's own machine (M33).
    pub(crate) fn is_silenced_machine(&self, check: &CheckPolicy, node: &Name) -> bool {
        check.place == TargetPlace::OwnMachine
            && self.silenced.contains(node)
            && keeps(MonitorRule::SilencedMachine)
    }

    /// Returns how `node` takes part in the vote on `check`, given its latest `report`.
    fn participation(
        &self,
        check: &CheckPolicy,
        node: &Name,
        report: Option<&'a NodeReport>,
    ) -> Participation<'a> {
        if !self.reports.is_reporting(node, self.now) {
            // A new master has not received any reports yet, so give the node time to send one.
            if self.now < self.took_over.after(SILENT_AFTER) {
                return Participation::Expected;
            }
            let last_heard = self.reports.last_batch_at(node).unwrap_or(self.took_over);
            return Participation::UnableSince(last_heard);
        }

        if has_shared_target(check) && self.isolated.contains(node) {
            return Participation::Isolated;
        }

        let Some(report) = report else { return Participation::Expected };
        if self.vote(report) == ProbeOutcome::Error && keeps(MonitorRule::ErrorIsNoVote) {
            return Participation::UnableSince(report.confirmed());
        }
        if !report.is_valid(check, self.now) {
            return Participation::UnableSince(report.probed.after(check.validity()));
        }
        // The probe failed while its node was cut off from the master, so the node's own network
        // may be to blame. Wait for its next probe (M31).
        if self.reports.is_failure_during_cut(report) {
            return Participation::Expected;
        }

        Participation::Votes(report)
    }

    /// Returns whether a node that became unable to vote at `since` may still delay a recovery
    /// (M3).
    fn is_still_missing(&self, since: LocalTime) -> bool {
        self.now.since(since) < MISSING_FOR && keeps(MonitorRule::MissingNode)
    }

    /// Returns whether `failure` may count as a vote. The failure might be caused by a dependency,
    /// so it only counts once the check's dependencies have been probed too, or the wait for them
    /// has timed out (M5, R255).
    fn are_dependencies_probed(
        &self,
        check: &CheckPolicy,
        failure: &NodeReport,
        decided: LocalTime,
    ) -> bool {
        if !keeps(MonitorRule::DependenciesFirst) {
            return true;
        }

        // A node that is cut off cannot report on the dependencies, so the wait pauses until its
        // return. The wait does not start afresh then, because a connection that keeps dropping
        // would prolong it for ever.
        let since = failure.confirmed().max(decided);
        let mut waited = self.now.since(since);
        if keeps(MonitorRule::CutIsNoWait) {
            waited = waited.saturating_sub(self.reports.cut_off_for(&failure.node, since));
        }
        if waited >= DEPENDENCIES_WITHIN && keeps(MonitorRule::DependenciesAreBounded) {
            return true;
        }

        self.dependencies(check).all(|name| self.is_dependency_probed(name, failure, since))
    }

    /// Returns whether the dependency `name` has been probed recently enough to tell whether it was
    /// up at the time of `failure`.
    ///
    /// - If the node that reported `failure` sees the dependency up, only that node's probes
    ///   matter. They must have succeeded both before and after the failure.
    /// - Otherwise, every reachable node that probes the dependency must have probed it at `since`
    ///   or later. A probe that failed while its node was cut off is not enough, because it is no
    ///   vote on the dependency (M31).
    fn is_dependency_probed(&self, name: &Name, failure: &NodeReport, since: LocalTime) -> bool {
        // A dependency that is paused or removed is never probed, so do not wait for it.
        let Some(dependency) = self.config.checks.get(name).filter(|it| !it.is_paused) else {
            return true;
        };

        if let Some(own) = self.reports.of_node(name, &failure.node)
            && self.vote(own) == ProbeOutcome::Up
        {
            return own.probed >= since && own.confirmed() <= failure.probed;
        }

        let is_recent_vote = |report: &NodeReport| {
            report.probed >= since && !self.reports.is_failure_during_cut(report)
        };
        dependency
            .nodes
            .iter()
            .filter(|node| self.reports.is_reporting(node, self.now))
            .all(|node| self.reports.of_node(name, node).is_some_and(is_recent_vote))
    }

    /// Returns the *isolated* nodes, whose own network seems to be down (M3). A node is isolated if
    /// all of its probes fail, while several of the same targets respond to most other nodes.
    pub(crate) fn find_isolated(&self) -> Vec<Name> {
        if !keeps(MonitorRule::IsolatedNode) {
            return Vec::new();
        }

        // Collect the nodes that reach at least one target. Also count, for each node, the targets
        // that it fails to reach although other nodes reach them.
        let mut connected: BTreeSet<&Name> = BTreeSet::new();
        let mut contradicted: BTreeMap<&Name, usize> = BTreeMap::new();
        let shared = self.config.checks.iter().filter(|(_, it)| has_shared_target(it));
        for (name, check) in shared {
            for report in self.current_reports(name, check) {
                if self.vote(report) != ProbeOutcome::Down {
                    connected.insert(&report.node);
                } else if self.is_contradicted(name, check, report) {
                    *contradicted.entry(&report.node).or_default() += 1;
                }
            }
        }

        contradicted
            .retain(|node, count| *count >= ISOLATION_CHECKS_MIN && !connected.contains(node));
        contradicted.into_keys().cloned().collect()
    }

    /// Returns the recent reports on the check `name` from reachable nodes that have a vote on it.
    fn current_reports(
        &self,
        name: &Name,
        check: &CheckPolicy,
    ) -> impl Iterator<Item = &'a NodeReport> {
        self.reports.of(name).iter().filter(move |report| {
            report.outcome() != ProbeOutcome::Error
                && report.is_valid(check, self.now)
                && self.reports.is_reporting(&report.node, self.now)
                && self.has_vote(name, &report.node)
        })
    }

    /// Returns whether at least half of the check's nodes reached the target while the node that
    /// reported `failure` could not.
    fn is_contradicted(&self, name: &Name, check: &CheckPolicy, failure: &NodeReport) -> bool {
        // If the probe failed at the target's address, ignore the success of the node that hosts
        // the target. A target may serve its own machine and no other (M31).
        // Unlike `is_shut_out` in `tally`, this test does not require the failure to have lasted.
        let is_resolved = failure.observation.result.is_resolved;
        let host = if is_resolved { self.host_of(name) } else { None };
        let host = host.map(|report| &report.node);

        let successes = self
            .current_reports(name, check)
            .filter(|it| self.vote(it) == ProbeOutcome::Up && Some(&it.node) != host)
            // Count another node's success only if it overlapped in time with the failure.
            // Otherwise the target may simply have gone down or recovered in between. Each node has
            // seen its result from `confirmed()` until `probed`, so test whether these two periods
            // overlap.
            .filter(|it| it.probed > failure.confirmed() && failure.probed > it.confirmed())
            .count();

        let assigned = if keeps(MonitorRule::IsolationNeedsMost) {
            check.nodes.iter().filter(|node| self.has_vote(name, node)).count()
        } else {
            self.current_reports(name, check).count()
        };
        successes * 2 >= assigned
    }
}

/// Returns whether the nodes vote on one target that they reach over the network. Other checks
/// neither show that a node is isolated, nor lose its vote if it is (M3, M33).
fn has_shared_target(check: &CheckPolicy) -> bool {
    let is_own = check.place == TargetPlace::OwnMachine && keeps(MonitorRule::OwnMachine);
    check.mode == CheckMode::Majority && !is_own
}
