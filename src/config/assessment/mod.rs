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
    if let Some(cause) = isolation(status).map(|it| it.id.clone()) {
        let others = status.findings.iter_mut().filter(|it| it.needs_action() && it.id != cause);
        for finding in others.filter(|it| it.cause.is_none() && !it.is_on(&status.node)) {
            finding.cause = Some(cause.clone());
        }
    }
    sort(&mut status.findings);
    services::mark_ready(status);
    let risk = status.findings.iter().find(|it| redundancy::blocks_failover(it));
    if let Some(risk) = risk.filter(|_| status.blockers.is_empty()) {
        status.blockers.push(risk.message.clone());
        // The election would work, so the cluster can spare a follower for an upgrade.
        status.ranking.risks.extend(risk.is(Code::FailoverRisk).then(|| risk.message.clone()));
    }
    status.summary = Some(summary::of(status, &predicates));
}

/// Why this node is cut off. What it then sees of the others says nothing about them.
fn isolation(status: &StatusReport) -> Option<&Finding> {
    let is_isolated = |it: &&Finding| it.is(Code::NoQuorum) && it.is_on(&status.node);
    status.findings.iter().find(is_isolated).map(|it| Causes::of(&status.findings).root_of(it))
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
        let peers = &self.status.peers;
        if self.about_observers == OBSERVER_FINDINGS_MAX && finding.node.is_some() {
            let is_known = |id: &str| id == self.status.node || self.voters().any(|it| it.id == id);
            if !finding.node.as_deref().is_some_and(is_known) {
                return;
            }
        } else if peers.iter().any(|it| finding.is_on(&it.id) && !it.votes()) {
            self.about_observers += 1;
        }
        let cause = self.found.iter().find(|it| Some(&it.id) == finding.cause.as_ref());
        if cause.is_some_and(|it| it.effect == Effect::Expected) {
            (finding.effect, finding.weight) = (Effect::Expected, Weight::Notice);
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

    /// Adds a finding whose message still lacks its first words, `subject`.
    fn add_with_subject(&mut self, subject: &str, mut finding: Finding) {
        let message = format!("{subject} {}", finding.message);
        let (predicate, index) =
            (std::mem::replace(&mut finding.message, message), self.found.len());
        self.add(finding);
        self.predicates.extend(self.found.get(index).map(|it| (it.id.clone(), predicate)));
    }

    /// The finding about `node` that has the first of `codes`.
    fn find_on(&self, node: &str, codes: &[Code]) -> Option<&Finding> {
        let has = |code: &Code| self.found.iter().find(|it| it.is(*code) && it.is_on(node));
        codes.iter().find_map(has)
    }

    /// The finding about the cluster or one of its voters that has the first of `codes`. One that
    /// needs action explains more than an expected one.
    fn find(&self, codes: &[Code]) -> Option<&Finding> {
        self.find_among(codes, |_| true)
    }

    /// The same among the findings that `explains` accepts.
    fn find_among(&self, codes: &[Code], explains: impl Fn(&Finding) -> bool) -> Option<&Finding> {
        let is_voter = |id: &str| {
            id == self.status.node && self.status.votes() || self.voters().any(|it| it.id == id)
        };
        let all = codes.iter().flat_map(|code| self.found.iter().filter(|it| it.is(*code)));
        let mut all = all.filter(|it| it.node.as_deref().is_none_or(is_voter) && explains(it));
        all.clone().find(|it| it.needs_action()).or(all.find(|it| it.effect == Effect::Expected))
    }

    /// The other voters.
    fn voters(&self) -> impl Iterator<Item = &'a PeerReport> + Clone + use<'a> {
        self.status.peers.iter().filter(|peer| peer.votes())
    }

    /// Whether a connection to `peer` has lasted long enough for all news to have arrived.
    fn is_settled(&self, peer: &PeerReport) -> bool {
        peer.streak_ms.is_some_and(|ms| ms >= 2 * self.status.dead_after_ms)
    }
}
