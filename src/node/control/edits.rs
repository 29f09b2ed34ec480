//! Handles a client's edit of cluster.yaml: restores masked secrets, records the author, validates
//! the text, and proposes it to the master.

use std::os::unix::net::UnixStream;

use quorate_protocol::durable::Byline;
use quorate_protocol::types::NodeId;
use quorate_settings::{cluster, masks};
use quorate_system::peer_credentials::Credentials;
use quorate_system::time_zone;
use quorate_wire::control::Response;

use super::{Control, refusal, report};
use crate::control::operators::RemoteCaller;
use crate::documents::voter_support;
use crate::membership::author;

impl Control {
    /// Handles a client's request to replace `revision` of cluster.yaml with `body`.
    pub(super) fn edit_of_client(
        &self,
        stream: &UnixStream,
        remote: Option<&RemoteCaller>,
        revision: u64,
        body: &str,
    ) -> Response {
        let committed = self.driver.committed();
        let byline = self.byline(stream, remote);

        // If the client may not see secrets, its text has placeholders (masks) in their place. Put
        // the real secrets back.
        let body = masks::restored(body, &committed.body);
        let Some(caller) = remote else { return self.edit(byline, revision, &body) };

        // Each standby or maintenance entry in cluster.yaml names its author, and a client could
        // forge that name. So overwrite it with the authenticated operator, in every such entry
        // that the edit changes.
        let name = byline.as_ref().map_or(caller.name.as_str(), Byline::author);
        match author::stamp_overrides(&body, &committed.config, name) {
            Ok(body) => self.edit(byline, revision, &body),
            Err(error) => refusal(&error.to_string()),
        }
    }

    /// Edits cluster.yaml on behalf of `operator`, without checking permissions. The web interface
    /// uses this to store an operator's own password.
    pub fn edit_as(&self, operator: &NodeId, revision: u64, body: &str) -> Response {
        self.edit(author::of_operator(operator, self.driver.name()), revision, body)
    }

    /// Validates `body`, and proposes it as the cluster.yaml that replaces `revision`. Every node
    /// validates the file again when it receives it, but only an error found here can be reported
    /// to the client in detail.
    fn edit(&self, byline: Option<Byline>, revision: u64, body: &str) -> Response {
        let committed = self.driver.committed();
        let parsed =
            cluster::document_and_zones(body, "cluster.yaml", committed.position, revision);
        let checked = parsed.and_then(|(document, zones)| {
            zones.check(&committed.body, body, "cluster.yaml", time_zone::is_unknown)?;
            Ok(document)
        });
        let mut document = match checked {
            Ok(document) => document,
            Err(problem) => return refusal(&problem.to_string()),
        };

        if let Err(why) = voter_support::check_edit(&self.driver, &committed, &document) {
            return refusal(&why);
        }

        document.byline = byline;
        let answer = self.driver.propose(revision, &mut document);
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
