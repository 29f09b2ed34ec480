//! Whether a target is down: which nodes are able to judge, and their majority (M3-M7).

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::mutant::{MonitorRule, keeps};
use crate::observation::ProbeOutcome;
use crate::record::ReportCounts;
use crate::reports::{NodeReport, ReportTable, SILENT_AFTER};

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

    /// The loss of a node that saw the failure is no recovery: that takes a majority of its own, or
    /// half of the nodes if a witness sees it up. Missing nodes count against it, unless a witness
    /// sees it up and no node disagrees.
    pub(super) fn has_recovered(&self, check: &CheckPolicy) -> bool {
        if self.able == 0 {
            return false;
        }
        if check.alerts_if_partly {
            self.fresh_up == self.able + self.missing
        } else {
            let missing = if self.recovered > 0 && self.down == 0 { 0 } else { self.missing };
            self.fresh_up * 2 + usize::from(self.recovered > 0) > self.able + missing
        }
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

    pub(super) fn counts(&self) -> ReportCounts {
        let [passing, failing] = [self.up, self.down].map(|it| it.try_into().unwrap_or(u16::MAX));
        ReportCounts { passing, failing }
    }

    /// More than half of those that are able to judge, and two if more than two are assigned (M3).
    fn is_majority(&self, votes: usize) -> bool {
        let least = if self.assigned > 2 && keeps(MonitorRule::TwoWitnesses) { 2 } else { 1 };
        votes >= least && (votes * 2 > self.able || !keeps(MonitorRule::Majority))
    }
}

/// Everything from which a master counts votes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Evidence<'a> {
    pub(super) config: &'a MonitorConfig,
    pub(super) reports: &'a ReportTable,
    pub(super) isolated: &'a [Name],
    /// By check, the nodes that have never reached its target (M27).
    pub(super) outsiders: &'a BTreeMap<Name, Vec<Name>>,
    /// What a warning counts as in this vote: up or down (M19, M21).
    pub(super) warning_is: ProbeOutcome,
    /// When this mastership began.
    pub(super) took_over: LocalTime,
    pub(super) now: LocalTime,
}

impl<'a> Evidence<'a> {
    /// The vote of `report`. It is never a warning.
    fn vote(&self, report: &NodeReport) -> ProbeOutcome {
        Some(report.outcome()).filter(|it| *it != ProbeOutcome::Warning).unwrap_or(self.warning_is)
    }

    /// The checks whose outage would explain a failure of `check`.
    pub(super) fn dependencies<'b>(
        &'b self,
        check: &'b CheckPolicy,
    ) -> impl Iterator<Item = &'b Name> {
        check.dependencies(self.config.uplink.as_ref())
    }

    /// Whether `node` counts as assigned to the check `name` (M27).
    pub(super) fn has_vote(&self, name: &Name, node: &Name) -> bool {
        self.outsiders.get(name).is_none_or(|nodes| !nodes.contains(node))
    }

    /// The node whose success comes from its own address. If there are several, each machine has
    /// such an address, like that of a Docker bridge, and their results are equal (M31).
    fn host_of(&self, name: &Name) -> Option<&'a Name> {
        let mut hosts = self.reports.of(name).iter().filter(|it| {
            it.observation.result.is_own_address
                && self.vote(it) == ProbeOutcome::Up
                && self.reports.is_heard(&it.node, self.now)
        });
        let host = hosts.next()?;
        (hosts.next().is_none() && keeps(MonitorRule::OwnAddress)).then_some(&host.node)
    }

    /// Counts the votes of `nodes`, and returns the fresh reports of a failure with them. Only a
    /// probe that began at `decided` or later is fresh: nodes probe in turn, so some always lag
    /// behind a decision, and must not reverse it when the others fall silent (M7). `witnesses` saw
    /// the open incident begin.
    pub(super) fn tally(
        &self,
        name: &Name,
        check: &CheckPolicy,
        nodes: &[Name],
        decided: LocalTime,
        witnesses: &[Name],
    ) -> (Tally, Vec<&'a NodeReport>) {
        let reports = self.reports.of(name);
        let mut tally = Tally::default();
        let mut failures = Vec::new();
        let host = self.host_of(name);
        let others = nodes.iter().filter(|node| Some(*node) != host && self.has_vote(name, node));
        for node in others.chain(host.filter(|host| nodes.contains(host))) {
            tally.assigned += 1;
            if Some(node) == host && tally.able > 0 {
                continue;
            }
            let report = reports.iter().find(|report| report.node == *node);
            let missing = |since: LocalTime| {
                // A success of a witness may be from before the incident.
                let success = report.filter(|it| self.vote(it) == ProbeOutcome::Up);
                let was_up =
                    success.is_some_and(|it| it.probed >= decided || !witnesses.contains(node));
                let is_recent = self.now.since(since) < MISSING_FOR;
                usize::from(is_recent && !was_up && keeps(MonitorRule::MissingNode))
            };
            if !self.reports.is_heard(node, self.now) {
                if self.now < self.took_over.after(SILENT_AFTER) {
                    // A master that has just started has no reports yet.
                    tally.able += 1;
                } else {
                    tally.missing +=
                        missing(self.reports.last_heard(node).unwrap_or(self.took_over));
                }
                continue;
            }
            if check.mode == CheckMode::Majority && self.isolated.contains(node) {
                // Where one node's failure is an incident, doubts about that node do not end it.
                if check.alerts_if_partly && witnesses.contains(node) {
                    tally.missing += missing(decided);
                }
                continue;
            }
            let Some(report) = report else {
                tally.able += 1;
                continue;
            };
            let is_fresh = report.probed >= decided || !keeps(MonitorRule::FreshReports);
            match self.vote(report) {
                ProbeOutcome::Error if keeps(MonitorRule::ErrorIsNoVote) => {
                    tally.missing += missing(report.confirmed());
                    continue;
                }
                _ if !report.is_valid(check, self.now) => {
                    tally.missing += missing(report.probed.after(check.validity()));
                    continue;
                }
                // Its next result is still expected.
                _ if self.reports.is_failure_during_cut(report) => {}
                ProbeOutcome::Up | ProbeOutcome::Warning => {
                    tally.up += 1;
                    tally.fresh_up += usize::from(is_fresh);
                    tally.recovered += usize::from(is_fresh && witnesses.contains(node));
                }
                ProbeOutcome::Down | ProbeOutcome::Error => {
                    tally.down += 1;
                    if is_fresh && self.knows_dependencies(check, report, decided) {
                        failures.push(report);
                    }
                }
            }
            tally.able += 1;
        }
        (Tally { fresh_down: failures.len(), ..tally }, failures)
    }

    /// Whether the state that each dependency had at the time of `failure` is known: the same node
    /// has seen it up before and after, or all of its nodes have probed it since (M5).
    fn knows_dependencies(
        &self,
        check: &CheckPolicy,
        failure: &NodeReport,
        decided: LocalTime,
    ) -> bool {
        let since = failure.confirmed().max(decided);
        let is_known = |name: &Name| {
            let Some(needed) = self.config.checks.get(name).filter(|it| !it.is_paused) else {
                return true;
            };
            let report_of = |node: &Name| self.reports.of(name).iter().find(|it| it.node == *node);
            let is_final = |it: &NodeReport| it.probed >= since;
            match report_of(&failure.node).filter(|own| self.vote(own) == ProbeOutcome::Up) {
                Some(own) => is_final(own) && own.confirmed() <= failure.probed,
                None => needed.nodes.iter().all(|node| {
                    !self.reports.is_heard(node, self.now) || report_of(node).is_some_and(is_final)
                }),
            }
        };
        self.dependencies(check).all(is_known)
            || self.now.since(since) >= DEPENDENCIES_WITHIN
                && keeps(MonitorRule::DependenciesAreBounded)
            || !keeps(MonitorRule::DependenciesFirst)
    }

    /// The nodes whose own network is down: all of their checks fail, although most of the other
    /// assigned nodes have reached several of these targets meanwhile (M3).
    pub(super) fn find_isolated(&self) -> Vec<Name> {
        // For each node, how many of its failures others contradict; none once it reaches a target.
        let mut nodes: Vec<(&Name, Option<usize>)> = Vec::new();
        let shared = self.config.checks.iter().filter(|(_, it)| it.mode == CheckMode::Majority);
        for (name, check) in shared {
            let votes = self.reports.of(name).iter().filter(|report| {
                report.outcome() != ProbeOutcome::Error
                    && report.is_valid(check, self.now)
                    && self.reports.is_heard(&report.node, self.now)
                    && self.has_vote(name, &report.node)
            });
            let assigned = check.nodes.iter().filter(|node| self.has_vote(name, node)).count();
            let host = self.host_of(name);
            for vote in votes.clone() {
                let place = nodes.partition_point(|(node, _)| **node < vote.node);
                if nodes.get(place).is_none_or(|(node, _)| **node != vote.node) {
                    nodes.insert(place, (&vote.node, Some(0)));
                }
                let count = nodes[place].1.filter(|_| self.vote(vote) == ProbeOutcome::Down);
                nodes[place].1 = count.map(|count| {
                    let ups = votes.clone().filter(|it| self.vote(it) == ProbeOutcome::Up);
                    let ups = ups.filter(|it| Some(&it.node) != host);
                    // A failure from before the others' success only lags behind a recovery.
                    let is_meanwhile = |it: &&NodeReport| {
                        it.probed > vote.confirmed() && vote.probed > it.confirmed()
                    };
                    let later = ups.filter(is_meanwhile).count();
                    let is_strict = keeps(MonitorRule::IsolationNeedsMost);
                    let all = if is_strict { assigned } else { votes.clone().count() };
                    count + usize::from(later * 2 >= all)
                });
            }
        }
        nodes.retain(|(_, count)| {
            *count >= Some(ISOLATION_CHECKS_MIN) && keeps(MonitorRule::IsolatedNode)
        });
        nodes.into_iter().map(|(node, _)| node.clone()).collect()
    }
}
