//! Whether every voter can vote, its entry in cluster.yaml is true, and it is fit to be master.

use super::{Assessment, older};
use crate::wire::codes::Code;
use crate::wire::control::{PeerReport, StatusReport};
use crate::wire::findings::{Finding, Weight};

/// A write that takes this long is stuck.
const WRITE_STALLED_MS: u64 = 5_000;
/// What keeps a node from voting, and from sending anything.
pub(super) const DISABLING: [Code; 2] = [Code::IdentityDoubted, Code::DiskBad];

/// The findings of a node about its disk and its identity. `writing_ms` is the age of a write that
/// has not finished.
pub fn disk(status: &StatusReport, writing_ms: Option<u64>) -> Vec<Finding> {
    let node = &status.node;
    let mut found = Vec::new();
    for why in status.withdrawn.iter().chain(&status.identity_problems) {
        let finding = Finding::outage(Code::IdentityDoubted, why, "see disaster.md").on(node);
        found.push(Finding { title: older::first_clause(why), ..finding });
    }
    let fault = disk_fault(status, writing_ms).map(|it| it.on(node));
    found.extend(fault.clone());
    if let Some(room) = &status.room
        && let Some(why) = &room.scarcity
    {
        let message = format!("the disk of {node} is nearly full");
        let advice = format!("free up space on {node}");
        let cause = if room.refusal.is_some() { fault.as_ref() } else { None };
        let finding =
            Finding::risk(Code::SpaceLow, message, advice).with_detail(&format!(": {why}"));
        found.push(finding.on(node).because(cause));
    }
    found
}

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
        let advice = match room.scarcity {
            Some(_) => format!("free up space on {node}"),
            None => format!("make the state directory of {node} writable, as by a remount"),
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
    /// Takes over what the nodes report about themselves. The report of a silent node is not
    /// current, and counts only where it explains the silence.
    pub(super) fn collect_self_reports(&mut self) {
        let Self { status, reports, .. } = *self;
        if let Some(own) = reports.get(&status.node) {
            for finding in &own.findings {
                self.add(with_node_name(finding));
            }
        }
        for peer in self.peers() {
            let Some(report) = reports.get(&peer.id) else {
                if peer.heard && peer.votes() {
                    self.add(self.unreported(peer).on(&peer.id));
                }
                continue;
            };
            for finding in report.findings.iter().filter(|it| it.is_on(&peer.id)) {
                let explains_silence = DISABLING.iter().any(|code| finding.is(*code));
                if peer.heard || explains_silence {
                    self.add(with_node_name(finding));
                }
            }
        }
    }

    fn unreported(&self, peer: &PeerReport) -> Finding {
        let message = format!("{} has not reported its own state", peer.id);
        if peer.said.shares_findings && !peer.said.is_calling {
            // It counts as heard for `dead_after` after its last message.
            let message = format!("{} has closed its connection", peer.id);
            Finding::fault(Code::NodeSilent, message, format!("check quorate on {}", peer.id))
        } else if !peer.said.shares_findings {
            let advice = format!("upgrade {0}, or run quorate doctor on {0}", peer.id);
            Finding::expected(Code::NotReported, message, advice)
                .with_detail(": its release is older")
        } else if self.is_settled(peer) {
            Finding::risk(Code::NotReported, message, format!("run quorate doctor on {}", peer.id))
        } else {
            Finding::expected(Code::NotReported, format!("{message} yet"), "wait a moment")
        }
    }

    /// An address is true if a node dials the voter there. A voter that only calls back, as behind
    /// a NAT, has to have the address itself.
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

    /// Where the voter `id` is, if that is not its address in cluster.yaml.
    fn unlisted_address(&self, id: &str) -> Option<&str> {
        let dialed: Vec<_> = self.reports.values().filter_map(|it| it.dials.get(id)).collect();
        let is_dialed_as_listed = dialed.iter().any(|other_address| other_address.is_none());
        if is_dialed_as_listed {
            return None;
        }
        match dialed.first() {
            Some(other_address) => other_address.as_deref(),
            None => self.reports.get(id)?.moved_to.as_deref(),
        }
    }

    pub(super) fn check_votes(&mut self) {
        let status = self.status;
        if status.votes() && status.vote_ready != Some(true) {
            self.add(self.missing_vote(&status.node).on(&status.node));
        }
        for peer in self.voters().filter(|it| it.heard && it.vote_ready != Some(true)) {
            self.add(self.missing_vote(&peer.id).on(&peer.id));
        }
    }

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

    fn has_just_started(&self, id: &str) -> bool {
        if id == self.status.node {
            return self.status.quiet_left_ms.is_some();
        }
        self.voters().any(|it| it.id == id && !self.is_settled(it))
    }

    /// A node that is unfit has usually reported why.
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
        // A probe that only alerts does not affect whether a node is eligible.
        let cause = self.find_among(&causes, |it| it.is_on(id) && !super::is_about_probe(it));
        Finding::risk(Code::HeldBack, message, advice).on(id).because(cause)
    }

    /// What operators have asked for, and what is under way.
    pub(super) fn note_intentions(&mut self) {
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

    fn note_overrides(&mut self) {
        let status = self.status;
        for entry in &status.overrides {
            let minute = entry.until.as_deref().and_then(|until| until.get(..16));
            let end = minute.map(|it| format!(" until {} UTC", it.replace('T', " ")));
            let end = end.unwrap_or_default();
            let finding = match &entry.node {
                Some(id) => {
                    let message = format!("{id} is on standby{end}");
                    let advice = format!("quorate online {id} ends that");
                    Finding::expected(Code::HeldBack, message, advice)
                        .with_detail(": it is master only if no other node can be")
                        .about("standby")
                        .on(id)
                }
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

/// A node's own finding may quote an error that was worded for its log. On another node and in an
/// alert, "this node" would mean the wrong machine.
fn with_node_name(finding: &Finding) -> Finding {
    let mut finding = finding.clone();
    if finding.title.is_none() {
        // Releases up to 0.12 send no title, and their details do not belong in a headline.
        finding.title = older::first_clause(&finding.message);
    }

    if let Some(node) = &finding.node {
        finding.message = finding.message.replace("this node", node);
        finding.title = finding.title.map(|title| title.replace("this node", node));
        finding.advice = finding.advice.replace("this node", node);
    }
    finding
}
