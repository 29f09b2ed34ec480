//! Whether an outage would be noticed, and its alert would reach a contact.

use super::Assessment;
use crate::settings::names;
use crate::wire::codes::Code;
use crate::wire::control::{PeerReport, StatusReport};
use crate::wire::findings::{Effect, Finding, Weight};
use crate::wire::monitoring::{MonitoringReport, ObstacleReport};

impl Assessment<'_> {
    /// A follower that reaches no contact is no risk while another one could report the loss of the
    /// master.
    pub(super) fn check_senders(&mut self) {
        let status = self.status;
        let Some(master) = &status.master else { return };
        if !self.reachable_voters().into_iter().any(|id| id != master.id && self.could_send(id)) {
            return;
        }
        for finding in &mut self.found {
            if finding.is(Code::ContactUnreachable) && !finding.is_on(&master.id) {
                finding.effect = Effect::None;
                finding.weight = Weight::Notice;
            }
        }
    }

    fn could_send(&self, node: &str) -> bool {
        self.reports.get(node).is_some_and(|it| !it.is_small)
            && self.find_on(node, &[Code::ContactUnreachable]).is_none()
    }

    pub(super) fn check_alerts(&mut self, obstacles: &[ObstacleReport]) {
        let Some(monitoring) = &self.status.monitoring else { return };
        for obstacle in obstacles {
            let mut finding = finding(obstacle);
            if finding.is(Code::NoAlerts) {
                finding = finding.because(self.cause_of_missing_verdicts());
            }
            self.add(finding);
        }
        if let Some(obstacle) = outdated_release(self.status) {
            self.add(finding(&obstacle));
        }
        // A target is no part of the cluster, and has an incident of its own.
        if let Some(message) =
            clause(&monitoring.down_names, monitoring.down, "is down", "are down")
        {
            self.add(Finding::expected(Code::TargetsDown, message, "see quorate incidents"));
        }
        if let Some(message) = impaired_targets(monitoring) {
            self.add(Finding::expected(Code::TargetsImpaired, message, "see quorate check list"));
        }
    }

    fn cause_of_missing_verdicts(&self) -> Option<&Finding> {
        let causes = [Code::NoMaster, Code::NoQuorum, Code::MasterStopping, Code::LinkDead];
        self.find_among(&causes, |it| self.withholds_verdicts(it))
    }

    /// A link that is coming up keeps verdicts from this node only if it leads to the master.
    fn withholds_verdicts(&self, cause: &Finding) -> bool {
        let is_new_link = cause.is(Code::LinkDead) && !cause.needs_action();
        if !is_new_link {
            return true;
        }
        self.status.master.as_ref().is_some_and(|master| cause.is_on(&master.id))
    }
}

/// Names the checks that are down for some nodes, and those that have a warning.
fn impaired_targets(monitoring: &MonitoringReport) -> Option<String> {
    let MonitoringReport { partly, partly_names, warnings, warning_names, .. } = monitoring;
    let partly = clause(partly_names, *partly, "is down for some nodes", "are down for some nodes");
    let warned = clause(warning_names, *warnings, "has a warning", "have warnings");
    partly.into_iter().chain(warned).reduce(|first, second| format!("{first}, and {second}"))
}

/// The `first` names of `total` subjects, followed by the predicate that fits their number.
fn clause(first: &[String], total: usize, of_one: &str, of_several: &str) -> Option<String> {
    if first.is_empty() {
        return None;
    }
    let first: Vec<&str> = first.iter().map(String::as_str).collect();
    let predicate = if total == 1 { of_one } else { of_several };
    Some(format!("{} {predicate}", names::abridged(&first, total)))
}

/// The finding about something that keeps a node from probing or alerting.
pub fn finding(obstacle: &ObstacleReport) -> Finding {
    let ObstacleReport { code, message, title, effect } = obstacle;
    let Some(code) = code.known() else {
        let advice = "use the daemon's release";
        let finding = Finding::new(Weight::Warning, Code::NewerWords, message, advice);
        return Finding { title: title.clone(), ..finding };
    };
    let weight = if matches!(code, Code::NoAlerts | Code::ContactBroken | Code::SecretMissing) {
        Weight::Problem
    } else if matches!(code, Code::NoticesLost | Code::AlertsSilenced | Code::DependencyMissing) {
        // The count of lost notices never decreases, so nothing could clear a warning. A silence is
        // intended, and `needs` is only a suggestion.
        Weight::Notice
    } else {
        Weight::Warning
    };
    let finding = Finding::new(weight, code, message, code.row().advice);
    Finding { title: title.clone(), effect: *effect, ..finding }
}

/// Names the voters of a release before 0.5, if there are any, and what follows from it (R44).
pub fn outdated_voters(status: &StatusReport) -> Option<String> {
    outdated_release(status).map(|obstacle| obstacle.message)
}

fn outdated_release(status: &StatusReport) -> Option<ObstacleReport> {
    let outdated = status.peers.iter().filter(|peer| peer.votes() && is_outdated(peer));
    let mut nodes: Vec<&str> = outdated.map(|peer| peer.id.as_str()).collect();
    if predates_monitoring(&status.version) {
        nodes.push(&status.node);
    }
    if nodes.is_empty() {
        return None;
    }
    let message = format!("a release before 0.5 runs on {}", names::listed(&nodes));
    let detail = ": such a node votes, but neither probes nor becomes master while cluster.yaml \
                  has checks or contacts";
    Some(ObstacleReport::new(Code::CannotMonitor, Effect::Risk, message).with_detail(detail))
}

fn is_outdated(peer: &PeerReport) -> bool {
    match &peer.said.release {
        Some(release) => predates_monitoring(release),
        // The earliest releases do not report theirs.
        None => peer.said.protocol.is_some(),
    }
}

fn predates_monitoring(release: &str) -> bool {
    ["0.1.", "0.2.", "0.3.", "0.4."].iter().any(|series| release.starts_with(series))
}
