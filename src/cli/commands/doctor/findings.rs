//! Diagnosis of `quorate doctor`: derives the findings from the facts, the most severe first.

use core::cmp::Reverse;

use super::connectivity::{self, Connectivity};
use super::facts::{Daemon, Facts, Finding, Weight};
use super::what_if::{Consequence, consequences};
use super::{environment, files, monitoring, services};
use crate::cli::timing::Budget;
use crate::compact::sort::CompactSort;
use crate::settings::names;
use crate::wire::codes::Code;
use crate::wire::control::{FactsReport, SummaryReport};

#[derive(Debug)]
pub struct Diagnosis {
    /// The findings, the most severe first.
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
        let (mut connectivity, mut outlook) = (None, Vec::new());
        match &facts.daemon {
            Daemon::Up(report) => {
                let heard = Connectivity::of(report);
                let failover_ms = budget.map_or(0, |budget| budget.failover_ms);
                outlook = consequences(report, &heard, failover_ms);
                findings.extend(connectivity::findings(report, &heard));
                findings.extend(cluster(report, &outlook));
                findings.extend(environment::findings(report, facts.timing().as_ref()));
                findings.extend(services::findings(&report.status.services));
                findings.extend(monitoring::findings(report));
                connectivity = Some(heard);
            }
            Daemon::Down(why, _) => findings.push(Finding::new(
                Weight::Problem,
                Code::DaemonDown,
                why,
                "start it with your service manager, or with quorate serve",
            )),
            Daemon::Odd(why) => findings.push(Finding::new(
                Weight::Problem,
                Code::DaemonOdd,
                why,
                "run quorate doctor as root or as the daemon's user, from the same release",
            )),
        }
        findings.sort_compact_by_key(|finding| Reverse(finding.weight));
        Self { findings, connectivity, outlook, budget }
    }

    /// Whether nothing needs attention.
    pub fn is_well(&self) -> bool {
        self.attention() == 0
    }

    /// The state of the cluster and of this node in one sentence, and how severe it is. Problems of
    /// the cluster come before those that only the doctor sees.
    pub fn conclusion(&self, facts: &Facts) -> SummaryReport {
        let summary = facts.report().and_then(|report| report.status.summary.as_ref());
        let is_grave = |level: &str| ["warning", "alarm"].contains(&level);
        if let Some(summary) = summary.filter(|summary| is_grave(&summary.level)) {
            return summary.clone();
        }
        match self.findings.first().filter(|finding| finding.weight > Weight::Notice) {
            Some(Finding { weight, message, advice, .. }) => SummaryReport {
                level: if *weight == Weight::Problem { "alarm" } else { "warning" }.to_owned(),
                text: format!("{message}; {advice}"),
            },
            None => summary.cloned().unwrap_or_else(|| SummaryReport {
                level: "good".to_owned(),
                text: "All is well".to_owned(),
            }),
        }
    }

    /// How many findings need attention.
    pub fn attention(&self) -> usize {
        self.findings.iter().filter(|finding| finding.weight > Weight::Notice).count()
    }
}

/// Findings about the master and the quorum.
fn cluster(report: &FactsReport, outlook: &[Consequence]) -> Vec<Finding> {
    let status = &report.status;
    let mut found = Vec::new();
    if !status.quorum.ok {
        let message = format!(
            "{} is connected to {}, itself included, but the quorum is {}",
            status.node,
            names::count(status.quorum.have, "voter"),
            status.quorum.need
        );
        let advice = "restore the missing nodes and links; do not change the number of voters";
        found.push(Finding::new(Weight::Problem, Code::NoQuorum, message, advice));
    }
    if status.suspended.is_some() {
        let message = "maintenance stops everything that runs as master, on all nodes";
        let advice = "nothing, if intended; quorate maintenance off ends it";
        found.push(Finding::new(Weight::Warning, Code::Suspended, message, advice));
    } else if status.master.is_none() {
        let message = format!("{} knows of no master: {}", status.node, status.reason);
        let advice = "check quorate status on several nodes; quorate events shows what was tried. \
                      If the machines have new addresses, give one node the address of another: \
                      quorate node set NODE address=HOST:PORT";
        found.push(Finding::new(Weight::Problem, Code::NoMaster, message, advice));
    }
    for node in &status.not_undone {
        let message = format!("{node} was master, and is not known to have cleaned up");
        let advice = format!(
            "its log shows a `backup` hook or `stop` that fails. If {node} is off, or you have \
             removed what is left, run quorate fence-confirm {node} on the master"
        );
        found.push(Finding::new(Weight::Problem, Code::NotUndone, message, advice));
    }
    for node in &status.unfenced {
        let message = format!("{node} may have been master, and has not been fenced");
        let advice = format!(
            "if the master has a fence hook, quorate events there shows why it fails. If you are \
             certain that {node} is off, run quorate fence-confirm {node} on the master"
        );
        found.push(Finding::new(Weight::Problem, Code::NotFenced, message, advice));
    }
    for risk in status.ranking.risks.iter().chain(&status.ranking.lag_blocker) {
        let message = format!("a failover now is at risk: {risk}");
        let advice = "repair the replication or the service on the other nodes; quorate explain \
                      who shows each of them";
        found.push(Finding::new(Weight::Warning, Code::FailoverRisk, message, advice));
    }
    let fatal: Vec<&str> =
        outlook.iter().filter(|one| one.is_fatal).map(|one| one.event.as_str()).collect();
    if !fatal.is_empty() && status.quorum.ok {
        let voters = status.peers.iter().filter(|peer| peer.role != "observer").count()
            + usize::from(report.member.as_deref().is_some_and(|role| role != "observer"));
        let message = format!("there would be no master if {}", fatal.join(", or if "));
        // With one or two voters, no failure is tolerated.
        let (weight, advice) = match voters {
            0..=2 => (
                Weight::Notice,
                "three voters, one of them possibly a witness, tolerate one failure",
            ),
            _ => (Weight::Warning, "restore what is missing before anything else fails"),
        };
        found.push(Finding::new(weight, Code::OneFailure, message, advice));
    }
    found
}
