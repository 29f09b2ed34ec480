//! Routes edits of cluster.yaml to the master, and the results back to the client (R43).
//!
//! A node forwards the edit of a local client to the master. The master validates the edit,
//! replicates the new cluster.yaml, and replies.

use crate::data::durable::Document;
use crate::data::edit::{Edit, EditOutcome, EditReply, Rejection};
use crate::data::effects::ClientReply;
use crate::data::message::Message;
use crate::data::types::{Moment, NodeId, Nonce, RequestId, Term};
#[cfg(test)]
use crate::mutant;
use crate::mutant::Rule;
use crate::node::{Node, Role};
use crate::roles::edit_check;
use crate::roles::edit_tracker::{self, EditOrigin};

/// An edit that this node has forwarded to the master. A local client is waiting for the result.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ForwardedEdit {
    /// The client's request, to which the result is sent.
    request: RequestId,
    /// The nonce that the master's reply must echo.
    nonce: Nonce,
    /// The time at which the client is informed that the outcome is unknown.
    deadline: Moment,
}

impl ForwardedEdit {
    pub(crate) fn deadline(&self) -> Moment {
        self.deadline
    }
}

impl Node {
    /// Handles a local client's request to replace cluster.yaml with `document`. `revision` is the
    /// revision on which the edit is based. A node that is not master forwards the request.
    pub(crate) fn ask_edit(
        &mut self,
        now: Moment,
        request: RequestId,
        revision: u64,
        document: Document,
    ) {
        let asker = EditOrigin::Client(request);
        if matches!(self.role, Role::Master(_)) {
            return self.handle_edit(now, asker, revision, &document);
        }

        let Some((master, term)) = self.edit_recipient(now) else {
            let no_master = EditOutcome::Rejected(Rejection::NotMaster { master: None });
            return edit_tracker::reply(&mut self.state, &asker, no_master);
        };
        // A node forwards only one edit at a time.
        if self.forwarded_edit.is_some() {
            let pending = EditOutcome::Rejected(Rejection::EditPending);
            return edit_tracker::reply(&mut self.state, &asker, pending);
        }

        let nonce = self.state.nonce();
        let edit = Edit { term, nonce, revision, document };
        self.state.send(&master, Message::Edit(edit));
        let deadline = now.after(self.state.dead_after() * 2);
        self.forwarded_edit = Some(ForwardedEdit { request, nonce, deadline });
    }

    /// Handles the daemon's request to replace the attachment, the data that is replicated along
    /// with cluster.yaml. Unlike an edit, this request is never forwarded to the master (R78).
    pub(crate) fn ask_attach(&mut self, now: Moment, request: RequestId, document: Document) {
        let asker = EditOrigin::Client(request);
        let Role::Master(master) = &mut self.role else {
            let no_master = EditOutcome::Rejected(Rejection::NotMaster { master: None });
            return edit_tracker::reply(&mut self.state, &asker, no_master);
        };

        // Reject changes to the attachment while a handover is planned. A handover waits until all
        // changes are committed, so a stream of new changes would keep delaying it.
        let is_busy = !master.is_settled() || master.plan.is_some();
        let validated = if is_busy {
            Err(Rejection::EditPending)
        } else if master.held_until(&self.state).is_some() || master.awaits_record(&self.state, now)
        {
            // This node may commit the change in two cases: it holds the lease, or it is shutting
            // down and must commit that its services have stopped (R169).
            edit_check::validate_attachment(&self.state, document)
        } else {
            Err(Rejection::NotMaster { master: None })
        };

        master.decide_edit(&mut self.state, asker, validated, now);
    }

    /// Returns the node that decides on edits, and its term. This is normally the master. While a
    /// maintenance stops all services, it is the winner of the last election, which does not act as
    /// master (R77).
    fn edit_recipient(&self, now: Moment) -> Option<(NodeId, Term)> {
        if let Some(master) = &self.cluster_view.master {
            return Some((master.id.clone(), master.term));
        }

        if !self.state.is_suspended() {
            return None;
        }
        // During the maintenance, the election winner does not announce itself as master. It still
        // sends heartbeats, so it is the node that this node has promised to support.
        let promise = self.state.running_promise(now)?;
        Some((promise.master.clone(), promise.term))
    }

    /// Handles an operator's edit that another node has forwarded.
    pub(crate) fn on_edit(&mut self, now: Moment, from: &NodeId, edit: &Edit) {
        let asker = EditOrigin::Peer(from.clone(), edit.nonce);
        let known_outcome = match &self.role {
            Role::Master(master) if master.term() == edit.term => {
                // The message may be a duplicate (R43). If the edit is still pending, the reply
                // follows later. If it has been decided, repeat the outcome.
                if master.edit_tracker().is_pending(&asker) && self.state.keeps(Rule::EditOnce) {
                    return;
                }
                let outcome = master.edit_tracker().recall(&asker);
                #[cfg(test)]
                let outcome = mutant::recalled_outcome(&self.state, outcome);
                outcome
            }
            Role::Follower(_) | Role::Candidate(_) | Role::Master(_) => {
                Some(self.outcome_in_other_term(&asker, edit.term))
            }
        };

        match known_outcome {
            Some(outcome) => edit_tracker::reply(&mut self.state, &asker, outcome),
            None => self.handle_edit(now, asker, edit.revision, &edit.document),
        }
    }

    /// Returns the outcome of an edit that `asker` has addressed to `term`, of which this node is not
    /// the master now.
    ///
    /// The sender may not know yet that a mastership has ended. If that mastership never received the
    /// edit, it is rejected, so that the client can repeat it. For any other term a rejection could
    /// be untrue, because the message may be a duplicate of one that was already applied.
    fn outcome_in_other_term(&self, asker: &EditOrigin, term: Term) -> EditOutcome {
        match &self.former_edits {
            Some((former_term, edits)) if *former_term == term => {
                let no_master = EditOutcome::Rejected(Rejection::NotMaster { master: None });
                edits.recall(asker).unwrap_or(no_master)
            }
            Some(_) | None => EditOutcome::Unknown,
        }
    }

    /// Validates an edit on the master, and either rejects it or begins to replicate it.
    fn handle_edit(&mut self, now: Moment, asker: EditOrigin, revision: u64, document: &Document) {
        let Role::Master(master) = &mut self.role else { return };
        let master_context = master.master_context(&self.state, &document.config.members, now);
        let editor = match &asker {
            EditOrigin::Client(_) => &self.state.me,
            EditOrigin::Peer(from, _) => from,
        };

        let validated =
            edit_check::validate(&master_context, &self.state, editor, revision, document, now);
        if let Err(Rejection::LeaseTooShort) = &validated
            && let Some(adaptive) = &mut self.state.adaptive
        {
            // The edit was rejected because the current lease is too short. Switch the adaptive
            // timing back to its longest lease, so that the edit can succeed when the daemon
            // retries it.
            adaptive.learn_again(now);
        }

        master.decide_edit(&mut self.state, asker, validated, now);
    }

    /// Passes the master's reply on to the client, if it answers the edit that this node has
    /// forwarded.
    pub(crate) fn on_edit_reply(&mut self, reply: EditReply) {
        if let Some(edit) = &self.forwarded_edit
            && edit.nonce == reply.nonce
        {
            self.end_forwarded_edit(reply.outcome);
        }
    }

    /// Reports an unknown outcome to the client if the master has not replied by the deadline.
    pub(crate) fn expire_forwarded_edit(&mut self, now: Moment) {
        if let Some(edit) = &self.forwarded_edit
            && now.has_surely_reached(edit.deadline)
        {
            self.end_forwarded_edit(EditOutcome::Unknown);
        }
    }

    fn end_forwarded_edit(&mut self, outcome: EditOutcome) {
        if let Some(ForwardedEdit { request, .. }) = self.forwarded_edit.take() {
            self.state.effects.answers.push((request, ClientReply::Edited(outcome)));
        }
    }
}
