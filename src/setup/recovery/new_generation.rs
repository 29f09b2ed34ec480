//! Creates the cluster.yaml with which a cluster continues after a forced recovery.
//!
//! The old text is edited in a few places. It gets a new cluster id, generation number and starting
//! term, and a `forced` line that describes the recovery. Only the recovering node remains as a
//! member. Everything else is kept as it was written. The result is parsed again and verified.

use std::fmt::Write as _;

use quorate_protocol::membership::{ClusterConfig, Member};
use quorate_protocol::types::{ClusterId, Term};
use quorate_settings::cluster;

/// The top-level keys whose values belong to the old generation and are dropped. Some of them, such
/// as `id`, `generation` and `nodes`, are written again with new values.
const OLD_KEYS: [&str; 10] = [
    "id",
    "generation",
    "nodes",
    "forced",
    "invites",
    "maintenance",
    "version",
    "term",
    "updated_at",
    "updated_by",
];

/// The values that are written into the cluster.yaml of the new generation.
pub(super) struct Generation<'a> {
    pub(super) cluster: ClusterId,
    pub(super) number: u64,
    /// The first term of the new generation. It is written into cluster.yaml, so that nodes that
    /// are later initialized from the file start in this term too.
    pub(super) term: Term,
    /// The value of the `forced` key, which describes the recovery. It must be one sentence without
    /// double quotes.
    pub(super) forced: &'a str,
    /// The only member of the new generation.
    pub(super) only: &'a Member,
}

/// Returns the cluster.yaml of the generation `new`, made by editing the old text `body`. `old` is
/// the parsed form of `body`. An error explains why the text cannot be edited.
pub(super) fn next(
    body: &str,
    old: &ClusterConfig,
    new: &Generation<'_>,
) -> Result<String, String> {
    // Copy the text line by line. Each top-level key sets `is_kept`, which decides whether that key
    // and the lines nested under it are copied. The new values are inserted where the keys `id` and
    // `nodes` were.
    let mut text = String::new();
    let mut is_kept = true;
    for line in body.lines() {
        if let Some(key) = top_key(line) {
            // Keep a `maintenance` entry that has `stop: true`. Someone may be working on a shared
            // resource, and relies on the services staying stopped until an operator ends the
            // maintenance (R77).
            let is_kept_maintenance = key == "maintenance" && old.is_suspended();
            is_kept = is_kept_maintenance || !OLD_KEYS.contains(&key);

            if key == "id" {
                let Generation { cluster, number, term, forced, .. } = new;
                write!(
                    text,
                    "id: \"{cluster}\"\ngeneration: {number}\nterm: {term}\nforced: \"{forced}\"\n"
                )
                .expect("writing to a String succeeds");
            } else if key == "nodes" {
                let line = sole_node_line(new.only, body);
                writeln!(text, "nodes:\n{line}").expect("writing to a String succeeds");
            }
        }

        // Unindented comment lines are always kept.
        if is_kept || line.starts_with('#') {
            text.push_str(line);
            text.push('\n');
        }
    }

    // The edit works line by line and can miss unusual YAML, so verify the result.
    let parsed = cluster::parse_agreed(&text, "the new cluster.yaml").map_err(|e| e.to_string())?;
    let is_right = parsed.name == old.name
        && parsed.timing == old.timing
        && parsed.election == old.election
        && parsed.cluster == new.cluster
        && parsed.generation == new.number
        && parsed.maintenance == old.maintenance.clone().filter(|entry| entry.stops)
        && parsed.members.all().eq([new.only]);
    if is_right { Ok(text) } else { Err("it must have each key on a line of its own".to_owned()) }
}

/// Returns the line under `nodes:` for the only member. `body` is the old cluster.yaml.
fn sole_node_line(only: &Member, body: &str) -> String {
    let line = cluster::node_line(only);
    // With the setting `require_freshest`, only a node that is marked `in_sync` may be master. The
    // recovered cluster starts from this node's data, the best that is left, so this node gets the
    // mark.
    if body.contains("require_freshest") {
        line.replace(", key:", ", in_sync: true, key:")
    } else {
        line
    }
}

/// Returns the top-level key that begins on `line`, if there is one.
fn top_key(line: &str) -> Option<&str> {
    let is_at_margin =
        line.starts_with(|c: char| c.is_ascii_alphabetic() || matches!(c, '"' | '\''));
    if !is_at_margin {
        return None;
    }
    let (key, _) = line.split_once(':')?;
    Some(key.trim().trim_matches(['"', '\'']))
}
