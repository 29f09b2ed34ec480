//! Records who made an edit of cluster.yaml, and when.
//!
//! Each revision has a *byline*. It names the user or operator and the node that they used, or
//! describes what the daemon did on its own. This module also writes the author and the time into
//! standby and maintenance entries.

use quorate_protocol::durable::Byline;
use quorate_protocol::membership::{ClusterConfig, Override};
use quorate_protocol::types::NodeId;
use quorate_settings::yaml_edit::{YamlEdit, YamlValue};
use quorate_system::clock;
use quorate_system::users::{self, name_of};

/// Returns the byline for an edit that the local user with the id `user` is requesting on `node`.
pub fn of(user: u32, node: &NodeId) -> Option<Byline> {
    let at_ms = clock::read().wall_ns / 1_000_000;
    let users = users::read("/etc/passwd");
    let named =
        name_of(&users, user).and_then(|name| Byline::new(&format!("{name}@{node}"), at_ms));
    // Fall back to the numeric id if the user has no usable name.
    named.or_else(|| Byline::new(&format!("{user}@{node}"), at_ms))
}

/// Returns the byline for an edit that the daemon on `node` makes on its own, such as `quorate:
/// alpha promoted pi`.
pub fn of_daemon(node: &NodeId, action: &str) -> Option<Byline> {
    let at_ms = clock::read().wall_ns / 1_000_000;
    let full = Byline::new(&format!("quorate: {node} {action}"), at_ms);
    // With long names, the full text may exceed the length limit. The node's name alone always
    // fits.
    full.or_else(|| Byline::new(&format!("quorate: {node}"), at_ms))
}

pub fn is_daemon(byline: &Byline) -> bool {
    byline.author().starts_with("quorate: ")
}

/// Returns the byline for an edit that a remote operator is requesting on `node`, such as
/// `operator:anna@alpha`. This cannot be confused with a local user, because user names contain no
/// colon.
pub fn of_operator(name: &NodeId, node: &NodeId) -> Option<Byline> {
    let at_ms = clock::read().wall_ns / 1_000_000;
    let full = Byline::new(&format!("operator:{name}@{node}"), at_ms);
    // With long names, the full text may exceed the length limit of a byline. Omit the node's name
    // then.
    full.or_else(|| Byline::new(&format!("operator:{name}"), at_ms))
}

/// Returns the edits that write the real author and time into the `by` and `since` fields of each
/// new standby or maintenance entry of `wanted`. They replace what the client has written there.
///
/// `current` is the configuration before the edit. An entry in which only `until` changes keeps its
/// author.
pub fn stamp_overrides(
    wanted: &ClusterConfig,
    current: &ClusterConfig,
    author: &str,
) -> Vec<YamlEdit> {
    let mut edits = Vec::new();
    for member in wanted.members.all() {
        let Some(new) = &member.standby else { continue };
        let old = current.members.find(&member.id).and_then(|old| old.standby.as_ref());
        edits.extend(stamp_override(&["nodes", member.id.as_str(), "standby"], old, new, author));
    }

    if let Some(new) = &wanted.maintenance {
        edits.extend(stamp_override(&["maintenance"], current.maintenance.as_ref(), new, author));
    }
    edits
}

/// Returns the edits that write `author` and the time into the entry `new`, which is at `path`.
/// `old` is the entry that was at that path before the edit.
fn stamp_override(
    path: &[&str],
    old: Option<&Override>,
    new: &Override,
    author: &str,
) -> Vec<YamlEdit> {
    // Leave an entry such as `standby: true` as it is, because it states no author or time that
    // could be forged.
    if new.by.is_empty() && new.since.is_none() {
        return Vec::new();
    }

    // Leave the entry alone if its author (`by`) and time (`since`) are the same as in the `old`
    // entry. If the edit changes whether maintenance stops all services (`stops`), the entry counts
    // as new, so `old` is disregarded.
    let old = old.filter(|old| old.stops == new.stops);
    let is_stamp_unchanged = old.is_some_and(|old| old.by == new.by && old.since == new.since);
    if is_stamp_unchanged {
        return Vec::new();
    }

    // Choose the entry's `since` time. If the same author is only changing their own entry, keep
    // the original time. Otherwise use the current time.
    let since = old.filter(|old| *old.by == *author).and_then(|old| old.since);
    let since = clock::wall_text_of_seconds(since.unwrap_or_else(clock::wall_ms));

    let set = |key, value| YamlEdit::at(&[path, &[key]].concat(), Some(YamlValue::Text(value)));
    vec![set("by", author.to_owned()), set("since", since)]
}
