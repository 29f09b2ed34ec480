//! Checks whether the cluster would survive the loss of any one machine.

use std::collections::BTreeSet;

use quorate_protocol::membership::MemberRole;
use quorate_settings::names::listed;
use quorate_wire::codes::Code;
use quorate_wire::control::{RelayReport, StatusReport};
use quorate_wire::findings::{Finding, Weight};

use super::connectivity::Connectivity;
use super::mastership::AGAINST_MAJORITY;
use super::{Assessment, SelfReports, is_voter, services, what_if};

/// Returns the groups of voters that share a machine. Overlapping groups from different nodes'
/// reports are merged.
pub(super) fn shared_machines(reports: &SelfReports) -> Vec<Vec<String>> {
    let mut groups: Vec<BTreeSet<String>> = Vec::new();
    for (node, report) in reports.iter().filter(|(_, it)| !it.same_machine.is_empty()) {
        let mut group: BTreeSet<_> = report.same_machine.iter().chain([node]).cloned().collect();

        // Absorb all earlier groups that have a node in common with this group.
        let overlapping: Vec<_> = groups.extract_if(.., |it| !it.is_disjoint(&group)).collect();
        group.extend(overlapping.into_iter().flatten());
        groups.push(group);
    }
    groups.into_iter().map(Vec::from_iter).collect()
}

/// Returns the links between two voters that are routed through the machine of a third voter. Such
/// a link is a risk. If the third machine fails, the two remaining voters cannot reach each other,
/// and may be unable to form a majority.
pub(super) fn relays(status: &StatusReport, reports: &SelfReports) -> Vec<RelayReport> {
    let voters = reports.iter().filter(|(id, _)| is_voter(status, id));
    let mut relays = Vec::new();

    for (from, report) in voters.clone() {
        for (to, hop) in &report.next_hops {
            // `hop` is the Ethernet address of the gateway through which the voter `from` reaches
            // the voter `to`. Check whether that gateway is the machine of a third voter.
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

/// Returns whether `finding` means that a failover could fail or go wrong.
pub(super) fn blocks_failover(finding: &Finding) -> bool {
    finding.needs_action() && (finding.is(Code::OneFailure) || finding.is(Code::FailoverRisk))
}

impl<'a> Assessment<'a> {
    /// Adds findings about failures that the cluster would not survive.
    pub(super) fn check_redundancy(&mut self) {
        let status = self.status;
        let Some(master) = &status.master else { return };
        // Skip the check without a quorum, because that outage is already reported. Also skip it on
        // a single machine, where no failover is expected.
        if !status.quorum.ok || status.peers.is_empty() {
            return;
        }

        let voters = self.voters().count() + usize::from(status.votes());
        let mut successors = self.possible_masters();
        successors.retain(|id| *id != master.id);

        // A cluster with fewer than three voters, or with only one possible master, has no
        // redundancy by design. Report that only as a notice.
        if voters < 3 || successors.is_empty() {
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

        self.check_successors(&master.id, &successors);
    }

    /// Returns the nodes whose role allows them to be master, which excludes witnesses and
    /// observers.
    fn possible_masters(&self) -> Vec<&'a str> {
        let peers = self.voters().filter(|it| it.role == MemberRole::Voter);
        let mut ids: Vec<_> = peers.map(|it| it.id.as_str()).collect();
        if self.status.may_lead() {
            ids.push(&self.status.node);
        }
        ids
    }

    /// Adds a finding if none of the `successors` could safely take over from `master`.
    fn check_successors(&mut self, master: &str, successors: &[&str]) {
        let status = self.status;
        let obstacle = self.obstacle_if_all_blocked(successors);

        // The election logic may already have reported why no successor is suitable: `risks` if the
        // successors are unhealthy, or `lag_blocker` if their data lags behind. Prefer that reason.
        if let Some(why) = status.ranking.risks.first().or(status.ranking.lag_blocker.as_ref()) {
            // Look for the cause of the risk. Any finding that needs action may be the cause. A
            // harmless finding counts only if it is about the master or a successor: "the witness
            // has just started", for example, does not explain why a successor lags.
            let cause = self.find_among(&AGAINST_MAJORITY, |finding| {
                finding.needs_action()
                    || finding.is_on(master)
                    || successors.iter().any(|id| finding.is_on(id))
            });
            self.add(failover_risk(why).because(obstacle.or(cause)));
            return;
        }

        // Add no finding if a `OneFailure` finding already warns that a single failure would stop
        // the cluster, or if automatic failover is turned off.
        let is_covered = self.find(&[Code::OneFailure]).is_some();
        if is_covered || !status.ranking.automatic {
            return;
        }

        if obstacle.is_some() {
            self.add(failover_risk("no other node is eligible").because(obstacle));
        } else if let Some(why) = status.blockers.first() {
            self.add(failover_risk(why).because(self.find(&AGAINST_MAJORITY)));
        }
    }

    /// If each of the `successors` is blocked from taking over, returns the finding that blocks the
    /// first of them. Returns `None` if at least one could take over.
    fn obstacle_if_all_blocked(&self, successors: &[&str]) -> Option<&Finding> {
        if successors.iter().any(|id| self.takeover_obstacle(id).is_none()) {
            return None;
        }
        self.takeover_obstacle(successors.first()?)
    }

    /// Returns a finding that keeps `node` from taking over, if there is one.
    fn takeover_obstacle(&self, node: &str) -> Option<&Finding> {
        let mut obstacles =
            self.found.iter().filter(|it| it.is_on(node) && services::blocks_takeover(it, None));
        obstacles.find(|it| !services::is_about_probe(it) && !self.is_about_removed_file(it))
    }

    /// Returns whether `finding` is about the leftover file of a removed service. Such a file does
    /// not keep a node from taking over.
    fn is_about_removed_file(&self, finding: &Finding) -> bool {
        let mut removed = self.status.services.iter().filter(|it| it.removed);
        services::awaits_pull(finding)
            && removed.any(|it| finding.service.as_ref() == Some(&it.name))
    }

    /// Adds findings about single failures that would leave the cluster without a master. `voters`
    /// is the total number of voters.
    fn check_single_failures(&mut self, voters: usize) {
        let status = self.status;
        self.check_shared_machines(voters);
        self.check_relays(voters);

        // Simulate each failure. The last argument, the failover time, appears only in descriptions
        // that this function ignores, so pass 0.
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

    /// Adds a finding for each group of voters that run on one machine. The finding is a risk if
    /// the remaining voters are not a majority, and otherwise a notice.
    fn check_shared_machines(&mut self, voters: usize) {
        let status = self.status;
        for group in &status.machines {
            let names: Vec<_> = group.iter().map(String::as_str).collect();
            let message = format!("{} run on one machine", listed(&names));
            let advice = "move one of them to another machine: see two-machines.md";

            if voters.saturating_sub(group.len()) < status.quorum.need {
                self.add(Finding::risk(Code::SharedMachine, message, advice));
            } else {
                self.add(Finding::new(Weight::Notice, Code::SharedMachine, message, advice));
            }
        }
    }

    /// Adds a finding for each voter whose machine routes traffic between other voters. The finding
    /// is a risk if no other node could get a majority after the loss of that machine. Otherwise it
    /// is a notice.
    fn check_relays(&mut self, voters: usize) {
        let status = self.status;
        let mut reported_gateways = BTreeSet::new();
        for RelayReport { from, to, through } in &status.relays {
            // `through` is a voter whose machine routes links between other voters. Report it only
            // once, however many links it routes.
            if !reported_gateways.insert(through) {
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

    /// Returns whether another node could become master if the voter `gateway` failed. That failure
    /// would also cut all links that are routed through the machine of `gateway`. `voters` is the
    /// total number of voters.
    fn survives_loss_of(&self, gateway: &str, voters: usize) -> bool {
        let mut successors = self.possible_masters().into_iter().filter(|id| *id != gateway);
        successors.any(|successor| {
            // Count the votes that `successor` would lose if `gateway` failed: one for `gateway`
            // itself, plus one for each voter whose link to `successor` is routed through
            // `gateway`.
            let lost = 1 + self.voters_behind(gateway, successor).len();
            voters.saturating_sub(lost) >= self.status.quorum.need
        })
    }

    /// Returns the voters whose link with `node` is routed through `gateway`, in either direction.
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
