//! Whether a target is down: which nodes are able to judge, and their majority (M3-M7).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::mutant::{MonitorRule, keeps};
use crate::observation::ProbeOutcome;
use crate::probing::reports::{NodeReport, ReportTable, SILENT_AFTER};
use crate::record::ReportCounts;

/// How many targets others have to reach before a node that reaches none counts as isolated.
const ISOLATION_CHECKS_MIN: usize = 2;

/// How long a node that cannot judge may hold up a recovery: the time of a reboot.
pub(crate) const MISSING_FOR: Duration = Duration::from_secs(600);

/// How long a failure waits at most for the probes of its dependencies (R255).
const DEPENDENCIES_WITHIN: Duration = Duration::from_secs(120);

/// The verdict of the reports on a subject.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CheckVerdict {
    /// No node sees it down.
    Up,
    /// Some see it down, but that is no incident (M4).
    Partly,
    /// Some see it down, and the check asks for an incident then (M4).
    PartlyDown,
    /// A majority sees it down, or did so and has not seen it up since (M3).
    Down,
    /// No node is able to judge.
    Unknown,
    /// Reports are still expected. The last verdict stands (M7).
    Undecided,
}

/// The votes on one subject. A vote is *fresh* if it may reverse the last decision.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Tally {
    /// The nodes that are assigned to it.
    pub assigned: usize,
    /// Those that are able to judge, including those whose report is still expected.
    pub able: usize,
    /// The others that may still see it down: they have lately become unable to judge, and their
    /// last result was no success.
    pub missing: usize,
    /// Those that see it up.
    pub up: usize,
    /// The fresh ones among them.
    pub fresh_up: usize,
    /// Those among them that saw its incident begin.
    pub recovered: usize,
    /// Those that see it down.
    pub down: usize,
    /// The fresh ones among them.
    pub fresh_down: usize,
}

impl Tally {
    /// The verdict on a subject that was not failing.
    pub(crate) fn verdict_if_up(&self, check: &CheckPolicy) -> CheckVerdict {
        if self.able == 0 {
            if keeps(MonitorRule::UnknownIsSilent) {
                CheckVerdict::Unknown
            } else {
                CheckVerdict::Down
            }
        } else if self.is_majority(self.fresh_down) {
            CheckVerdict::Down
        } else if self.fresh_down > 0 && check.alerts_if_partly {
            CheckVerdict::PartlyDown
        } else if self.fresh_down > 0 {
            CheckVerdict::Partly
        } else if self.up > 0 && self.down == 0 {
            CheckVerdict::Up
        } else {
            CheckVerdict::Undecided
        }
    }

    /// Whether the votes end an outage. Losing a node that saw the failure is no recovery: that
    /// takes a majority, or half of the nodes if one of them saw the incident begin. Missing nodes
    /// count against a recovery, unless such a node sees the target up and no node disagrees.
    pub(crate) fn has_recovered(&self, check: &CheckPolicy) -> bool {
        if self.able == 0 {
            return false;
        }
        if check.alerts_if_partly {
            return self.fresh_up == self.able + self.missing;
        }
        if self.recovered == 0 {
            return self.fresh_up * 2 > self.able + self.missing;
        }
        let missing = if self.down == 0 { 0 } else { self.missing };
        self.fresh_up * 2 >= self.able + missing
    }

    /// The verdict on a subject that was failing.
    pub(crate) fn verdict_if_down(&self, check: &CheckPolicy) -> CheckVerdict {
        if self.able == 0 {
            CheckVerdict::Unknown
        } else if self.has_recovered(check) {
            if self.down == 0 { CheckVerdict::Up } else { CheckVerdict::Partly }
        } else if check.alerts_if_partly
            && self.down + self.fresh_up > 0
            && !self.is_majority(self.down)
        {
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

    /// More than half of those that are able to judge, and two if more than two are assigned (M3).
    fn is_majority(&self, votes: usize) -> bool {
        let least = if self.assigned > 2 && keeps(MonitorRule::TwoWitnesses) { 2 } else { 1 };
        votes >= least && (votes * 2 > self.able || !keeps(MonitorRule::Majority))
    }
}

/// How one node takes part in a vote.
enum Participation<'a> {
    /// The node has a report that counts.
    Votes(&'a NodeReport),
    /// The node is able to judge, and its next report is still expected.
    Expected,
    /// The node has been unable to judge since that time.
    UnableSince(LocalTime),
    /// The node's own network is down (M3).
    Isolated,
}

/// Everything from which a master counts votes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Evidence<'a> {
    pub(crate) config: &'a MonitorConfig,
    pub(crate) reports: &'a ReportTable,
    pub(crate) isolated: &'a [Name],
    /// By check, the nodes that have never reached its target (M27).
    pub(crate) outsiders: &'a BTreeMap<Name, Vec<Name>>,
    /// What a warning counts as in this vote: up or down (M19, M21).
    pub(crate) warning_is: ProbeOutcome,
    /// When this mastership began.
    pub(crate) took_over: LocalTime,
    pub(crate) now: LocalTime,
}

impl<'a> Evidence<'a> {
    /// The vote of `report`. It is never a warning.
    fn vote(&self, report: &NodeReport) -> ProbeOutcome {
        let outcome = report.outcome();
        if outcome == ProbeOutcome::Warning { self.warning_is } else { outcome }
    }

    /// The checks whose outage would explain a failure of `check`.
    pub(crate) fn dependencies<'b>(
        &'b self,
        check: &'b CheckPolicy,
    ) -> impl Iterator<Item = &'b Name> {
        check.dependencies(self.config.uplink.as_ref())
    }

    /// Whether `node` counts as assigned to the check `name` (M27).
    pub(crate) fn has_vote(&self, name: &Name, node: &Name) -> bool {
        self.outsiders.get(name).is_none_or(|nodes| !nodes.contains(node))
    }

    /// The success that comes from its node's own address. If there are several, each machine has
    /// such an address, like that of a Docker bridge, and their results are equal (M31).
    pub(crate) fn host_of(&self, name: &Name) -> Option<&'a NodeReport> {
        let mut hosts = self.reports.of(name).iter().filter(|it| {
            it.observation.result.is_own_address
                && self.vote(it) == ProbeOutcome::Up
                && self.reports.is_heard(&it.node, self.now)
        });
        let host = hosts.next()?;
        if hosts.next().is_some() || !keeps(MonitorRule::OwnAddress) {
            return None;
        }
        Some(host)
    }

    /// Counts the votes of `nodes`, and returns the fresh reports of a failure with them. Only a
    /// probe that began at `decided` or later is fresh: nodes probe in turn, so some always lag
    /// behind a decision, and must not reverse it when the others fall silent (M7). The nodes in
    /// `seen_by` saw the open incident begin.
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
        let mut shut_out = 0;
        // The host of the target comes last. It has no vote if every failure is that of a node which
        // is shut out, because a firewall lets a machine connect to itself (M31).
        let host = self.host_of(name).map(|report| &report.node);
        let others = nodes.iter().filter(|node| Some(*node) != host && self.has_vote(name, node));
        for node in others.chain(host.filter(|host| nodes.contains(host))) {
            tally.assigned += 1;
            if Some(node) == host && shut_out > 0 && shut_out == tally.down {
                continue;
            }
            let report = self.reports.of_node(name, node);
            let saw_beginning = seen_by.contains(node);
            // If the node saw the incident begin, an old success may be from before the incident.
            let was_up = report.is_some_and(|it| {
                self.vote(it) == ProbeOutcome::Up && (it.probed >= decided || !saw_beginning)
            });
            match self.participation(check, node, report) {
                Participation::Expected => tally.able += 1,
                Participation::UnableSince(since) => {
                    if !was_up && self.is_still_missing(since) {
                        tally.missing += 1;
                    }
                }
                Participation::Isolated => {
                    // Where one node's failure is an incident, doubts about the node do not end it.
                    let upholds_incident = check.alerts_if_partly && saw_beginning;
                    if upholds_incident && !was_up && self.is_still_missing(decided) {
                        tally.missing += 1;
                    }
                }
                Participation::Votes(report) => {
                    tally.able += 1;
                    let is_fresh = report.probed >= decided || !keeps(MonitorRule::FreshReports);
                    if self.vote(report).is_up() {
                        tally.up += 1;
                        tally.fresh_up += usize::from(is_fresh);
                        tally.recovered += usize::from(is_fresh && saw_beginning);
                    } else {
                        tally.down += 1;
                        shut_out += usize::from(report.is_shut_out());
                        if is_fresh && self.knows_dependencies(check, report, decided) {
                            failures.push(report);
                        }
                    }
                }
            }
        }
        tally.fresh_down = failures.len();
        (tally, failures)
    }

    /// How `node` takes part in the vote on `check`, given its latest `report`.
    fn participation(
        &self,
        check: &CheckPolicy,
        node: &Name,
        report: Option<&'a NodeReport>,
    ) -> Participation<'a> {
        if !self.reports.is_heard(node, self.now) {
            // A master that has just started has no reports yet.
            if self.now < self.took_over.after(SILENT_AFTER) {
                return Participation::Expected;
            }
            let last_heard = self.reports.last_heard(node).unwrap_or(self.took_over);
            return Participation::UnableSince(last_heard);
        }
        if check.mode == CheckMode::Majority && self.isolated.contains(node) {
            return Participation::Isolated;
        }
        let Some(report) = report else { return Participation::Expected };
        if self.vote(report) == ProbeOutcome::Error && keeps(MonitorRule::ErrorIsNoVote) {
            return Participation::UnableSince(report.confirmed());
        }
        if !report.is_valid(check, self.now) {
            return Participation::UnableSince(report.probed.after(check.validity()));
        }
        if self.reports.is_failure_during_cut(report) {
            return Participation::Expected;
        }
        Participation::Votes(report)
    }

    /// Whether a node that became unable to judge at `since` may still hold up a recovery (M3).
    fn is_still_missing(&self, since: LocalTime) -> bool {
        self.now.since(since) < MISSING_FOR && keeps(MonitorRule::MissingNode)
    }

    /// Whether `failure` no longer has to wait for the probes of the dependencies (M5, R255).
    fn knows_dependencies(
        &self,
        check: &CheckPolicy,
        failure: &NodeReport,
        decided: LocalTime,
    ) -> bool {
        if !keeps(MonitorRule::DependenciesFirst) {
            return true;
        }
        let since = failure.confirmed().max(decided);
        if self.now.since(since) >= DEPENDENCIES_WITHIN
            && keeps(MonitorRule::DependenciesAreBounded)
        {
            return true;
        }
        self.dependencies(check).all(|name| self.knows_dependency(name, failure, since))
    }

    /// Whether the state that the dependency `name` had at the time of `failure` is known: the same
    /// node has seen it up before and after, or all of its reachable nodes have probed it `since`.
    fn knows_dependency(&self, name: &Name, failure: &NodeReport, since: LocalTime) -> bool {
        let Some(needed) = self.config.checks.get(name).filter(|it| !it.is_paused) else {
            return true;
        };
        if let Some(own) = self.reports.of_node(name, &failure.node)
            && self.vote(own) == ProbeOutcome::Up
        {
            return own.probed >= since && own.confirmed() <= failure.probed;
        }
        needed
            .nodes
            .iter()
            .filter(|node| self.reports.is_heard(node, self.now))
            .all(|node| self.reports.of_node(name, node).is_some_and(|it| it.probed >= since))
    }

    /// The nodes whose own network is down: all of their checks fail, although most of the other
    /// assigned nodes have reached several of these targets meanwhile (M3).
    pub(crate) fn find_isolated(&self) -> Vec<Name> {
        if !keeps(MonitorRule::IsolatedNode) {
            return Vec::new();
        }
        // The nodes that reach a target, and how many failures of each node the others contradict.
        let mut connected: BTreeSet<&Name> = BTreeSet::new();
        let mut contradicted: BTreeMap<&Name, usize> = BTreeMap::new();
        let shared = self.config.checks.iter().filter(|(_, it)| it.mode == CheckMode::Majority);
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

    /// The recent results about the check `name` from reachable nodes that have a vote on it.
    fn current_reports(
        &self,
        name: &Name,
        check: &CheckPolicy,
    ) -> impl Iterator<Item = &'a NodeReport> {
        self.reports.of(name).iter().filter(move |report| {
            report.outcome() != ProbeOutcome::Error
                && report.is_valid(check, self.now)
                && self.reports.is_heard(&report.node, self.now)
                && self.has_vote(name, &report.node)
        })
    }

    /// Whether at least half of the assigned nodes have reached the target during `failure`.
    fn is_contradicted(&self, name: &Name, check: &CheckPolicy, failure: &NodeReport) -> bool {
        // The host's own success does not refute that another node cannot connect (M31).
        let cannot_connect = failure.observation.result.cannot_connect;
        let host = if cannot_connect { self.host_of(name) } else { None };
        let host = host.map(|report| &report.node);
        let successes = self
            .current_reports(name, check)
            .filter(|it| self.vote(it) == ProbeOutcome::Up && Some(&it.node) != host)
            // A failure from before the others' success only lags behind a recovery.
            .filter(|it| it.probed > failure.confirmed() && failure.probed > it.confirmed())
            .count();
        let all = if keeps(MonitorRule::IsolationNeedsMost) {
            check.nodes.iter().filter(|node| self.has_vote(name, node)).count()
        } else {
            self.current_reports(name, check).count()
        };
        successes * 2 >= all
    }
}
