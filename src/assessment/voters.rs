//! Checks that every voter can vote, has a correct entry in cluster.yaml, and is eligible to be
//! master. Also adds notices about states that operators have requested, such as maintenance.

use quorate_system::failure::split_advice;
use quorate_wire::codes::Code;
use quorate_wire::control::{PeerReport, StatusReport};
use quorate_wire::findings::{Finding, Weight, first_clause};

use super::Assessment;

/// The time, in milliseconds, after which an unfinished disk write counts as stalled.
const WRITE_STALLED_MS: u64 = 5_000;
/// The codes of findings which mean that a node can neither vote nor send any messages.
pub(super) const DISABLING: [Code; 2] = [Code::IdentityDoubted, Code::DiskBad];

/// Returns this node's findings about its own disk and identity. `writing_ms` is how long the
/// current disk write has been in progress, if there is one.
pub fn disk(status: &StatusReport, writing_ms: Option<u64>) -> Vec<Finding> {
    let node = &status.node;
    let mut found = Vec::new();

    // `withdrawn` and `identity_problems` both hold reasons to doubt this node's identity.
    for why in status.withdrawn.iter().chain(&status.identity_problems) {
        let finding = Finding::outage(Code::IdentityDoubted, why, "see disaster.md").on(node);
        found.push(Finding { title: first_clause(why), ..finding });
    }

    let fault = disk_fault(status, writing_ms).map(|it| it.on(node));
    found.extend(fault.clone());

    if let Some(room) = &status.room
        && let Some(why) = &room.scarcity
    {
        let message = format!("the disk of {node} is nearly full");
        let advice = format!("free up space on {node}");
        // If the disk is so full that it rejects writes, `fault` already reports that. Link the two
        // findings, so that they are shown as one problem.
        let cause = if room.refusal.is_some() { fault.as_ref() } else { None };
        let finding =
            Finding::risk(Code::SpaceLow, message, advice).with_detail(&format!(": {why}"));
        found.push(finding.on(node).because(cause));
    }

    found
}

/// Returns a finding if this node's disk has failed, rejects writes, or has stalled.
fn disk_fault(status: &StatusReport, writing_ms: Option<u64>) -> Option<Finding> {
    let node = &status.node;
    if status.storage_failed && status.withdrawn.is_none() {
        let message = format!("{node} is inactive, because its disk failed");
        let advice = format!("repair the disk, then restart quorate on {node}");
        return Some(Finding::fault(Code::DiskBad, message, advice));
    }

    if let Some(room) = &status.room
        && let Some(why) = &room.refusal
    {
        let message = format!("{node} cannot vote, because its disk refuses writes");
        let (why, remedy) = split_advice(why);
        let advice = match (&room.scarcity, remedy) {
            (None, Some(remedy)) => format!("on {node}, {remedy}"),
            _ => format!("free up space on {node}"),
        };
        let finding = Finding::fault(Code::DiskBad, message, advice);
        return Some(finding.with_detail(&format!(": {why}")));
    }

    if writing_ms.is_some_and(|ms| ms >= WRITE_STALLED_MS) {
        let message = format!("the disk of {node} does not finish a write");
        let advice = format!("check the system log of {node} for errors of that disk");
        return Some(Finding::fault(Code::DiskBad, message, advice));
    }

    None
}

impl Assessment<'_> {
    /// Adds the findings that the nodes report about themselves. An unreachable peer's report is
    /// stale, so most of it is ignored. Only findings that explain the peer's silence, such as a
    /// failed disk, and refused kills are kept.
    pub(super) fn collect_self_reports(&mut self) {
        let Self { status, reports, .. } = *self;
        if let Some(own) = reports.get(&status.node) {
            for finding in &own.findings {
                self.add(with_node_name(finding));
            }
        }

        for peer in self.peers() {
            let Some(report) = reports.get(&peer.id) else {
                // The peer has sent no report about its own state. That is worth a finding only if
                // it is a reachable voter.
                if peer.heard && peer.votes() {
                    self.add(self.unreported(peer).on(&peer.id));
                }
                continue;
            };

            // Add the findings that the peer reports about itself. An unreachable peer's report is
            // stale, so take from it only the findings that explain why the peer is unreachable,
            // such as a failed disk. Also keep a refused kill, because that process outlives the
            // peer's daemon.
            for finding in report.findings.iter().filter(|it| it.is_on(&peer.id)) {
                let explains_silence = DISABLING.iter().any(|code| finding.is(*code));
                if peer.heard || explains_silence || finding.is(Code::KillRefused) {
                    self.add(with_node_name(finding));
                }
            }
        }
    }

    /// Returns the finding for a reachable voter from which no self-report is available.
    fn unreported(&self, peer: &PeerReport) -> Finding {
        let message = format!("{} has not reported its own state", peer.id);
        if !peer.said.is_calling {
            // The peer has closed its connection. It still counts as reachable only because
            // `dead_after` has not yet passed since its last message.
            let message = format!("{} has closed its connection", peer.id);
            Finding::fault(Code::NodeSilent, message, format!("check quorate on {}", peer.id))
        } else if self.is_settled(peer) {
            Finding::risk(Code::NotReported, message, format!("run quorate doctor on {}", peer.id))
        } else {
            Finding::expected(Code::NotReported, format!("{message} yet"), "wait a moment")
        }
    }

    /// Adds a finding for each reachable voter whose address in cluster.yaml is wrong.
    ///
    /// An address counts as correct if at least one node uses it to connect to the voter. A voter
    /// behind a NAT may have no incoming connections at all. In that case, the address counts as
    /// correct if it belongs to the voter's own machine.
    pub(super) fn check_addresses(&mut self) {
        if self.is_alone() {
            return;
        }

        for id in self.reachable_voters() {
            if let Some(address) = self.unlisted_address(id) {
                let message = format!("{id} is not at the address that cluster.yaml lists for it");
                let advice = format!("run quorate node set {id} address={address}");
                self.add(Finding::risk(Code::OtherAddress, message, advice).on(id));
            }
        }
    }

    /// Returns the actual address of the voter `id` if it differs from the one in cluster.yaml.
    fn unlisted_address(&self, id: &str) -> Option<&str> {
        // `dialed` has one item for each node that connects to the voter `id`. `None` means that
        // the node uses the address from cluster.yaml. `Some(address)` means that it uses a
        // different address.
        let dialed: Vec<_> = self.reports.values().filter_map(|it| it.dials.get(id)).collect();
        let is_dialed_as_listed = dialed.iter().any(|other_address| other_address.is_none());
        if is_dialed_as_listed {
            return None;
        }

        match dialed.first() {
            Some(other_address) => other_address.as_deref(),
            // No node connects to this voter, so no other node knows its actual address. If the
            // voter itself has reported a new address, use that.
            None => self.reports.get(id)?.moved_to.as_deref(),
        }
    }

    /// Adds a finding for each reachable voter, including this node, that cannot vote at the
    /// moment.
    pub(super) fn check_votes(&mut self) {
        let status = self.status;
        if status.votes() && status.vote_ready != Some(true) {
            self.add(self.missing_vote(&status.node).on(&status.node));
        }
        for peer in self.voters().filter(|it| it.heard && it.vote_ready != Some(true)) {
            self.add(self.missing_vote(&peer.id).on(&peer.id));
        }
    }

    /// Returns the finding that `id` cannot vote. This is expected while its daemon is starting or
    /// stopping, and is a fault otherwise.
    fn missing_vote(&self, id: &str) -> Finding {
        const WAIT: &str = "wait before you stop another node";

        let cause = self.find_on(id, &DISABLING);
        if cause.is_none() && self.has_just_started(id) {
            return Finding::expected(Code::CannotVote, format!("{id} may not vote yet"), WAIT);
        }
        if cause.is_none() && self.status.may_be_stopping(id) {
            return Finding::expected(Code::CannotVote, format!("{id} is stopping"), WAIT);
        }

        let advice = format!("unless its daemon is stopping, read the log of {id}");
        Finding::fault(Code::CannotVote, format!("{id} cannot vote"), advice).because(cause)
    }

    /// Returns whether the voter `id` may still be in the quiet period after its start, during
    /// which a daemon does not vote.
    fn has_just_started(&self, id: &str) -> bool {
        if id == self.status.node {
            return self.status.quiet_left_ms.is_some();
        }
        self.voters().any(|it| it.id == id && !self.is_settled(it))
    }

    /// Adds a finding for each node that is not eligible to be master. If the node has reported the
    /// reason in a finding of its own, that finding is linked as the cause.
    pub(super) fn check_fitness(&mut self) {
        let status = self.status;
        if let Some(why) = status.objections.first() {
            self.add(self.not_eligible(&status.node).with_detail(&format!(": {why}")));
        }
        for peer in self.voters().filter(|it| it.healthy == Some(false)) {
            self.add(self.not_eligible(&peer.id));
        }
    }

    fn not_eligible(&self, id: &str) -> Finding {
        let message = format!("{id} is not eligible to be master");
        let advice = format!("quorate status on {id} shows all objections");
        let causes = [Code::RunnerDown, Code::HeldBack, Code::ServiceNotReady, Code::CleanupFailed];
        // Look for a finding that explains why the node is not eligible. Skip failed probes that
        // only raise an alert, because they do not make a node ineligible.
        let cause = self.find_among(&causes, |it| it.is_on(id) && !super::is_about_probe(it));
        Finding::risk(Code::HeldBack, message, advice).on(id).because(cause)
    }

    /// Adds notices about states that operators have requested, and about pending changes such as a
    /// failback or a joining node.
    pub(super) fn note_requested_states(&mut self) {
        let status = self.status;
        self.note_overrides();

        if !status.ranking.automatic && !status.has_maintenance() {
            let message = "auto_failover is off";
            let finding = Finding::expected(Code::HeldBack, message, "quorate transfer moves it");
            self.add(finding.with_detail(": nothing replaces the master"));
        }

        if !status.needs_restart.is_empty() {
            let node = &status.node;
            let keys = status.needs_restart.join("`, `");
            let detail = format!(": restart needed for `{keys}`");
            let advice = format!("restart quorate on {node}; a master hands over first");
            let finding = Finding::expected(Code::NeedsRestart, "node.yaml was changed", advice);
            self.add(finding.with_detail(&detail).on(node));
        }

        if let Some(next) = &status.ranking.failback {
            let to = &next.to;
            let seconds = next.left_ms.div_ceil(1_000);
            let when = match seconds {
                0 => "as soon as it is ready".to_owned(),
                1..=119 => format!("in {seconds}s"),
                _ => format!("in {}m", seconds.div_ceil(60)),
            };
            let message = format!("{to} gets mastership back {when}");
            let advice = format!("quorate standby {to} prevents that");
            self.add(Finding::expected(Code::FailbackPending, message, advice).on(to));
        }

        self.note_newcomers();

        if status.hold_off_left_ms.is_some() {
            let message =
                format!("{} has stepped down, and does not run for election", status.node);
            let advice = format!("that ends by itself, or with quorate online {}", status.node);
            let finding = Finding::new(Weight::Notice, Code::HeldBack, message, advice);
            self.add(finding.about("hold-off").on(&status.node));
        }
    }

    /// Adds a notice for each node on standby, and for maintenance mode.
    fn note_overrides(&mut self) {
        let status = self.status;
        for entry in &status.overrides {
            // The first 16 characters of an RFC 3339 time are the date, the hour and the minute.
            let minute = entry.until.as_deref().and_then(|until| until.get(..16));
            let end = minute.map(|it| format!(" until {} UTC", it.replace('T', " ")));
            let end = end.unwrap_or_default();

            let finding = match &entry.node {
                Some(id) => {
                    let message = format!("{id} is on standby{end}");
                    let advice = format!("quorate online {id} ends that");
                    let has_data = status.freshness.is_some();
                    let detail =
                        if has_data && status.master.as_ref().is_some_and(|it| it.id == *id) {
                            ": it remains master until a handover would lose no data"
                        } else if has_data {
                            ": it is master only if no other node can be, or has all its data"
                        } else {
                            ": it is master only if no other node can be"
                        };
                    Finding::expected(Code::HeldBack, message, advice)
                        .with_detail(detail)
                        .about("standby")
                        .on(id)
                }
                // An entry without a node puts the whole cluster into maintenance mode.
                None if entry.overdue => {
                    let message = "Maintenance has been on for more than a day";
                    let stop = if status.suspended.is_some() { " --stop" } else { "" };
                    let advice = format!(
                        "quorate maintenance off ends it; quorate maintenance on{stop} --for TIME \
                         gives it an end"
                    );
                    Finding::risk(Code::LongMaintenance, message, advice)
                        .with_detail(": a service that fails is neither restarted nor reported")
                }
                // Skip it if the maintenance also stops all services (`suspended`), because
                // `check_master` has already reported that.
                None if status.suspended.is_some() => continue,
                None => {
                    let message = format!("Maintenance{end}");
                    Finding::expected(Code::HeldBack, message, "quorate maintenance off ends that")
                        .with_detail(": nothing replaces the master")
                }
            };
            self.add(finding);
        }
    }

    /// Adds a finding for each node that is joining the cluster.
    fn note_newcomers(&mut self) {
        for newcomer in &self.status.newcomers {
            let id = &newcomer.id;
            let role = &newcomer.becomes;
            let finding = if let Some(why) = &newcomer.obstacle {
                Finding::risk(Code::NodeJoining, format!("{id} cannot become a {role}"), why)
            } else if newcomer.approved {
                let message = format!("{id} becomes a {role} when it is up to date");
                Finding::expected(Code::NodeJoining, message, "wait a moment")
            } else {
                let advice = "run quorate approve with its key";
                Finding::expected(Code::NodeJoining, format!("{id} needs approval"), advice)
            };
            self.add(finding.on(id));
        }
    }
}

/// Returns a copy of a node's own finding in which "this node" is replaced by the node's name.
///
/// The finding may quote an error message that was written for that node's log. On another node or
/// in an alert, "this node" would refer to the wrong machine.
fn with_node_name(finding: &Finding) -> Finding {
    let mut finding = finding.clone();
    if finding.title.is_none() {
        // The full message may be too detailed for a headline.
        finding.title = first_clause(&finding.message);
    }

    if let Some(node) = &finding.node {
        finding.message = finding.message.replace("this node", node);
        finding.title = finding.title.map(|title| title.replace("this node", node));
        finding.advice = finding.advice.replace("this node", node);
    }
    finding
}
