//! Whether the cluster would survive the loss of any one machine.

use std::collections::BTreeSet;

use super::connectivity::Connectivity;
use super::mastership::AGAINST_MAJORITY;
use super::{Assessment, SelfReports, services, what_if};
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
    let votes = |id: &String| {
        *id == status.node && status.votes()
            || status.peers.iter().any(|it| it.id == *id && it.votes())
    };
    let voters = reports.iter().filter(|(id, _)| votes(id));
    let mut relays = Vec::new();
    for (from, report) in voters.clone() {
        for (to, hop) in &report.next_hops {
            let mut third = voters.clone().filter(|(id, _)| *id != from && *id != to);
            relays.extend(third.find(|(_, it)| it.hardware.contains(hop)).map(|(through, _)| {
                RelayReport { from: from.clone(), to: to.clone(), through: through.clone() }
            }));
        }
    }
    relays
}

pub(super) fn blocks_failover(finding: &Finding) -> bool {
    finding.needs_action() && (finding.is(Code::OneFailure) || finding.is(Code::FailoverRisk))
}

impl Assessment<'_> {
    pub(super) fn check_redundancy(&mut self) {
        let status = self.status;
        let Some(master) = status.master.as_ref().filter(|_| status.quorum.ok) else { return };
        let voters = self.voters().count() + usize::from(status.votes());
        let own = status.may_lead().then_some(&status.node);
        let heirs =
            self.voters().filter(|it| it.role == MemberRole::Voter).map(|it| &it.id).chain(own);
        let heirs: Vec<_> = heirs.filter(|id| **id != master.id).collect();
        if voters < 3 || heirs.is_empty() {
            let message = match voters {
                1 => format!("{} is the only voter, so nothing takes over if it fails", master.id),
                2 => "2 voters tolerate no failure".to_owned(),
                _ => format!("no node but {} may be master", master.id),
            };
            let advice = "two machines and a witness tolerate one failure";
            self.add(Finding::expected(Code::OneFailure, message, advice));
        } else {
            self.check_single_failures(voters);
        }
        // A file that is left of a removed service keeps its node from nothing.
        let is_left_over = |finding: &Finding| {
            let mut removed = status.services.iter().filter(|it| it.removed);
            services::awaits_pull(finding)
                && removed.any(|it| finding.service.as_ref() == Some(&it.name))
        };
        let obstacles =
            self.found.iter().filter(|it| !services::is_about_probe(it) && !is_left_over(it));
        let is_barred =
            |id: &str| obstacles.clone().find(|it| it.is_on(id) && services::bars(it, None));
        let bars: Option<Vec<_>> = heirs.iter().map(|id| is_barred(id)).collect();
        let bar = bars.and_then(|it| it.first().copied());
        let is_explained = self.find(&[Code::OneFailure]).is_some() || !status.ranking.automatic;
        let why = status.ranking.risks.iter().chain(&status.ranking.lag_blocker).next().cloned();
        let is_about_heirs = why.is_some();
        let why =
            why.or(bar.filter(|_| !is_explained).map(|_| "no other node is eligible".to_owned()));
        if let Some(why) = why.or(status.blockers.first().filter(|_| !is_explained).cloned()) {
            let advice = "repair the replication or the service on the other nodes; quorate explain \
                          who shows each of them";
            let finding =
                Finding::risk(Code::FailoverRisk, format!("a failover is at risk: {why}"), advice);
            // A witness that has just started explains a missing vote, but not the state of the
            // data or the health of other nodes.
            let may_lead =
                |it: &Finding| it.is_on(&master.id) || heirs.iter().any(|id| it.is_on(id));
            let explains = |it: &Finding| it.needs_action() || !is_about_heirs || may_lead(it);
            self.add(finding.because(bar.or(self.find_among(&AGAINST_MAJORITY, explains))));
        }
    }

    fn check_single_failures(&mut self, voters: usize) {
        let status = self.status;
        for group in &status.machines {
            let message = format!(
                "{} run on one machine",
                listed(&Vec::from_iter(group.iter().map(String::as_str)))
            );
            let advice = "move one of them to another machine: see two-machines.md";
            self.add(match voters.saturating_sub(group.len()) < status.quorum.need {
                true => Finding::risk(Code::SharedMachine, message, advice),
                false => Finding::new(Weight::Notice, Code::SharedMachine, message, advice),
            });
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
        let own = status.may_lead().then_some(&status.node);
        let heirs =
            self.voters().filter(|it| it.role == MemberRole::Voter).map(|it| &it.id).chain(own);
        for (index, RelayReport { from, to, through }) in status.relays.iter().enumerate() {
            if status.relays[..index].iter().any(|it| it.through == *through) {
                continue;
            }
            let has_majority = |heir: &String| {
                let links = status.relays.iter().filter(|it| it.through == *through);
                let ends = links.flat_map(|it| [(&it.from, &it.to), (&it.to, &it.from)]);
                let lost: BTreeSet<_> = ends.filter(|it| it.0 == heir).collect();
                voters.saturating_sub(1 + lost.len()) >= status.quorum.need
            };
            let cause = format!("{from} reaches the voter {to} only through {through}");
            let advice = format!(
                "give {from} a route to {to} that does not need {through}, or put a witness into \
                 the network of {from}: see two-machines.md"
            );
            let finding = if heirs.clone().any(|id| id != through && has_majority(id)) {
                Finding::new(Weight::Notice, Code::VoteRelayed, cause, advice)
            } else {
                let message = format!("no node could take over if {through} failed: {cause}");
                Finding::risk(Code::VoteRelayed, message, advice)
            };
            self.add(finding);
        }
    }
}
