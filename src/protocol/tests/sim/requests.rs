//! Random client requests to a simulated cluster: transfers of mastership, step-downs, shutdowns
//! and edits of the configuration.
//!
//! Some requests are unsafe on purpose, and the protocol has to reject those.

use core::time::Duration;
use std::sync::Arc;

use super::configs::{self, Customs, Seat, Settings};
use super::faults::Kind;
use super::history::Fact;
use super::world::World;
use crate::effects::{ClientRequest, Input, StepDownReason};
use crate::membership::MemberRole;
use crate::types::RequestId;

/// The faults that can follow an edit. In a run that pushes every limit (`Plan::is_harsh`), one of
/// them is injected right after each edit.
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
/// The maximum delay between an edit and the fault that follows it. It is short, so that the edit
/// is still being replicated.
const AFTER_EDITS_WITHIN: Duration = Duration::from_millis(60);

impl World {
    /// Sends a client request of the given kind to node `at`. Any kind other than a transfer, a
    /// step-down or a shutdown is treated as an edit.
    pub(crate) fn operate(&mut self, kind: Kind, at: usize) {
        match kind {
            Kind::Transfer => {
                let to = self.draw.one_in(2).then(|| self.draw.index(self.plan.size));
                self.ask(at, ClientRequest::Transfer { to: to.map(configs::name) });
            }
            Kind::StepDown => {
                let hold_off = self.draw_fault_duration();
                let reason = StepDownReason::Operator;
                self.ask(at, ClientRequest::StepDown { hold_off, reason });
            }
            Kind::Leave => self.feed(at, Input::Leave),
            _ => self.edit_with_follow_ups(at),
        }
    }

    /// Proposes a random edit, and may schedule a second edit or a fault to collide with it.
    fn edit_with_follow_ups(&mut self, at: usize) {
        // Two edits in three are sent to the master, if there is one.
        let editor = match self.acting() {
            Some(master) if !self.draw.one_in(3) => master,
            _ => at,
        };
        self.edit(editor);

        if self.draw.one_in(3) {
            let soon = self.draw.skewed(Duration::ZERO, Duration::from_millis(20));
            self.follow_up(soon, Kind::Edit, editor);
        }

        if self.plan.is_harsh {
            let kind = self.draw.pick(&AFTER_EDITS);
            let soon = self.draw.skewed(Duration::ZERO, AFTER_EDITS_WITHIN);
            let victim = match self.acting() {
                Some(master) if self.draw.one_in(2) => master,
                _ => at,
            };
            self.follow_up(soon, kind, victim);
        }
    }

    /// Proposes a random edit of the configuration at `node`. One edit in ten is based on an
    /// outdated revision.
    pub(crate) fn edit(&mut self, node: usize) {
        let Some(running) = self.machines[node].node.as_ref() else { return };
        let seen = running.committed().revision;
        let revision = if self.draw.one_in(10) { seen.saturating_sub(1) } else { seen };
        let mut seats = configs::seats(running.committed(), self.plan.size);
        let mut settings = configs::settings(running.committed());

        // Change one of three things: the members, the election settings (`customs`), or the whole
        // set of settings. The first two are changed only if `plan.churns` is set.
        if self.plan.churns && !self.draw.one_in(3) {
            self.change_seats(&mut seats);
        } else if self.plan.churns && self.is_stormy && self.draw.one_in(2) {
            self.change_customs(&mut settings.customs);
        } else {
            settings = self.draw.pick(&self.plan.settings);
        }

        self.propose(node, revision, &seats, settings);
    }

    pub(crate) fn shorten_timing(&mut self, node: usize) {
        let Some(running) = self.machines[node].node.as_ref() else { return };
        let seats = configs::seats(running.committed(), self.plan.size);
        let shortest = self.plan.settings.iter().min_by_key(|it| it.timing.dead_after());
        let settings = *shortest.expect("a plan has settings");
        self.propose(node, running.committed().revision, &seats, settings);
    }

    pub(crate) fn demote(&mut self, editor: usize, voter: usize) {
        let Some(running) = self.machines[editor].node.as_ref() else { return };
        let mut seats = configs::seats(running.committed(), self.plan.size);
        seats[voter].role = seats[voter].role.and(Some(MemberRole::Observer));
        let settings = configs::settings(running.committed());
        self.propose(editor, running.committed().revision, &seats, settings);
    }

    /// Proposes at `node` an edit of `revision` that results in these members and settings.
    fn propose(&mut self, node: usize, revision: u64, seats: &[Seat], settings: Settings) {
        let Some(running) = self.machines[node].node.as_ref() else { return };
        let config = Arc::clone(&running.committed().config);

        self.edits += 1;
        if let Some(document) = configs::seated(seats, settings, self.edits) {
            let mut document = configs::of_cluster(document, config.cluster, config.generation);
            // Three edits in four turn monitoring on, so that the run can have *caretakers* (N9). A
            // caretaker is a node that holds the lease only for monitoring, and runs no services.
            // One is elected if the master is lost while automatic failover is off.
            Arc::make_mut(&mut document.config).is_monitoring = !self.edits.is_multiple_of(4);
            self.ask(node, ClientRequest::Propose { revision, document });
        }
    }

    /// Simulates new monitoring data, which the lease owner replicates along with the
    /// configuration, as its *attachment*. In a run with monitoring, this happens on two calls out
    /// of three.
    pub(crate) fn attach(&mut self) {
        let is_due = self.plan.attaches && !self.draw.one_in(3);
        // A caretaker is a node that holds the lease in place of a lost master, only to keep
        // monitoring running. It runs no services.
        let is_caretaker = |node: &usize| {
            let Some(running) = self.machines[*node].node.as_ref() else { return false };
            running.held_lease().is_some() && running.state.other_incumbent().is_some()
        };
        let owner = self.acting().or_else(|| (0..self.plan.size).find(is_caretaker));
        if !is_due {
            return;
        }
        let Some(node) = owner else { return };
        let Some(running) = self.machines[node].node.as_ref() else { return };

        // The request counter makes each content unique.
        let content = self.requests.to_string().into();
        let document = configs::attach(running.committed(), Some(&content));
        self.ask(node, ClientRequest::Attach { document });
    }

    /// Toggles one random setting: automatic failover, whether a node is on standby, or whether a
    /// node is marked as out of sync. The last two are bit masks with one bit for each node.
    fn change_customs(&mut self, customs: &mut Customs) {
        let node_bit = 1 << self.draw.index(self.plan.size);
        match self.draw.below(3) {
            0 => customs.is_automatic = !customs.is_automatic,
            1 => customs.standby ^= node_bit,
            _ => customs.lagging ^= node_bit,
        }
    }

    /// Changes one node's entry in the configuration: gives it another role, adds or removes it, or
    /// lists its new disk. In one call out of five, changes two entries. The protocol must reject
    /// that if both changes affect the voters.
    fn change_seats(&mut self, seats: &mut [Seat]) {
        let changes = if self.draw.one_in(5) { 2 } else { 1 };
        for _ in 0..changes {
            let choices = [
                MemberRole::Voter,
                MemberRole::Voter,
                MemberRole::Observer,
                MemberRole::Observer,
                MemberRole::Witness,
            ];

            // Half of the time, pick a node that still has to become a voter.
            let unfinished: Vec<usize> =
                (0..seats.len()).filter(|n| self.lacks_vote(*n, seats)).collect();
            let node = if !unfinished.is_empty() && self.draw.one_in(2) {
                self.draw.pick(&unfinished)
            } else {
                self.draw.index(seats.len())
            };

            // If the node is missing from the configuration or has a new disk, usually add it as an
            // observer. Otherwise remove it, promote it, or give it a random role.
            let seat = &mut seats[node];
            let disk = self.disk_of(node);
            let is_listed = seat.role.is_some() && seat.disk == disk;
            *seat = if !is_listed && !self.draw.one_in(8) {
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

    /// Returns whether `seats` gives `node` no vote, or lists it with a disk that it has since
    /// replaced.
    fn lacks_vote(&self, node: usize, seats: &[Seat]) -> bool {
        let seat = seats[node];
        let votes = matches!(seat.role, Some(MemberRole::Voter | MemberRole::Witness));
        !votes || seat.disk != self.disk_of(node)
    }

    /// Sends `client_request` to the daemon on `node`, as a local client would. Returns the id of
    /// the request.
    pub(crate) fn ask(&mut self, node: usize, mut client_request: ClientRequest) -> RequestId {
        self.requests += 1;
        let request = RequestId(self.requests);

        if let ClientRequest::Propose { revision, document } = &mut client_request {
            // An edit keeps the data that is replicated along with the configuration (the
            // attachment), as it does in the real daemon.
            let running = self.machines[node].node.as_ref();
            let attachment = running.and_then(|node| node.durable().accepted.attached());
            *document = configs::attach(document, attachment);
            self.observe(&Fact::Asked { request, hash: document.hash });

            // Record the edit for the linearizability check.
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

    /// Reads the committed configuration from the acting master, where it cannot be stale, and
    /// records the read for the linearizability check.
    ///
    /// Skips the read if the master's daemon has restarted and only the programs of the previous
    /// daemon are still running.
    pub(crate) fn look_at_document(&mut self) {
        let acting = self.acting().and_then(|master| self.machines[master].node.as_ref());
        if let Some(master) = acting.filter(|master| master.state.safety.activity.is_acting()) {
            self.editing.looked(master.committed());
        }
    }
}
