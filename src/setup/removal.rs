//! The message of a node that was removed from its cluster.

use quorate_protocol::durable::Document;
use quorate_protocol::types::NodeId;

/// Returns the message that a removed node shows, or `None` if `accepted` still lists `node`.
pub fn removal(accepted: &Document, node: &NodeId) -> Option<String> {
    let Document { config, revision, .. } = accepted;
    config.members.find(node).is_none().then(|| {
        format!(
            "{node} was removed from cluster {}: revision {revision} of cluster.yaml does not have \
             it. To let it take part again, run quorate invite on a member; here stop the daemon, \
             run quorate init --renew, then quorate join - and paste the token",
            config.name
        )
    })
}
