//! The byline of a document: the user who asked this node for the edit, this node and the time; or
//! what the daemon did by itself.

use quorate_config::settings::users::{self, name_of};
use quorate_protocol::durable::Byline;
use quorate_protocol::types::NodeId;
use quorate_system::clock;

/// The byline of an edit that `user` requests from `node` now.
pub fn of(user: u32, node: &NodeId) -> Option<Byline> {
    let at_ms = clock::read().wall_ns / 1_000_000;
    let users = users::read("/etc/passwd");
    let named =
        name_of(&users, user).and_then(|name| Byline::new(&format!("{name}@{node}"), at_ms));
    // If the user has no name, its id is used.
    named.or_else(|| Byline::new(&format!("{user}@{node}"), at_ms))
}

/// The byline of an edit that `node` makes by itself now: `quorate: alpha promoted pi`.
pub fn of_daemon(node: &NodeId, action: &str) -> Option<Byline> {
    let at_ms = clock::read().wall_ns / 1_000_000;
    let whole = Byline::new(&format!("quorate: {node} {action}"), at_ms);
    // Two long names may not fit; the node alone does.
    whole.or_else(|| Byline::new(&format!("quorate: {node}"), at_ms))
}

/// The byline of an edit that a remote operator requests from `node` now: `operator:anna@alpha`. No
/// user's name contains a colon.
pub fn of_operator(name: &NodeId, node: &NodeId) -> Option<Byline> {
    let at_ms = clock::read().wall_ns / 1_000_000;
    let whole = Byline::new(&format!("operator:{name}@{node}"), at_ms);
    whole.or_else(|| Byline::new(&format!("operator:{name}"), at_ms))
}
