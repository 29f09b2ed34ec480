//! Records the edits of a run as the clients saw them, for the external linearizability checker.

use std::collections::BTreeMap;

use crate::durable::Document;
use crate::edit::Rejection;
use crate::effects::{ClientReply, EditOutcome};
use crate::tests::linearizability::checker::{Edit, Look, Outcome, Record, Text};
use crate::types::RequestId;

/// The history of a run's edits, and of the reads of the acting master's cluster configuration.
pub(crate) struct Editing {
    /// The revision and content with which the cluster was founded.
    before: Text,
    /// The edits so far. An edit without a reply has the same time in `asked` and `answered`.
    edits: BTreeMap<RequestId, Edit>,
    /// The reads so far.
    looks: Vec<Look>,
    /// A logical clock that counts requests, replies and reads. It orders even those that happen at
    /// the same simulated time.
    moments: u64,
}

/// Returns the revision of `document`, and the tag that identifies its content.
fn text(document: &Document) -> Text {
    (document.revision, content_tag(document))
}

/// Returns the string by which the checker tells the contents of two configurations apart.
fn content_tag(document: &Document) -> String {
    document.body_hash().to_string()
}

impl Editing {
    /// Returns an empty history for a cluster that was founded with the configuration `founded`.
    pub(crate) fn of(founded: &Document) -> Self {
        Self { before: text(founded), edits: BTreeMap::new(), looks: Vec::new(), moments: 0 }
    }

    fn next_moment(&mut self) -> u64 {
        self.moments += 1;
        self.moments
    }

    /// Records that a client has asked to replace `revision` of the configuration with `document`.
    /// `seen` is the configuration that the client had read beforehand, if any.
    pub(crate) fn asked(
        &mut self,
        request: RequestId,
        seen: Option<&Document>,
        revision: u64,
        document: &Document,
    ) {
        let asked = self.next_moment();
        // The edit replaces `revision`. Record the content that the client saw in that revision.
        // There is none if the client read nothing, or read a different revision.
        let base = seen.filter(|seen| seen.revision == revision).map(content_tag);
        let over = (revision, base);
        let tag = content_tag(document);

        let edit = Edit { asked, answered: asked, over, tag, outcome: Outcome::Unknown };
        self.edits.insert(request, edit);
    }

    /// Records the reply that a client received to its edit.
    pub(crate) fn answered(&mut self, request: RequestId, answer: &ClientReply) {
        let answered = self.next_moment();
        let Some(edit) = self.edits.get_mut(&request) else { return };
        let ClientReply::Edited(outcome) = answer else { return };

        edit.answered = answered;
        edit.outcome = match outcome {
            EditOutcome::Committed { revision, .. } => Outcome::Committed(*revision),
            EditOutcome::Rejected(Rejection::RevisionMoved { now }) => Outcome::Moved(*now),
            EditOutcome::Rejected(_) => Outcome::Refused,
            EditOutcome::Unknown => Outcome::Unknown,
        };
    }

    /// Returns whether any edit is still waiting for its reply.
    pub(crate) fn is_open(&self) -> bool {
        self.edits.values().any(|edit| edit.answered == edit.asked)
    }

    /// Records a read of `document`, which is the acting master's committed configuration.
    pub(crate) fn looked(&mut self, document: &Document) {
        let at = self.next_moment();
        self.looks.push(Look { at, seen: text(document) });
    }

    /// Returns the whole history in the form that the checker takes.
    pub(crate) fn record(&self) -> Record {
        let edits = self.edits.values().cloned().collect();
        Record { before: self.before.clone(), edits, looks: self.looks.clone() }
    }
}
