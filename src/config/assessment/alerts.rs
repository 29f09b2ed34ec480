//! Whether an outage would be noticed, and its alert would reach a contact.

use super::Assessment;
use crate::settings::names;
use crate::wire::codes::Code;
use crate::wire::control::StatusReport;
use crate::wire::findings::{Effect, Finding, Weight};
use crate::wire::monitoring::ObstacleReport;

impl Assessment<'_> {
    /// A follower that reaches no contact is no risk while another one could report the loss of the
    /// master.
    pub(super) fn check_senders(&mut self) {
        let status = self.status;
        let Some(master) = &status.master else { return };
        let peers = self.voters().filter(|it| it.heard).map(|it| &it.id);
        let mut voters = peers.chain(status.votes().then_some(&status.node));
        if !voters.any(|id| *id != master.id && self.could_send(id)) {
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
        // A link that is coming up keeps verdicts from this node only if it leads to the master.
        let master = self.status.master.as_ref();
        let explains = |it: &Finding| {
            it.needs_action()
                || !it.is(Code::LinkDead)
                || master.is_some_and(|master| it.is_on(&master.id))
        };
        for obstacle in obstacles {
            let finding = finding(obstacle);
            let causes = [Code::NoMaster, Code::NoQuorum, Code::MasterStopping, Code::LinkDead];
            self.add(match finding.is(Code::NoAlerts) {
                true => finding.because(self.find_among(&causes, explains)),
                false => finding,
            });
        }
        if let Some(message) = outdated_voters(self.status) {
            self.add(finding(&ObstacleReport::new(Code::CannotMonitor, Effect::Risk, message)));
        }
        if monitoring.down > 0 {
            // A target is no part of the cluster, and has an incident of its own.
            let down: Vec<&str> = monitoring.down_names.iter().map(String::as_str).collect();
            let verb = if monitoring.down == 1 { "is" } else { "are" };
            let message = format!("{} {verb} down", names::abridged(&down, monitoring.down));
            self.add(Finding::expected(Code::TargetsDown, message, "see quorate incidents"));
        }
    }
}

/// The finding about something that keeps a node from probing or alerting.
pub fn finding(obstacle: &ObstacleReport) -> Finding {
    let ObstacleReport { code, message, effect } = obstacle;
    let Some(code) = code.known() else {
        return Finding::new(
            Weight::Warning,
            Code::NewerWords,
            message,
            "use the daemon's release",
        );
    };
    let weight = if matches!(code, Code::NoAlerts | Code::ContactBroken | Code::SecretMissing) {
        Weight::Problem
    } else if matches!(code, Code::NoticesLost | Code::AlertsSilenced) {
        // The count never decreases, so nothing could clear a warning. A silence is intended.
        Weight::Notice
    } else {
        Weight::Warning
    };
    Finding { effect: *effect, ..Finding::new(weight, code, message, code.row().advice) }
}

/// Names the voters of a release before 0.5, if there are any, and what follows from it (R44).
pub fn outdated_voters(status: &StatusReport) -> Option<String> {
    let is_outdated = |release: &str| {
        let is_early = |series: &&str| release.starts_with(*series);
        release != env!("CARGO_PKG_VERSION")
            && ["0.1.", "0.2.", "0.3.", "0.4."].iter().any(is_early)
    };
    let voters = status.peers.iter().filter(|peer| peer.votes());
    // The earliest releases do not report theirs.
    let outdated = voters.filter(|peer| {
        peer.said.release.as_deref().map_or(peer.said.protocol.is_some(), is_outdated)
    });
    let mut nodes: Vec<&str> = outdated.map(|peer| peer.id.as_str()).collect();
    nodes.extend(is_outdated(&status.version).then_some(status.node.as_str()));
    (!nodes.is_empty()).then(|| {
        format!(
            "a release before 0.5 runs on {}: such a node votes, but neither probes nor becomes \
             master while cluster.yaml has checks or contacts",
            names::listed(&nodes)
        )
    })
}
