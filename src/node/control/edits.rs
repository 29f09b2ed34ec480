//! Handles a client's edit of cluster.yaml: restores masked secrets, records the author, reviews
//! the edit, and proposes it to the master.

use std::os::unix::net::UnixStream;

use quorate_protocol::durable::{Byline, Document};
use quorate_protocol::types::NodeId;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::edited::EditedDocument;
use quorate_settings::review::review;
use quorate_setup::author;
use quorate_system::clock;
use quorate_system::peer_credentials::Credentials;
use quorate_wire::control::Response;

use super::{Control, refusal, report};
use crate::control::operators::RemoteCaller;
use crate::documents::voter_support;

impl Control {
    /// Handles a client's request to replace `revision` of cluster.yaml with `body`.
    pub(super) fn edit_of_client(
        &self,
        stream: &UnixStream,
        remote: Option<&RemoteCaller>,
        revision: u64,
        body: &str,
    ) -> Response {
        let byline = self.byline(stream, remote);
        let operator = remote.map(|it| byline.as_ref().map_or(it.name.as_str(), Byline::author));
        let checked = self.checked_edit(revision, body, operator);
        self.propose_edit(checked, byline)
    }

    /// Edits cluster.yaml on behalf of `operator`, without checking permissions. The web interface
    /// uses this to store an operator's own password.
    pub fn edit_as(&self, operator: &NodeId, revision: u64, body: &str) -> Response {
        let byline = author::of_operator(operator, self.driver.name());
        self.propose_edit(self.checked_edit(revision, body, None), byline)
    }

    /// Validates and reviews `body` as the cluster.yaml that replaces `revision`. Every node
    /// validates the file again when it receives it, but only an error found here can be reported
    /// to the client in detail. `operator` names the client if it is remote.
    fn checked_edit(
        &self,
        revision: u64,
        body: &str,
        operator: Option<&str>,
    ) -> Result<Document, String> {
        let committed = self.driver.committed();
        let old = ClusterDocument::of(&committed);
        let mut edited = EditedDocument::of_proposal(old, body).map_err(|it| it.to_string())?;

        // Each standby or maintenance entry in cluster.yaml names its author, and a client could
        // forge that name. So overwrite it with the authenticated operator, in every such entry
        // that the edit changes.
        if let Some(operator) = operator {
            let stamps = author::stamp_overrides(&edited.document.config, &old.config, operator);
            edited = edited.amended(&stamps).map_err(|it| it.to_string())?;
        }

        // The master rejects an edit of an earlier revision, and the client can then repeat it. A
        // refusal would blame that edit for undoing the newer ones.
        if revision >= committed.revision {
            review(old, &edited, clock::wall_ms()).accepted().map_err(|it| it.to_string())?;
        }

        let document = edited.document.into_revision(committed.position, revision);
        voter_support::check_edit(&self.driver, &committed, &document)?;
        Ok(document)
    }

    /// Proposes the result of `checked_edit` with its author, or refuses it.
    fn propose_edit(&self, checked: Result<Document, String>, byline: Option<Byline>) -> Response {
        let mut document = match checked {
            Ok(document) => Document { byline, ..document },
            Err(why) => return refusal(&why),
        };
        let answer = self.driver.propose(document.revision, &mut document);
        let report = report::edit(answer.as_ref());
        Response::Edit(report::edit_advised(report, || self.driver.view()))
    }

    /// Returns the author to record for an edit: the remote operator, or else the local user.
    /// Returns `None` if the peer credentials are unavailable, in which case the edit has no
    /// author.
    pub(super) fn byline(
        &self,
        stream: &UnixStream,
        remote: Option<&RemoteCaller>,
    ) -> Option<Byline> {
        match remote {
            Some(caller) => author::of_operator(&caller.name, self.driver.name()),
            None => author::of(Credentials::of_peer(stream).ok()?.user, self.driver.name()),
        }
    }
}
