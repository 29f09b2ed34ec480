//! The byline of a document: the user who asked this node for the edit, this node and the time; or
//! what the daemon did by itself. Also the same facts in a standby or a maintenance.

use quorate_config::settings::cluster;
use quorate_config::settings::users::{self, name_of};
use quorate_config::settings::yaml_edit::{self, YamlEdit, YamlEditError, YamlValue};
use quorate_protocol::durable::Byline;
use quorate_protocol::membership::ClusterConfig;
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
pub(crate) fn of_daemon(node: &NodeId, action: &str) -> Option<Byline> {
    let at_ms = clock::read().wall_ns / 1_000_000;
    let whole = Byline::new(&format!("quorate: {node} {action}"), at_ms);
    // Two long names may not fit; the node alone does.
    whole.or_else(|| Byline::new(&format!("quorate: {node}"), at_ms))
}

/// The byline of an edit that a remote operator requests from `node` now: `operator:anna@alpha`. No
/// user's name contains a colon.
pub(crate) fn of_operator(name: &NodeId, node: &NodeId) -> Option<Byline> {
    let at_ms = clock::read().wall_ns / 1_000_000;
    let whole = Byline::new(&format!("operator:{name}@{node}"), at_ms);
    whole.or_else(|| Byline::new(&format!("operator:{name}"), at_ms))
}

/// `body` with the true `by` and `since` in each standby and maintenance that it sets anew, whatever
/// the client has written there. An override of which only `until` changes keeps its author.
pub(crate) fn stamp_overrides(
    body: &str,
    present: &ClusterConfig,
    author: &str,
) -> Result<String, YamlEditError> {
    // The caller refuses an invalid text, with the location of the error.
    let Ok(wanted) = cluster::parse(body, "cluster.yaml") else { return Ok(body.to_owned()) };
    let standbys = wanted.members.all().map(|member| {
        let old = present.members.find(&member.id).and_then(|it| it.standby.as_ref());
        (vec!["nodes", member.id.as_str(), "standby"], old, &member.standby)
    });
    let maintenance = (vec!["maintenance"], present.maintenance.as_ref(), &wanted.maintenance);
    let mut text = body.to_owned();
    for (path, old, new) in standbys.chain([maintenance]) {
        // A plain `true` makes no claim.
        let Some(new) = new.as_ref().filter(|it| !it.by.is_empty() || it.since.is_some()) else {
            continue;
        };
        let old = old.filter(|old| old.stops == new.stops);
        if old.is_some_and(|old| old.by == new.by && old.since == new.since) {
            continue;
        }
        let since = old.filter(|old| *old.by == *author).and_then(|old| old.since);
        let since = clock::wall_text_of_seconds(since.unwrap_or_else(clock::wall_ms));
        for (key, value) in [("by", author.to_owned()), ("since", since)] {
            let edit = YamlEdit::at(&[&path[..], &[key]].concat(), Some(YamlValue::Text(value)));
            text = yaml_edit::apply_edit(&text, &edit)?;
        }
    }
    Ok(text)
}
