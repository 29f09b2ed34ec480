//! The diagnosis of `quorate doctor`.
//!
//! It combines the findings that the daemon reports with the results of the doctor's own checks.
//! The doctor looks for problems in files and settings that have not affected the running cluster
//! yet.

use quorate_assessment::alerts;
use quorate_assessment::connectivity::Connectivity;
use quorate_assessment::what_if::{Consequence, consequences};
use quorate_system::installation::with_paths;
use quorate_wire::codes::Code;
use quorate_wire::control::SummaryReport;
use quorate_wire::findings::{Effect, Finding, Weight};
use quorate_wire::words::SummaryLevel;

use super::facts::{Daemon, Facts};
use super::{environment, files};
use crate::timing::Budget;

/// The conclusions that `quorate doctor` draws from the collected `Facts`.
#[derive(Debug)]
pub struct Diagnosis {
    /// All findings. Root causes come first, with the most severe at the top.
    pub findings: Vec<Finding>,
    /// Which nodes receive messages from which other nodes. `None` if the daemon did not answer.
    pub connectivity: Option<Connectivity>,
    /// What would happen to the cluster if any one node or link failed.
    pub outlook: Vec<Consequence>,
    /// The durations that follow from the timing settings, such as the failover time. `None` if the
    /// settings are unknown.
    pub budget: Option<Budget>,
}

impl Diagnosis {
    /// Derives the diagnosis from `facts`.
    pub fn of(facts: &Facts) -> Self {
        let budget = facts.timing().map(|timing| Budget::of(&timing));
        if let Some(finding) = files::not_set_up(facts) {
            return Self {
                findings: vec![finding],
                connectivity: None,
                outlook: Vec::new(),
                budget,
            };
        }

        let mut findings = files::findings(facts);
        findings.extend(facts.machine.iter().cloned());
        let mut connectivity = None;
        let mut outlook = Vec::new();

        match &facts.daemon {
            Daemon::Up(report) => {
                let status = &report.status;
                let links = Connectivity::of(status);
                let failover_ms = budget.map_or(0, |budget| budget.failover_ms);
                outlook = consequences(status, &links, failover_ms);
                findings.extend(environment::findings(report, facts.timing().as_ref()));

                // `obstacles` are the problems that prevent probing or alerting. Add a finding for
                // each one that is not in `status.findings` already.
                for finding in report.obstacles.iter().map(alerts::finding) {
                    if status.findings.iter().all(|listed| listed.message != finding.message) {
                        findings.push(Finding { advice: with_paths(&finding.advice), ..finding });
                    }
                }

                // Give the doctor's own findings unique ids, then put the daemon's findings before
                // them.
                for (index, finding) in findings.iter_mut().enumerate() {
                    finding.id = format!("{}/doctor-{index}", finding.code);
                }
                findings.splice(..0, status.findings.iter().cloned());
                connectivity = Some(links);
            }
            Daemon::Down(why, _) => findings.push(Finding::new(
                Weight::Problem,
                Code::DaemonDown,
                why,
                "start it with your service manager, or with quorate serve",
            )),
            Daemon::Unexpected(why) => findings.push(Finding::new(
                Weight::Problem,
                Code::DaemonOdd,
                why,
                "run quorate doctor as root or as the daemon's user, from the same release",
            )),
        }

        quorate_assessment::sort(&mut findings);
        Self { findings, connectivity, outlook, budget }
    }

    /// Returns whether nothing needs attention, which means that all findings are mere notices.
    pub fn is_healthy(&self) -> bool {
        self.findings.iter().all(|finding| finding.weight == Weight::Notice)
    }

    /// Returns a one-sentence summary of the state of the cluster and this node, with its severity.
    /// A warning or alarm from the daemon takes precedence over the doctor's own findings.
    pub(crate) fn conclusion(&self, facts: &Facts) -> SummaryReport {
        let summary = facts.report().and_then(|report| report.status.summary.as_ref());
        let severe_levels = [SummaryLevel::Warning.into(), SummaryLevel::Alarm.into()];
        if let Some(summary) = summary.filter(|summary| severe_levels.contains(&summary.level)) {
            return summary.clone();
        }

        let Some(Finding { weight, message, advice, .. }) = self.causes().next() else {
            return summary.cloned().unwrap_or_else(SummaryReport::all_is_well);
        };
        let level =
            if *weight == Weight::Problem { SummaryLevel::Alarm } else { SummaryLevel::Warning };
        SummaryReport {
            level: level.into(),
            text: format!("{message}; {advice}"),
            ..SummaryReport::all_is_well()
        }
    }

    /// Returns the warnings and problems that are root causes, and not consequences of another
    /// finding.
    pub fn causes(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|it| it.cause.is_none() && it.weight > Weight::Notice)
    }

    /// Returns the notices that are printed even without `--all`. There is only one: that the state
    /// directory may not survive a reboot.
    pub(super) fn prominent_notices(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|it| it.is(Code::StateVolatile))
    }

    /// Returns whether all findings are only advice and have no effect on the cluster. Only then
    /// may the headline read "all is well".
    pub(crate) fn has_no_effect(&self) -> bool {
        self.findings.iter().all(|it| it.effect == Effect::None)
    }
}
