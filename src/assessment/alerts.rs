//! Checks whether an outage would be noticed, and whether its alert would reach a contact.

use quorate_settings::names;
use quorate_wire::codes::Code;
use quorate_wire::findings::{Effect, Finding, Weight};
use quorate_wire::monitoring::{MonitoringReport, ObstacleReport};

use super::Assessment;

impl Assessment<'_> {
    /// If at least one follower can send alerts, downgrades the findings that other followers
    /// cannot reach a contact to notices. Followers send an alert only when the master is lost, and
    /// one follower is enough for that.
    pub(super) fn check_senders(&mut self) {
        let status = self.status;
        let Some(master) = &status.master else { return };
        let can_a_follower_send =
            self.reachable_voters().into_iter().any(|id| id != master.id && self.could_send(id));
        if !can_a_follower_send {
            return;
        }

        for finding in &mut self.found {
            if finding.is(Code::ContactUnreachable) && !finding.is_on(&master.id) {
                finding.effect = Effect::None;
                finding.weight = Weight::Notice;
            }
        }
    }

    /// Returns whether `node` can send alerts. The node must be able to reach the contacts. It must
    /// also run the full build, because the small build has no monitoring.
    fn could_send(&self, node: &str) -> bool {
        self.reports.get(node).is_some_and(|it| !it.is_small)
            && self.find_on(node, &[Code::ContactUnreachable]).is_none()
    }

    /// Adds findings for the `obstacles` to monitoring, and for monitored targets that are down or
    /// impaired.
    pub(super) fn check_alerts(&mut self, obstacles: &[ObstacleReport]) {
        let Some(monitoring) = &self.status.monitoring else { return };

        for obstacle in obstacles {
            let mut finding = finding(obstacle);
            if finding.is(Code::NoAlerts) {
                finding = finding.because(self.cause_of_missing_verdicts());
            }
            self.add(finding);
        }

        // Report monitored targets only as notices. A target that is down does not harm the cluster
        // itself, and a separate incident already reports its outage.
        if let Some(message) =
            clause(&monitoring.down_names, monitoring.down, "is down", "are down")
        {
            self.add(Finding::expected(Code::TargetsDown, message, "see quorate incidents"));
        }
        if let Some(message) = impaired_targets(monitoring) {
            self.add(Finding::expected(Code::TargetsImpaired, message, "see quorate check list"));
        }
    }

    /// Returns the finding that explains why this node receives no monitoring results (verdicts)
    /// from a master.
    fn cause_of_missing_verdicts(&self) -> Option<&Finding> {
        let causes = [Code::NoMaster, Code::NoQuorum, Code::MasterStopping, Code::LinkDead];
        self.find_among(&causes, |it| self.withholds_verdicts(it))
    }

    /// Returns whether the finding `cause` could explain why this node gets no monitoring results
    /// from the master. The result is false only for a finding that some node other than the master
    /// is still establishing a link.
    fn withholds_verdicts(&self, cause: &Finding) -> bool {
        let is_new_link = cause.is(Code::LinkDead) && !cause.needs_action();
        if !is_new_link {
            return true;
        }
        self.status.master.as_ref().is_some_and(|master| cause.is_on(&master.id))
    }
}

/// Returns a sentence that names the checks that have a warning, or that only some of the probing
/// nodes see as down. Returns `None` if there are no such checks.
fn impaired_targets(monitoring: &MonitoringReport) -> Option<String> {
    let MonitoringReport { partly, partly_names, warnings, warning_names, .. } = monitoring;
    let partly = clause(partly_names, *partly, "is down for some nodes", "are down for some nodes");
    let warned = clause(warning_names, *warnings, "has a warning", "have warnings");
    match (partly, warned) {
        (Some(partly), Some(warned)) => Some(format!("{partly}, and {warned}")),
        (partly, warned) => partly.or(warned),
    }
}

/// Builds a clause such as "a and b are down". `first` holds the first few of `total` names. The
/// clause ends with `singular` if `total` is 1, and otherwise with `plural`. Returns `None` if
/// there are no names.
fn clause(first: &[String], total: usize, singular: &str, plural: &str) -> Option<String> {
    if first.is_empty() {
        return None;
    }

    let first: Vec<&str> = first.iter().map(String::as_str).collect();
    let predicate = if total == 1 { singular } else { plural };
    Some(format!("{} {predicate}", names::abridged(&first, total)))
}

/// Converts an obstacle that keeps a node from probing or alerting into a finding.
pub fn finding(obstacle: &ObstacleReport) -> Finding {
    let ObstacleReport { code, message, title, effect } = obstacle;
    let Some(code) = code.known() else {
        // The obstacle comes from a newer daemon, and this release does not know its code.
        let advice = "use the daemon's release";
        let finding = Finding::new(Weight::Warning, Code::NewerWords, message, advice);
        return Finding { title: title.clone(), ..finding };
    };

    let weight = if matches!(code, Code::NoAlerts | Code::ContactBroken | Code::SecretMissing) {
        Weight::Problem
    } else if matches!(code, Code::NoticesLost | Code::AlertsSilenced | Code::DependencyMissing) {
        // These three codes are only notices, for these reasons:
        // - `NoticesLost`: the count of lost notifications never decreases, so a warning could
        //   never be cleared.
        // - `AlertsSilenced`: an operator has silenced the alerts on purpose.
        // - `DependencyMissing`: this merely suggests adding `needs` to a check.
        Weight::Notice
    } else {
        Weight::Warning
    };

    let finding = Finding::new(weight, code, message, code.row().advice);
    Finding { title: title.clone(), effect: *effect, ..finding }
}
