//! Assesses the health of a cluster. The result is a list of findings, each of which describes one
//! problem and gives advice. They are shown by `status`, `doctor`, `services`, the web pages, the
//! metrics and the incidents about the cluster.
//!
//! A cluster counts as healthy only if four conditions are known to hold:
//!
//! | condition | file |
//! |---|---|
//! | every voter can vote, and its entry in cluster.yaml is correct | `voters`, `links` |
//! | there is a master, and its hooks, programs and services are up | `mastership`, `programs`, `services` |
//! | the cluster would survive the loss of any one machine | `redundancy` |
//! | an alert would reach a contact | `alerts` |
//!
//! A condition that cannot be confirmed produces a finding, such as "bravo cannot vote". Nodes also
//! report findings about themselves, such as a failed disk. If one finding explains another, it is
//! recorded as the cause and is shown first.
//!
//! This crate does not read clocks, files or sockets.

pub mod alerts;
mod causes;
pub mod connectivity;
mod impact;
mod links;
mod mastership;
mod programs;
mod redundancy;
mod services;
mod summary;
mod verdict;
mod voters;
pub mod what_if;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorate_system::installation::with_paths;
use quorate_wire::codes::Code;
use quorate_wire::control::{PeerReport, StatusReport};
use quorate_wire::findings::{Effect, Finding, SelfReport, Weight};
use quorate_wire::monitoring::ObstacleReport;

pub use causes::Causes;
pub use impact::Impact;
pub use programs::GAVE_UP;
pub use services::{
    advice_for_failure, advice_for_wait, awaits_pull, blocks_takeover, is_about_obstacle,
    is_about_probe,
};
pub use verdict::Verdict;
pub use voters::disk;

/// The maximum number of findings about observers. Further ones are dropped, which loses little,
/// because `quorate status` shows every observer in its table of peers.
const OBSERVER_FINDINGS_MAX: usize = 10;

/// The reports in which this node and each connected peer describe themselves, by node name.
pub type SelfReports = BTreeMap<String, SelfReport>;

/// Assesses the cluster, and stores the findings in `status`. Also fills in the fields that are
/// derived from the findings, such as the summary. `obstacles` are the problems that keep
/// monitoring or alerting from working.
pub fn assess(status: &mut StatusReport, reports: &SelfReports, obstacles: &[ObstacleReport]) {
    status.machines = redundancy::shared_machines(reports);
    status.relays = redundancy::relays(status, reports);

    let mut assessment = Assessment {
        status,
        reports,
        found: Vec::new(),
        bare_messages: BTreeMap::new(),
        observer_findings: 0,
    };

    // The order matters, because a check can name a finding as a cause only if an earlier check has
    // already added that finding.
    assessment.check_programs();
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
    assessment.note_requested_states();

    let Assessment { found, bare_messages, .. } = assessment;
    status.findings = found;
    blame_isolation(status);
    sort(&mut status.findings);
    services::update_readiness(status);
    note_blocker(status);
    for index in 0..status.services.len() {
        let service = &status.services[index];
        status.services[index].verdict = Some(Verdict::of(status, service).report(service));
    }
    status.summary = Some(summary::of(status, &bare_messages));
}

/// If this node is cut off from the network, records that as the cause of the findings about the
/// rest of the cluster. From an isolated node, even a healthy cluster looks broken.
///
/// Only findings that need action and have no cause yet are changed.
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

/// Adds an entry to `status.blockers`, the list of reasons why a failover might not work, if that
/// list is empty. The entry is the message of the first finding that endangers a failover. Does
/// nothing if there is no such finding.
fn note_blocker(status: &mut StatusReport) {
    if !status.blockers.is_empty() {
        return;
    }
    let Some(risk) = status.findings.iter().find(|it| redundancy::blocks_failover(it)) else {
        return;
    };

    status.blockers.push(risk.message.clone());
    if risk.is(Code::FailoverRisk) {
        // A `FailoverRisk` makes a failover less safe, but an election is still possible. Also list
        // it in `ranking.risks`, so that clients can tell it from a real blocker. They may then
        // still stop a follower, for example for an upgrade.
        status.ranking.risks.push(risk.message.clone());
    }
}

/// Returns whether `id` is a voter. `id` may name this node or a peer.
fn is_voter(status: &StatusReport, id: &str) -> bool {
    if id == status.node && status.votes() {
        return true;
    }
    status.peers.iter().any(|peer| peer.id == id && peer.votes())
}

/// The key by which findings are sorted by severity. The derived `Ord` compares the fields in the
/// order of their declaration.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Urgency {
    needs_attention: bool,
    stops_a_service: bool,
    worst_effect: Effect,
    weight: Weight,
}

/// Sorts the findings: first the root causes, then their consequences, each from most to least
/// severe. A root cause is ranked by its worst consequence. A service that is down ranks above all
/// other outages.
pub fn sort(findings: &mut [Finding]) {
    let all = findings.to_vec();
    let causes = Causes::of(&all);

    findings.sort_by_cached_key(|finding| {
        let is_consequence = finding.cause.is_some();
        let urgency = Urgency {
            needs_attention: finding.needs_action() || finding.weight > Weight::Notice,
            stops_a_service: causes.stops_a_service(finding),
            worst_effect: causes.worst_effect(finding),
            weight: finding.weight,
        };
        (is_consequence, Reverse(urgency))
    });
}

/// An assessment in progress: its inputs, and the findings so far. The checks are methods in the
/// submodules.
struct Assessment<'a> {
    status: &'a StatusReport,
    reports: &'a SelfReports,
    /// The findings so far. Each finding comes after its cause.
    found: Vec<Finding>,
    /// Maps a finding's id to its original message, before `add_with_subject` prefixed it with a
    /// node or service name. The summary uses these messages to avoid repeating the name.
    bare_messages: BTreeMap<String, String>,
    /// The number of findings about observers so far.
    observer_findings: usize,
}

impl<'a> Assessment<'a> {
    /// Adds `finding` to the assessment.
    ///
    /// If its `cause` is an expected state such as maintenance, `finding` is downgraded to a
    /// notice. To avoid hiding a real problem, callers must set such a cause only if it fully
    /// explains the finding.
    fn add(&mut self, mut finding: Finding) {
        // Limit the findings about observers to `OBSERVER_FINDINGS_MAX`. Findings about voters or
        // about this node are always accepted.
        if let Some(node) = &finding.node {
            let is_limit_reached = self.observer_findings == OBSERVER_FINDINGS_MAX;
            if is_limit_reached && *node != self.status.node && !is_voter(self.status, node) {
                return;
            }
            if !is_limit_reached && self.observers().any(|it| it.id == *node) {
                self.observer_findings += 1;
            }
        }

        let cause = self.found.iter().find(|it| Some(&it.id) == finding.cause.as_ref());
        let cause = cause.or_else(|| self.failing_program_behind(&finding));
        let cause = cause.or_else(|| self.refused_kill_behind(&finding));
        if cause.is_some_and(|it| it.effect == Effect::Expected) {
            finding.effect = Effect::Expected;
            finding.weight = Weight::Notice;
        }

        // Keep the link to the cause only if that cause is among the findings so far. Otherwise
        // clear it.
        finding.cause = cause.map(|it| it.id.clone());

        // Replace the names of documentation pages in the advice, such as hooks.md, with their full
        // paths.
        finding.advice = with_paths(&finding.advice);

        // Keep ids unique. For example, a second `CODE on alpha` becomes `CODE/2 on alpha`.
        if self.found.iter().any(|it| it.id == finding.id) {
            let number = self.found.iter().filter(|it| it.code == finding.code).count() + 1;
            finding.id =
                finding.id.replacen(&*finding.code, &format!("{}/{number}", finding.code), 1);
        }

        self.found.push(finding);
    }

    /// Adds `finding`, and puts `subject` (a node or service name) in front of its message. The
    /// message without this prefix is saved for the summary. The title gets no prefix, so the
    /// caller must supply a title that is clear on its own.
    fn add_with_subject(&mut self, subject: &str, mut finding: Finding) {
        let message = format!("{subject} {}", finding.message);
        let bare_message = std::mem::replace(&mut finding.message, message);

        let index = self.found.len();
        self.add(finding);

        // `add` may have dropped the finding, or changed its id.
        if let Some(added) = self.found.get(index) {
            self.bare_messages.insert(added.id.clone(), bare_message);
        }
    }

    /// Returns a finding about `node` that has one of `codes`. Earlier codes take precedence.
    fn find_on(&self, node: &str, codes: &[Code]) -> Option<&Finding> {
        self.with_codes(codes).into_iter().find(|it| it.is_on(node))
    }

    /// Looks for a finding with one of `codes`, to serve as the cause of another finding.
    ///
    /// A finding that needs action is preferred to one about an expected state. If several qualify,
    /// the order of `codes` decides. Findings about observers and findings with `Effect::None` are
    /// never returned.
    fn find(&self, codes: &[Code]) -> Option<&Finding> {
        self.find_among(codes, |_| true)
    }

    /// Like `find`, but considers only the findings for which `explains` returns true.
    fn find_among(&self, codes: &[Code], explains: impl Fn(&Finding) -> bool) -> Option<&Finding> {
        let mut candidates = self.with_codes(codes);
        candidates.retain(|it| it.node.as_ref().is_none_or(|id| is_voter(self.status, id)));
        candidates.retain(|it| explains(it));

        if let Some(urgent) = candidates.iter().find(|it| it.needs_action()) {
            return Some(urgent);
        }
        candidates.into_iter().find(|it| it.effect == Effect::Expected)
    }

    /// Returns the findings that have one of `codes`, in the order of `codes`.
    fn with_codes(&self, codes: &[Code]) -> Vec<&Finding> {
        codes.iter().flat_map(|code| self.found.iter().filter(|it| it.is(*code))).collect()
    }

    /// Returns the peers that are voters. This node is not included.
    fn voters(&self) -> impl Iterator<Item = &'a PeerReport> + Clone + use<'a> {
        self.status.peers.iter().filter(|peer| peer.votes())
    }

    /// Returns the peers that have no vote.
    fn observers(&self) -> impl Iterator<Item = &'a PeerReport> + use<'a> {
        self.status.peers.iter().filter(|peer| !peer.votes())
    }

    /// Returns all peers, with the voters first.
    fn peers(&self) -> impl Iterator<Item = &'a PeerReport> + use<'a> {
        self.voters().chain(self.observers())
    }

    /// Returns whether this node receives messages from no other voter.
    fn is_alone(&self) -> bool {
        self.voters().all(|it| !it.heard)
    }

    /// Returns the names of the reachable voters, followed by this node if it is a voter.
    fn reachable_voters(&self) -> Vec<&'a str> {
        let mut ids: Vec<_> =
            self.voters().filter(|it| it.heard).map(|it| it.id.as_str()).collect();
        if self.status.votes() {
            ids.push(&self.status.node);
        }
        ids
    }

    /// Returns whether `peer` has been reachable for twice `dead_after`, by which time all its
    /// reports should have arrived.
    fn is_settled(&self, peer: &PeerReport) -> bool {
        peer.streak_ms.is_some_and(|ms| ms >= 2 * self.status.dead_after_ms)
    }
}
