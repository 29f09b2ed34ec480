//! Whether the cluster would survive the loss of any one machine.

use std::collections::BTreeSet;

use super::connectivity::Connectivity;
use super::mastership::AGAINST_MAJORITY;
use super::{Assessment, SelfReports, is_voter, services, what_if};
use crate::settings::names::listed;
use crate::wire::codes::Code;
use crate::wire::control::{RelayReport, StatusReport};
use crate::wire::findings::{Finding, Weight};
use quorate_protocol::membership::MemberRole;

/// The groups of voters that run on one machine.
pub(super) fn shared_machines(reports: &SelfReports) -> Vec<Vec<String>> {
    let mut groups: Vec<BTreeSet<String>> = Vec::new();
    for (node, report) in reports.iter().filter(|(_, it)| !it.same_machine.is_empty()) {
        let mut group: BTreeSet<_> = report.same_machine.iter().chain([node]).cloned().collect();
        let joined: Vec<_> = groups.extract_if(.., |it| !it.is_disjoint(&group)).collect();
        group.extend(joined.into_iter().flatten());
        groups.push(group);
    }
    groups.into_iter().map(Vec::from_iter).collect()
}

/// The links between voters whose gateway is the machine of a third voter. Such a link is lost with
/// that machine, just when a majority needs it.
pub(super) fn relays(status: &StatusReport, reports: &SelfReports) -> Vec<RelayReport> {
    let voters = reports.iter().filter(|(id, _)| is_voter(status, id));
    let mut relays = Vec::new();
    for (from, report) in voters.clone() {
        for (to, hop) in &report.next_hops {
            let mut third = voters.clone().filter(|(id, _)| *id != from && *id != to);
            if let Some((through, _)) = third.find(|(_, it)| it.hardware.contains(hop)) {
                relays.push(RelayReport {
                    from: from.clone(),
                    to: to.clone(),
                    through: through.clone(),
                });
            }
        }
    }
    relays
}

pub(super) fn blocks_failover(finding: &Finding) -> bool {
    finding.needs_action() && (finding.is(Code::OneFailure) || finding.is(Code::FailoverRisk))
}

impl<'a> Assessment<'a> {
    pub(super) fn check_redundancy(&mut self) {
        let status = self.status;
        let Some(master) = &status.master else { return };
        // Whoever runs a single machine expects no failover.
        if !status.quorum.ok || status.peers.is_empty() {
            return;
        }
        let voters = self.voters().count() + usize::from(status.votes());
        let mut heirs = self.possible_masters();
        heirs.retain(|id| *id != master.id);
        if voters < 3 || heirs.is_empty() {
            let advice = "two machines and a witness tolerate one failure";
            let expected = |message: &str| Finding::expected(Code::OneFailure, message, advice);
            let finding = match voters {
                1 => expected(&format!("{} is the only voter", master.id))
                    .with_detail(", so nothing takes over if it fails"),
                2 => expected("2 voters tolerate no failure"),
                _ => expected(&format!("no node but {} may be master", master.id)),
            };
            self.add(finding);
        } else {
            self.check_single_failures(voters);
        }
        self.check_heirs(&master.id, &heirs);
    }

    /// The nodes whose role lets them be master.
    fn possible_masters(&self) -> Vec<&'a str> {
        let peers = self.voters().filter(|it| it.role == MemberRole::Voter);
        let mut ids: Vec<_> = peers.map(|it| it.id.as_str()).collect();
        if self.status.may_lead() {
            ids.push(&self.status.node);
        }
        ids
    }

    /// Whether one of `heirs` could take over from `master`.
    fn check_heirs(&mut self, master: &str, heirs: &[&str]) {
        let status = self.status;
        let bar = self.bar_of_all(heirs);
        if let Some(why) = status.ranking.risks.first().or(status.ranking.lag_blocker.as_ref()) {
            // A witness that has just started explains a missing vote, but not the state of the
            // data or the health of other nodes.
            let cause = self.find_among(&AGAINST_MAJORITY, |it| {
                it.needs_action() || it.is_on(master) || heirs.iter().any(|id| it.is_on(id))
            });
            self.add(failover_risk(why).because(bar.or(cause)));
            return;
        }
        let is_explained = self.find(&[Code::OneFailure]).is_some() || !status.ranking.automatic;
        if is_explained {
            return;
        }
        if bar.is_some() {
            self.add(failover_risk("no other node is eligible").because(bar));
        } else if let Some(why) = status.blockers.first() {
            self.add(failover_risk(why).because(self.find(&AGAINST_MAJORITY)));
        }
    }

    /// What keeps the first of `heirs` from taking over, if none of them could.
    fn bar_of_all(&self, heirs: &[&str]) -> Option<&Finding> {
        if heirs.iter().any(|id| self.bar_of(id).is_none()) {
            return None;
        }
        self.bar_of(heirs.first()?)
    }

    fn bar_of(&self, node: &str) -> Option<&Finding> {
        let mut bars = self.found.iter().filter(|it| it.is_on(node) && services::bars(it, None));
        bars.find(|it| !services::is_about_probe(it) && !self.is_about_removed_file(it))
    }

    /// A file that is left of a removed service keeps its node from nothing.
    fn is_about_removed_file(&self, finding: &Finding) -> bool {
        let mut removed = self.status.services.iter().filter(|it| it.removed);
        services::awaits_pull(finding)
            && removed.any(|it| finding.service.as_ref() == Some(&it.name))
    }

    fn check_single_failures(&mut self, voters: usize) {
        let status = self.status;
        for group in &status.machines {
            let message = format!(
                "{} run on one machine",
                listed(&Vec::from_iter(group.iter().map(String::as_str)))
            );
            let advice = "move one of them to another machine: see two-machines.md";
            if voters.saturating_sub(group.len()) < status.quorum.need {
                self.add(Finding::risk(Code::SharedMachine, message, advice));
            } else {
                self.add(Finding::new(Weight::Notice, Code::SharedMachine, message, advice));
            }
        }
        self.check_relays(voters);
        let outlook = what_if::consequences(status, &Connectivity::of(status), 0);
        let fatal: Vec<_> = outlook.iter().filter(|it| it.is_fatal).map(|it| &*it.event).collect();
        if !fatal.is_empty() {
            let message = format!("there would be no master if {}", fatal.join(", or if "));
            let advice = "quorate explain who shows what keeps each node from taking over";
            let cause = self.find(&[&AGAINST_MAJORITY[..], &[Code::SharedMachine]].concat());
            let cause = cause.or(self.find(&[Code::VoteRelayed, Code::NewerWords]));
            self.add(Finding::risk(Code::OneFailure, message, advice).because(cause));
        }
    }

    /// A relay is a risk if no node that may be master has a majority without its gateway.
    fn check_relays(&mut self, voters: usize) {
        let status = self.status;
        let mut gateways = BTreeSet::new();
        for RelayReport { from, to, through } in &status.relays {
            if !gateways.insert(through) {
                continue;
            }
            let cause = format!("{from} reaches the voter {to} only through {through}");
            let advice = format!(
                "give {from} a route to {to} that does not need {through}, or put a witness into \
                 the network of {from}: see two-machines.md"
            );
            let finding = if self.survives_loss_of(through, voters) {
                Finding::new(Weight::Notice, Code::VoteRelayed, cause, advice)
            } else {
                let message = format!("no node could take over if {through} failed");
                Finding::risk(Code::VoteRelayed, message, advice).with_detail(&format!(": {cause}"))
            };
            self.add(finding);
        }
    }

    /// Whether another node that may be master has a majority without `gateway`.
    fn survives_loss_of(&self, gateway: &str, voters: usize) -> bool {
        let mut heirs = self.possible_masters().into_iter().filter(|id| *id != gateway);
        heirs.any(|heir| {
            let lost = 1 + self.voters_behind(gateway, heir).len();
            voters.saturating_sub(lost) >= self.status.quorum.need
        })
    }

    /// The voters whose link with `node` needs `gateway`, in either direction.
    fn voters_behind(&self, gateway: &str, node: &str) -> BTreeSet<&'a str> {
        let mut behind = BTreeSet::new();
        for relay in self.status.relays.iter().filter(|it| it.through == gateway) {
            if relay.from == node {
                behind.insert(relay.to.as_str());
            } else if relay.to == node {
                behind.insert(relay.from.as_str());
            }
        }
        behind
    }
}

fn failover_risk(why: &str) -> Finding {
    let advice = "repair the replication or the service on the other nodes; quorate explain who \
                  shows each of them";
    Finding::risk(Code::FailoverRisk, "a failover is at risk", advice)
        .with_detail(&format!(": {why}"))
}
