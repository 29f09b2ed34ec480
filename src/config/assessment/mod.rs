//! The assessment of a cluster: the findings that `status`, `doctor`, `services`, the web pages, the
//! metrics and the incidents about the cluster show.
//!
//! All is well only if there is evidence for each of four conditions:
//!
//! | condition | file |
//! |---|---|
//! | every voter can vote, and its entry in cluster.yaml is true | `voters`, `links` |
//! | there is a master, and what it should have set up is in place | `mastership`, `services` |
//! | the cluster would survive the loss of any one machine | `redundancy` |
//! | an alert would reach a contact | `alerts` |
//!
//! A condition without evidence gives a finding, whatever the reason is. The findings that the nodes
//! report about themselves explain such findings: they become the causes, and are shown first. A
//! fault that no node can explain is therefore shown as the condition that it violates.
//!
//! Nothing here reads a clock, a file or a socket, and only `older` reads text.

pub mod alerts;
mod causes;
pub mod connectivity;
mod impact;
mod links;
mod mastership;
pub mod older;
mod redundancy;
mod services;
mod summary;
mod voters;
pub mod what_if;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorate_system::installation::with_paths;

use crate::wire::codes::Code;
use crate::wire::control::{PeerReport, StatusReport};
use crate::wire::findings::{Effect, Finding, SelfReport, Weight};
use crate::wire::monitoring::ObstacleReport;

pub use causes::Causes;
pub use impact::Impact;
pub use services::{awaits_pull, bars, is_about_obstacle, is_about_probe};
pub use voters::disk;

/// The most findings about observers. `quorate status` lists all observers anyway.
const OBSERVER_FINDINGS_MAX: usize = 10;

/// The reports of this node and of the peers that are connected to it, by name.
pub type SelfReports = BTreeMap<String, SelfReport>;

/// Adds the findings to `status`, and everything that follows from them.
pub fn assess(status: &mut StatusReport, reports: &SelfReports, obstacles: &[ObstacleReport]) {
    status.machines = redundancy::shared_machines(reports);
    status.relays = redundancy::relays(status, reports);
    let mut assessment = Assessment {
        status,
        reports,
        found: Vec::new(),
        predicates: BTreeMap::new(),
        about_observers: 0,
    };
    assessment.collect_self_reports();
    assessment.check_addresses();
    assessment.check_links();
    assessment.check_votes();
    assessment.check_services_of_nodes();
    assessment.check_fitness();
    assessment.check_master();
    assessment.check_setup();
    assessment.check_services_of_master();
    assessment.check_redundancy();
    assessment.check_senders();
    assessment.check_alerts(obstacles);
    assessment.note_intentions();
    let Assessment { found, predicates, .. } = assessment;
    status.findings = found;
    blame_isolation(status);
    sort(&mut status.findings);
    services::mark_ready(status);
    note_blocker(status);
    status.summary = Some(summary::of(status, &predicates));
}

/// What a node that is cut off sees of the others says nothing about them, so those findings follow
/// from its isolation.
fn blame_isolation(status: &mut StatusReport) {
    let isolation =
        status.findings.iter().find(|it| it.is(Code::NoQuorum) && it.is_on(&status.node));
    let Some(isolation) = isolation else { return };
    let cause = Causes::of(&status.findings).root_of(isolation).id.clone();
    for finding in &mut status.findings {
        let is_unexplained = finding.needs_action() && finding.cause.is_none();
        if is_unexplained && finding.id != cause && !finding.is_on(&status.node) {
            finding.cause = Some(cause.clone());
        }
    }
}

/// Lists the first risk to a failover as a blocker, unless the election knows of one.
fn note_blocker(status: &mut StatusReport) {
    if !status.blockers.is_empty() {
        return;
    }
    let Some(risk) = status.findings.iter().find(|it| redundancy::blocks_failover(it)) else {
        return;
    };
    status.blockers.push(risk.message.clone());
    if risk.is(Code::FailoverRisk) {
        // The election would work, so the cluster can spare a follower for an upgrade.
        status.ranking.risks.push(risk.message.clone());
    }
}

/// Whether `id` is a voter, which may be this node.
fn is_voter(status: &StatusReport, id: &str) -> bool {
    if id == status.node && status.votes() {
        return true;
    }
    status.peers.iter().any(|peer| peer.id == id && peer.votes())
}

/// Puts the causes first, the gravest at the top. A cause is as grave as its consequences,
/// and nothing is graver than a service that is down.
pub fn sort(findings: &mut [Finding]) {
    let all = findings.to_vec();
    let causes = Causes::of(&all);
    findings.sort_by_cached_key(|it| {
        let needs_action = it.needs_action() || it.weight > Weight::Notice;
        (
            it.cause.is_some(),
            Reverse((needs_action, causes.stops_a_service(it), causes.worst_effect(it), it.weight)),
        )
    });
}

struct Assessment<'a> {
    status: &'a StatusReport,
    reports: &'a SelfReports,
    /// Each finding comes after its cause.
    found: Vec<Finding>,
    /// The messages that the summary may use without their subject, by the id of their finding.
    predicates: BTreeMap<String, String>,
    about_observers: usize,
}

impl<'a> Assessment<'a> {
    /// Adds a finding. What follows from an expected state is expected too, so an expected cause
    /// has to be one that explains the finding completely.
    fn add(&mut self, mut finding: Finding) {
        if let Some(node) = &finding.node {
            if self.about_observers == OBSERVER_FINDINGS_MAX {
                if *node != self.status.node && !is_voter(self.status, node) {
                    return;
                }
            } else if self.observers().any(|it| it.id == *node) {
                self.about_observers += 1;
            }
        }
        let cause = self.found.iter().find(|it| Some(&it.id) == finding.cause.as_ref());
        if cause.is_some_and(|it| it.effect == Effect::Expected) {
            finding.effect = Effect::Expected;
            finding.weight = Weight::Notice;
        }
        finding.cause = cause.map(|it| it.id.clone());
        finding.advice = with_paths(&finding.advice);
        if self.found.iter().any(|it| it.id == finding.id) {
            let number = self.found.iter().filter(|it| it.code == finding.code).count() + 1;
            finding.id =
                finding.id.replacen(&*finding.code, &format!("{}/{number}", finding.code), 1);
        }
        self.found.push(finding);
    }

    /// Adds a finding whose message still lacks its first words, `subject`. A title is not
    /// changed, so it has to be complete.
    fn add_with_subject(&mut self, subject: &str, mut finding: Finding) {
        let message = format!("{subject} {}", finding.message);
        let predicate = std::mem::replace(&mut finding.message, message);
        let index = self.found.len();
        self.add(finding);
        if let Some(added) = self.found.get(index) {
            self.predicates.insert(added.id.clone(), predicate);
        }
    }

    /// The finding about `node` that has the first of `codes`.
    fn find_on(&self, node: &str, codes: &[Code]) -> Option<&Finding> {
        self.with_codes(codes).into_iter().find(|it| it.is_on(node))
    }

    /// The finding about the cluster or one of its voters that has the first of `codes`. One that
    /// needs action explains more than an expected one.
    fn find(&self, codes: &[Code]) -> Option<&Finding> {
        self.find_among(codes, |_| true)
    }

    /// The same among the findings that `explains` accepts.
    fn find_among(&self, codes: &[Code], explains: impl Fn(&Finding) -> bool) -> Option<&Finding> {
        let mut candidates = self.with_codes(codes);
        candidates.retain(|it| it.node.as_ref().is_none_or(|id| is_voter(self.status, id)));
        candidates.retain(|it| explains(it));
        if let Some(urgent) = candidates.iter().find(|it| it.needs_action()) {
            return Some(urgent);
        }
        candidates.into_iter().find(|it| it.effect == Effect::Expected)
    }

    /// The findings that have one of `codes`, in the order of the codes.
    fn with_codes(&self, codes: &[Code]) -> Vec<&Finding> {
        codes.iter().flat_map(|code| self.found.iter().filter(|it| it.is(*code))).collect()
    }

    /// The other voters.
    fn voters(&self) -> impl Iterator<Item = &'a PeerReport> + Clone + use<'a> {
        self.status.peers.iter().filter(|peer| peer.votes())
    }

    /// The peers without a vote.
    fn observers(&self) -> impl Iterator<Item = &'a PeerReport> + use<'a> {
        self.status.peers.iter().filter(|peer| !peer.votes())
    }

    /// All peers, the voters first.
    fn peers(&self) -> impl Iterator<Item = &'a PeerReport> + use<'a> {
        self.voters().chain(self.observers())
    }

    /// Whether this node hears no other voter.
    fn is_alone(&self) -> bool {
        self.voters().all(|it| !it.heard)
    }

    /// The voters that this node hears, and then this node if it votes.
    fn reachable_voters(&self) -> Vec<&'a str> {
        let mut ids: Vec<_> =
            self.voters().filter(|it| it.heard).map(|it| it.id.as_str()).collect();
        if self.status.votes() {
            ids.push(&self.status.node);
        }
        ids
    }

    /// Whether a connection to `peer` has lasted long enough for all news to have arrived.
    fn is_settled(&self, peer: &PeerReport) -> bool {
        peer.streak_ms.is_some_and(|ms| ms >= 2 * self.status.dead_after_ms)
    }
}
