//! Whether every voter can vote, its entry in cluster.yaml is true, and it is fit to be master.

use super::Assessment;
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
    let identity_problems = status.withdrawn.iter().chain(&status.identity_problems);
    let doubt = |why| Finding::outage(Code::IdentityDoubted, why, "see disaster.md");
    let mut found: Vec<_> = identity_problems.map(doubt).collect();
    let room = status.room.as_ref();
    let scarcity = room.and_then(|it| it.scarcity.as_ref()).map(|why| {
        let message = format!("the disk of {node} is nearly full: {why}");
        Finding::risk(Code::SpaceLow, message, format!("free up space on {node}")).on(node)
    });
    let refusal = room.and_then(|it| it.refusal.as_ref());
    let fault = if status.storage_failed && status.withdrawn.is_none() {
        let advice = format!("repair the disk, then restart quorate on {node}");
        Some((format!("{node} is inactive, because its disk failed"), advice))
    } else if let Some(why) = refusal {
        let advice = match scarcity {
            Some(_) => format!("free up space on {node}"),
            None => format!("make the state directory of {node} writable, as by a remount"),
        };
        Some((format!("{node} cannot vote, because its disk refuses writes: {why}"), advice))
    } else {
        let advice = format!("check the system log of {node} for errors of that disk");
        let is_stuck = writing_ms.is_some_and(|ms| ms >= WRITE_STALLED_MS);
        is_stuck.then(|| (format!("the disk of {node} does not finish a write"), advice))
    };
    found.extend(fault.map(|(message, advice)| Finding::fault(Code::DiskBad, message, advice)));
    let mut found: Vec<_> = found.into_iter().map(|it| it.on(node)).collect();
    let refusal = found.last().filter(|it| it.is(Code::DiskBad) && refusal.is_some());
    found.extend(scarcity.map(|it| it.because(refusal)));
    found
}

impl Assessment<'_> {
    /// Takes over what the nodes report about themselves. The report of a silent node is not
    /// current, and counts only where it explains the silence.
    pub(super) fn collect_self_reports(&mut self) {
        let Self { status, reports, .. } = *self;
        let own = reports.get(&status.node).into_iter().flat_map(|it| &it.findings);
        own.for_each(|it| self.add(with_node_name(it)));
        for peer in self.voters().chain(status.peers.iter().filter(|it| !it.votes())) {
            let is_current = |it: &&Finding| {
                it.is_on(&peer.id) && (peer.heard || DISABLING.iter().any(|code| it.is(*code)))
            };
            match reports.get(&peer.id) {
                Some(report) => {
                    report
                        .findings
                        .iter()
                        .filter(is_current)
                        .for_each(|it| self.add(with_node_name(it)));
                }
                None if peer.heard && peer.votes() => self.add(self.unreported(peer).on(&peer.id)),
                None => {}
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
            Finding::expected(Code::NotReported, format!("{message}: its release is older"), advice)
        } else if self.is_settled(peer) {
            Finding::risk(Code::NotReported, message, format!("run quorate doctor on {}", peer.id))
        } else {
            Finding::expected(Code::NotReported, format!("{message} yet"), "wait a moment")
        }
    }

    /// An address is true if a node dials the voter there. A voter that only calls back, as behind
    /// a NAT, has to have the address itself.
    pub(super) fn check_addresses(&mut self) {
        let Self { status, reports, .. } = *self;
        let own = (status.votes() && self.voters().any(|it| it.heard)).then_some(&status.node);
        for id in self.voters().filter(|it| it.heard).map(|it| &it.id).chain(own) {
            let mut dialed = reports.values().filter_map(|it| it.dials.get(id));
            if dialed.clone().any(Option::is_none) {
                continue;
            }
            let moved_to = || reports.get(id)?.moved_to.as_ref();
            if let Some(address) = dialed.find_map(Option::as_ref).or_else(moved_to) {
                let message = format!("{id} is not at the address that cluster.yaml lists for it");
                let advice = format!("run quorate node set {id} address={address}");
                self.add(Finding::risk(Code::OtherAddress, message, advice).on(id));
            }
        }
    }

    pub(super) fn check_votes(&mut self) {
        const WAIT: &str = "wait before you stop another node";
        let status = self.status;
        let own = (&status.node, status.vote_ready, status.quiet_left_ms.is_some());
        let peers = self.voters().filter(|it| it.heard);
        let peers = peers.map(|it| (&it.id, it.vote_ready, !self.is_settled(it)));
        let all: Vec<_> = status.votes().then_some(own).into_iter().chain(peers).collect();
        for (id, _, is_new) in all.into_iter().filter(|(_, is_ready, _)| *is_ready != Some(true)) {
            let cause = self.find_on(id, &DISABLING);
            let finding = if cause.is_none() && is_new {
                Finding::expected(Code::CannotVote, format!("{id} may not vote yet"), WAIT)
            } else if cause.is_none() && status.may_be_stopping(id) {
                Finding::expected(Code::CannotVote, format!("{id} is stopping"), WAIT)
            } else {
                let advice = format!("unless its daemon is stopping, read the log of {id}");
                Finding::fault(Code::CannotVote, format!("{id} cannot vote"), advice)
            };
            self.add(finding.on(id).because(cause));
        }
    }

    /// A node that is unfit has usually reported why.
    pub(super) fn check_fitness(&mut self) {
        let status = self.status;
        let own = status.objections.first().map(|why| (&status.node, format!(": {why}")));
        let peers = self.voters().filter(|it| it.healthy == Some(false));
        for (id, why) in own.into_iter().chain(peers.map(|it| (&it.id, String::new()))) {
            let message = format!("{id} is not eligible to be master{why}");
            let advice = format!("quorate status on {id} shows all objections");
            let causes =
                [Code::RunnerDown, Code::HeldBack, Code::ServiceNotReady, Code::CleanupFailed];
            // A probe that only alerts makes no node ineligible.
            let cause = self.find_among(&causes, |it| it.is_on(id) && !super::is_about_probe(it));
            self.add(Finding::risk(Code::HeldBack, message, advice).on(id).because(cause));
        }
    }

    /// What operators have asked for, and what is under way.
    pub(super) fn note_intentions(&mut self) {
        let status = self.status;
        for entry in &status.overrides {
            let minute = entry.until.as_deref().and_then(|until| until.get(..16));
            let end = minute.map(|it| format!(" until {} UTC", it.replace('T', " ")));
            let end = end.unwrap_or_default();
            let finding = match &entry.node {
                Some(id) => {
                    let message = format!(
                        "{id} is on standby{end}: it is master only if no other node can be"
                    );
                    let advice = format!("quorate online {id} ends that");
                    Finding::expected(Code::HeldBack, message, advice).about("standby").on(id)
                }
                None if status.suspended.is_some() => continue,
                None => {
                    let message = format!("Maintenance{end}: nothing replaces the master");
                    Finding::expected(Code::HeldBack, message, "quorate maintenance off ends that")
                }
            };
            self.add(finding);
        }
        if !status.ranking.automatic && !status.has_maintenance() {
            let message = "auto_failover is off: nothing replaces the master";
            self.add(Finding::expected(Code::HeldBack, message, "quorate transfer moves it"));
        }
        if !status.needs_restart.is_empty() {
            let (node, keys) = (&status.node, status.needs_restart.join("`, `"));
            let message = format!("node.yaml was changed: restart needed for `{keys}`");
            let advice = format!("restart quorate on {node}; a master hands over first");
            self.add(Finding::expected(Code::NeedsRestart, message, advice).on(node));
        }
        if let Some(next) = &status.ranking.failback {
            let (to, seconds) = (&next.to, next.left_ms.div_ceil(1_000));
            let when = match seconds {
                0 => "as soon as it is ready".to_owned(),
                1..=119 => format!("in {seconds}s"),
                _ => format!("in {}m", seconds.div_ceil(60)),
            };
            let message = format!("{to} gets mastership back {when}");
            let advice = format!("quorate standby {to} prevents that");
            self.add(Finding::expected(Code::FailbackPending, message, advice).on(to));
        }
        for newcomer in &status.newcomers {
            let (id, role) = (&newcomer.id, &newcomer.becomes);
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
        if status.hold_off_left_ms.is_some() {
            let message =
                format!("{} has stepped down, and does not run for election", status.node);
            let advice = format!("that ends by itself, or with quorate online {}", status.node);
            let finding = Finding::new(Weight::Notice, Code::HeldBack, message, advice);
            self.add(finding.about("hold-off").on(&status.node));
        }
    }
}

/// A node's own finding may quote an error that was worded for its log. On another node and in an
/// alert, "this node" would mean the wrong machine.
fn with_node_name(finding: &Finding) -> Finding {
    let mut finding = finding.clone();
    if let Some(node) = &finding.node {
        finding.message = finding.message.replace("this node", node);
        finding.advice = finding.advice.replace("this node", node);
    }
    finding
}
