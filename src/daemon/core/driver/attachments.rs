//! The attachment of the document (R78): edits that keep it, and news of every change.

use std::time::Duration;

use super::{Core, Driver};
use crate::protocol::durable::Document;
use crate::protocol::effects::{ClientReply, ClientRequest, EditOutcome, Rejection};
use crate::protocol::types::Position;
use crate::system::clock::pause;
use crate::system::poll::Deadline;
use crate::wire::attachment;

/// How long an edit waits for a moment between two attachments.
const EDIT_RETRY_FOR: Duration = Duration::from_secs(3);
const EDIT_RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Who is told of each committed document, and the last one that it was told of.
pub(super) struct CommitListener {
    told: Position,
    tell: Box<dyn Fn(&Document) + Send>,
}

impl Driver {
    /// Proposes an edit that is based on `revision`, and waits for its outcome; none if that is not
    /// known in time. `document` gets the present attachment.
    pub fn propose(&self, revision: u64, document: &mut Document) -> Option<ClientReply> {
        let [pending, too_short] = [Rejection::EditPending, Rejection::LeaseTooShort]
            .map(|why| Some(ClientReply::Edited(EditOutcome::Rejected(why))));
        let deadline = Deadline::after(EDIT_RETRY_FOR);
        loop {
            match attachment::attach(document, self.accepted().attached()) {
                Ok(whole) => *document = whole,
                Err(error) => {
                    log::warn!("with the incident record, an edit would be {error}");
                    return pending;
                }
            }
            let proposal = ClientRequest::Propose { revision, document: document.clone() };
            let reply = self.outcome_of(proposal);
            let has_attachment = || document.attached().or(self.accepted().attached()).is_some();
            // An adapting lease grows when an edit needs that (R82).
            let adapts = || self.committed().config.timing.adapt().is_some();
            let may_pass = reply == pending && has_attachment() || reply == too_short && adapts();
            if !may_pass || deadline.has_passed() {
                if reply == too_short && document.config.timing == self.committed().config.timing {
                    // The edit is not at fault: the master is losing its majority.
                    let why = Rejection::NotMaster { master: None };
                    return Some(ClientReply::Edited(EditOutcome::Rejected(why)));
                }
                return reply;
            }
            pause(EDIT_RETRY_PAUSE);
        }
    }

    /// Calls `tell` with the committed document, now and whenever its position changes. It runs
    /// under the lock, before clients learn of the commit, and must not block.
    pub fn on_commit(&self, tell: impl Fn(&Document) + Send + 'static) {
        let mut core = self.lock();
        tell(core.node.committed());
        let told = core.node.committed().position;
        core.commit_listener = Some(CommitListener { told, tell: Box::new(tell) });
    }
}

impl Core {
    pub(super) fn announce_commit(&mut self) {
        let committed = self.node.committed();
        if let Some(listener) = &mut self.commit_listener
            && listener.told != committed.position
        {
            listener.told = committed.position;
            (listener.tell)(committed);
        }
    }
}
