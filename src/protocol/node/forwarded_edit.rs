//! Edits on their way to the master and back (R43).
//!
//! A node forwards the edit of a local client to the master. The master decides, replicates the
//! document, and replies.

use crate::data::durable::Document;
use crate::data::edit::{Edit, EditOutcome, EditReply, Rejection};
use crate::data::effects::ClientReply;
use crate::data::message::Message;
use crate::data::types::{Moment, NodeId, Nonce, RequestId, Term};
use crate::mutant::Rule;
use crate::node::{Node, Role};
use crate::roles::edit_check;
use crate::roles::edit_tracker::{self, EditOrigin};

/// An edit that was forwarded, and for which a local client waits.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ForwardedEdit {
    request: RequestId,
    nonce: Nonce,
    deadline: Moment,
}

impl ForwardedEdit {
    pub(crate) fn deadline(&self) -> Moment {
        self.deadline
    }
}

impl Node {
    /// A local client requests that the document become this one.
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
        let Some((master, term)) = self.editor(now) else {
            let nobody = EditOutcome::Rejected(Rejection::NotMaster { master: None });
            return edit_tracker::reply(&mut self.voter, &asker, nobody);
        };
        if self.forwarded_edit.is_some() {
            let pending = EditOutcome::Rejected(Rejection::EditPending);
            return edit_tracker::reply(&mut self.voter, &asker, pending);
        }
        let nonce = self.voter.nonce();
        let edit = Edit { term, nonce, revision, document };
        self.voter.send(&master, Message::Edit(edit));
        let deadline = now.after(self.voter.dead_after() * 2);
        self.forwarded_edit = Some(ForwardedEdit { request, nonce, deadline });
    }

    /// The daemon requests another attachment. Unlike an edit, this is never forwarded (R78).
    pub(crate) fn ask_attach(&mut self, now: Moment, request: RequestId, document: Document) {
        let asker = EditOrigin::Client(request);
        let Role::Master(master) = &mut self.role else {
            let nobody = EditOutcome::Rejected(Rejection::NotMaster { master: None });
            return edit_tracker::reply(&mut self.voter, &asker, nobody);
        };
        // A handover waits for a settled document, so attachments must not keep it waiting.
        let validated = if !master.is_settled() || master.plan.is_some() {
            Err(Rejection::EditPending)
        } else if master.held_until(&self.voter).is_some() || master.awaits_record(&self.voter, now)
        {
            edit_check::validate_attachment(&self.voter, document)
        } else {
            Err(Rejection::NotMaster { master: None })
        };
        master.decide_edit(&mut self.voter, asker, validated, now);
    }

    /// The node that decides about edits, and its term: the master. While everything is suspended,
    /// that is the winner of the last election, which does not act (R77).
    fn editor(&self, now: Moment) -> Option<(NodeId, Term)> {
        if let Some(master) = &self.cluster_view.master {
            return Some((master.id.clone(), master.term));
        }
        if !self.voter.is_suspended() {
            return None;
        }
        let promise = self.voter.running_promise(now)?;
        Some((promise.holder.clone(), promise.term))
    }

    /// Another node forwards an operator's edit. A node that does not lead the term of the message
    /// cannot know the outcome, because the message may have arrived twice.
    pub(crate) fn on_edit(&mut self, now: Moment, from: &NodeId, edit: &Edit) {
        let asker = EditOrigin::Peer(from.clone(), edit.nonce);
        let known = match &self.role {
            Role::Master(master) if master.term() == edit.term => {
                if master.edit_tracker().is_pending(&asker) && self.voter.keeps(Rule::EditOnce) {
                    return;
                }
                if self.voter.keeps(Rule::EditOnce) {
                    master.edit_tracker().recall(&asker)
                } else {
                    None
                }
            }
            Role::Follower(_) | Role::Candidate(_) | Role::Master(_) => Some(EditOutcome::Unknown),
        };
        match known {
            Some(outcome) => edit_tracker::reply(&mut self.voter, &asker, outcome),
            None => self.handle_edit(now, asker, edit.revision, &edit.document),
        }
    }

    fn handle_edit(&mut self, now: Moment, asker: EditOrigin, revision: u64, document: &Document) {
        let Role::Master(master) = &mut self.role else { return };
        let master_context = master.master_context(&self.voter, &document.config.members);
        let editor = match &asker {
            EditOrigin::Client(_) => &self.voter.me,
            EditOrigin::Peer(from, _) => from,
        };
        let validated =
            edit_check::validate(&master_context, &self.voter, editor, revision, document, now);
        if let Err(Rejection::LeaseTooShort) = &validated
            && let Some(adaptive) = &mut self.voter.adaptive
        {
            // The daemon tries again when the lease has grown.
            adaptive.learn_again(now);
        }
        master.decide_edit(&mut self.voter, asker, validated, now);
    }

    pub(crate) fn on_edit_reply(&mut self, reply: EditReply) {
        if let Some(edit) = &self.forwarded_edit
            && edit.nonce == reply.nonce
        {
            self.end_forwarded_edit(reply.outcome);
        }
    }

    /// If no reply can be expected any more, the client is told that the outcome is unknown.
    pub(crate) fn expire_forwarded_edit(&mut self, now: Moment) {
        if let Some(edit) = &self.forwarded_edit
            && now.has_surely_reached(edit.deadline)
        {
            self.end_forwarded_edit(EditOutcome::Unknown);
        }
    }

    fn end_forwarded_edit(&mut self, outcome: EditOutcome) {
        if let Some(ForwardedEdit { request, .. }) = self.forwarded_edit.take() {
            self.voter.effects.answers.push((request, ClientReply::Edited(outcome)));
        }
    }
}
