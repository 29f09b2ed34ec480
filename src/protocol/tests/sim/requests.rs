//! What people do to a cluster: move its mastership, take nodes away, edit its document.
//! Never breaks anything by itself; the protocol says no where it must.

use core::time::Duration;
use std::sync::Arc;

use super::configs::{self, Customs, Seat};
use super::faults::Kind;
use super::history::Fact;
use super::world::World;
use crate::effects::{ClientRequest, Input, StepDownReason};
use crate::membership::MemberRole;
use crate::types::RequestId;

/// What comes right after an edit in a harsh run.
const AFTER_EDITS: [Kind; 8] = [
    Kind::Transfer,
    Kind::Leave,
    Kind::StepDown,
    Kind::QuickRestart,
    Kind::Isolation,
    Kind::Crash,
    Kind::FailingDisk,
    Kind::WorkEnds,
];
/// How soon: while the document is still on its way.
const AFTER_EDITS_WITHIN: Duration = Duration::from_millis(60);

impl World {
    pub(crate) fn operate(&mut self, kind: Kind, at: usize) {
        match kind {
            Kind::Transfer => {
                let to = self.draw.one_in(2).then(|| self.draw.index(self.plan.size));
                self.ask(at, ClientRequest::Transfer { to: to.map(configs::name) });
            }
            Kind::StepDown => {
                let hold_off = self.spell();
                let reason = StepDownReason::Operator;
                self.ask(at, ClientRequest::StepDown { hold_off, reason });
            }
            Kind::Leave => self.feed(at, Input::Leave),
            _ => {
                let editor = self.acting().filter(|_| !self.draw.one_in(3)).unwrap_or(at);
                self.edit(editor);
                if self.draw.one_in(3) {
                    let soon = self.draw.skewed(Duration::ZERO, Duration::from_millis(20));
                    self.follow_up(soon, Kind::Edit, editor);
                }
                if self.plan.is_harsh {
                    let kind = self.draw.pick(&AFTER_EDITS);
                    let soon = self.draw.skewed(Duration::ZERO, AFTER_EDITS_WITHIN);
                    let at = self.acting().filter(|_| self.draw.one_in(2)).unwrap_or(at);
                    self.follow_up(soon, kind, at);
                }
            }
        }
    }

    /// Somebody edits the document at `node`, now and then by an outdated copy.
    pub(crate) fn edit(&mut self, node: usize) {
        let Some(running) = self.machines[node].node.as_ref() else { return };
        let seen = running.committed().revision;
        let revision = if self.draw.one_in(10) { seen.saturating_sub(1) } else { seen };
        let mut seats = configs::seats(running.committed(), self.plan.size);
        let mut settings = configs::settings(running.committed());
        let config = Arc::clone(&running.committed().config);
        if self.plan.churns && !self.draw.one_in(3) {
            self.change_seats(&mut seats);
        } else if self.plan.churns && self.is_stormy && self.draw.one_in(2) {
            self.change_customs(&mut settings.customs);
        } else {
            settings = self.draw.pick(&self.plan.settings);
        }
        self.edits += 1;
        if let Some(document) = configs::seated(&seats, settings, self.edits) {
            let mut document = configs::of_cluster(document, config.cluster, config.generation);
            // With checks, a master that is lost under manual failover gets a caretaker (N9).
            Arc::make_mut(&mut document.config).is_monitoring = !self.edits.is_multiple_of(4);
            self.ask(node, ClientRequest::Propose { revision, document });
        }
    }

    /// Monitoring on the master, or on a caretaker, may have a new record.
    pub(crate) fn attach(&mut self) {
        let is_due = self.plan.attaches && !self.draw.one_in(3);
        let is_caretaker = |node: &usize| {
            let running = self.machines[*node].node.as_ref();
            running
                .is_some_and(|it| it.held_lease().is_some() && it.voter.other_incumbent().is_some())
        };
        let holder = self.acting().or_else(|| (0..self.plan.size).find(is_caretaker));
        let Some(node) = holder.filter(|_| is_due) else { return };
        let Some(running) = self.machines[node].node.as_ref() else { return };
        let content = self.requests.to_string().into();
        let document = configs::attach(running.committed(), Some(&content));
        self.ask(node, ClientRequest::Attach { document });
    }

    /// Mastership moves by itself or no longer; a node goes on standby or comes back; its data
    /// count as complete or not.
    fn change_customs(&mut self, customs: &mut Customs) {
        let node = 1 << self.draw.index(self.plan.size);
        match self.draw.below(3) {
            0 => customs.is_automatic = !customs.is_automatic,
            1 => customs.standby ^= node,
            _ => customs.lagging ^= node,
        }
    }

    /// One node is for something else now, or comes, or goes, or votes with another disk; sometimes
    /// two do, which must be refused.
    fn change_seats(&mut self, seats: &mut [Seat]) {
        for _ in 0..if self.draw.one_in(5) { 2 } else { 1 } {
            let choices = [
                MemberRole::Voter,
                MemberRole::Voter,
                MemberRole::Observer,
                MemberRole::Observer,
                MemberRole::Witness,
            ];
            let unfinished: Vec<usize> =
                (0..seats.len()).filter(|n| self.waits(*n, seats)).collect();
            let node = match unfinished.as_slice() {
                [_, ..] if self.draw.one_in(2) => self.draw.pick(&unfinished),
                _ => self.draw.index(seats.len()),
            };
            let seat = &mut seats[node];
            let disk = self.disk_of(node);
            let is_known = seat.role.is_some() && seat.disk == disk;
            *seat = if !is_known && !self.draw.one_in(8) {
                Seat { role: Some(MemberRole::Observer), disk }
            } else if self.draw.one_in(8) {
                Seat { role: None, ..*seat }
            } else if seat.role == Some(MemberRole::Observer) && self.draw.one_in(2) {
                Seat { role: Some(MemberRole::Voter), ..*seat }
            } else {
                Seat { role: Some(self.draw.pick(&choices)), ..*seat }
            };
        }
    }

    fn disk_of(&self, node: usize) -> usize {
        configs::disk(self.machines[node].disk.record().identity.storage)
    }

    /// Whether a node does not vote yet, or not with the disk it has now.
    fn waits(&self, node: usize, seats: &[Seat]) -> bool {
        let seat = seats[node];
        let votes = matches!(seat.role, Some(MemberRole::Voter | MemberRole::Witness));
        !votes || seat.disk != self.disk_of(node)
    }

    /// A local client of `node` wants something.
    pub(crate) fn ask(&mut self, node: usize, mut client_request: ClientRequest) -> RequestId {
        self.requests += 1;
        let request = RequestId(self.requests);
        if let ClientRequest::Propose { revision, document } = &mut client_request {
            let running = self.machines[node].node.as_ref();
            let known = running.and_then(|node| node.durable().accepted.attached());
            *document = configs::attach(document, known);
            self.observe(&Fact::Asked { request, hash: document.hash });
            self.look_at_document();
            let seen = self.machines[node].node.as_ref().map(|node| node.committed());
            self.editing.asked(request, seen, *revision, document);
        }
        if let ClientRequest::Attach { document } = &client_request {
            self.observe(&Fact::Asked { request, hash: document.hash });
        }
        self.feed(node, Input::Asked { request, client_request });
        request
    }

    /// Somebody looks at the document where it cannot be outdated: at the acting master, unless
    /// its daemon was started anew while what it had let run still acts.
    pub(crate) fn look_at_document(&mut self) {
        let acting = self.acting().and_then(|master| self.machines[master].node.as_ref());
        if let Some(master) = acting.filter(|master| master.voter.activity.is_acting()) {
            self.editing.looked(master.committed());
        }
    }
}
