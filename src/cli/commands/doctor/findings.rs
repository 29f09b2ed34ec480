//! Diagnosis of `quorate doctor`: the findings of the daemon's assessment, and those that only the
//! doctor has, about files and settings that no promise depends on at the moment.

use quorate_config::assessment::connectivity::Connectivity;
use quorate_config::assessment::what_if::{Consequence, consequences};
use quorate_config::assessment::{self, alerts};
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::SummaryReport;
use quorate_config::wire::findings::{Effect, Finding, Weight};
use quorate_config::wire::words::SummaryLevel;
use quorate_system::installation::with_paths;

use super::facts::{Daemon, Facts};
use super::{environment, files};
use crate::timing::Budget;

#[derive(Debug)]
pub struct Diagnosis {
    /// The findings: causes first, the most severe at the top.
    pub findings: Vec<Finding>,
    /// Which node hears which, if the daemon answers.
    pub connectivity: Option<Connectivity>,
    /// The consequences of each single failure.
    pub outlook: Vec<Consequence>,
    /// What the timing results in, if it is known.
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
                let heard = Connectivity::of(status);
                let failover_ms = budget.map_or(0, |budget| budget.failover_ms);
                outlook = consequences(status, &heard, failover_ms);
                findings.extend(environment::findings(report, facts.timing().as_ref()));
                let is_new =
                    |it: &Finding| status.findings.iter().all(|own| own.message != it.message);
                let obstacles = report.obstacles.iter().map(alerts::finding).filter(is_new);
                findings
                    .extend(obstacles.map(|it| Finding { advice: with_paths(&it.advice), ..it }));
                for (index, finding) in findings.iter_mut().enumerate() {
                    finding.id = format!("{}/doctor-{index}", finding.code);
                }
                findings.splice(..0, status.findings.iter().cloned());
                connectivity = Some(heard);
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
        assessment::sort(&mut findings);
        Self { findings, connectivity, outlook, budget }
    }

    /// Whether nothing needs attention.
    pub fn is_well(&self) -> bool {
        self.findings.iter().all(|finding| finding.weight == Weight::Notice)
    }

    /// The state of the cluster and of this node in one sentence, and how severe it is. Problems of
    /// the cluster come before those that only the doctor sees.
    pub(crate) fn conclusion(&self, facts: &Facts) -> SummaryReport {
        let summary = facts.report().and_then(|report| report.status.summary.as_ref());
        let grave = [SummaryLevel::Warning.into(), SummaryLevel::Alarm.into()];
        if let Some(summary) = summary.filter(|summary| grave.contains(&summary.level)) {
            return summary.clone();
        }
        match self.causes().next() {
            Some(Finding { weight, message, advice, .. }) => SummaryReport {
                level: if *weight == Weight::Problem {
                    SummaryLevel::Alarm
                } else {
                    SummaryLevel::Warning
                }
                .into(),
                text: format!("{message}; {advice}"),
                headline: None,
            },
            None => summary.cloned().unwrap_or_else(SummaryReport::all_is_well),
        }
    }

    /// The causes that need attention.
    pub fn causes(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|it| it.cause.is_none() && it.weight > Weight::Notice)
    }

    /// The notices that are printed as warnings even without `--all`.
    pub(super) fn prominent_notices(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|it| it.is(Code::StateVolatile))
    }

    /// Whether there is evidence for all that "all is well" means.
    pub(crate) fn has_no_effect(&self) -> bool {
        self.findings.iter().all(|it| it.effect == Effect::None)
    }
}
