//! Creates the cluster.yaml of a new generation from the old text: new ids, a single node, the
//! first term and a `forced` mark. Everything else stays as it was written. The result is parsed
//! again and compared.

use std::fmt::Write as _;

use quorate_config::settings::cluster;
use quorate_protocol::membership::{ClusterConfig, Member};
use quorate_protocol::types::{ClusterId, Term};

/// Keys that belong to the old generation; the first three return with other values.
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

/// The values of the new generation.
pub(super) struct Generation<'a> {
    pub(super) cluster: ClusterId,
    pub(super) number: u64,
    /// Its first term, for nodes that are initialized with the text later.
    pub(super) term: Term,
    /// The reason, in one sentence without a double quote.
    pub(super) forced: &'a str,
    pub(super) only: &'a Member,
}

/// The text of `new`, made from `body`, whose parsed form is `old`; or why that is impossible.
pub(super) fn next(
    body: &str,
    old: &ClusterConfig,
    new: &Generation<'_>,
) -> Result<String, String> {
    let mut text = String::new();
    let mut is_kept = true;
    for line in body.lines() {
        if let Some(key) = top_key(line) {
            // Work on a shared resource relies on `stop: true` until somebody ends it (R77).
            is_kept = !OLD_KEYS.contains(&key) || key == "maintenance" && old.is_suspended();
            if key == "id" {
                let Generation { cluster, number, term, forced, .. } = new;
                write!(
                    text,
                    "id: \"{cluster}\"\ngeneration: {number}\nterm: {term}\nforced: \"{forced}\"\n"
                )
                .expect("writing to a String succeeds");
            } else if key == "nodes" {
                // If only the freshest node may lead, the best survivor is that.
                let line = cluster::node_line(new.only);
                let line = if body.contains("require_freshest") {
                    line.replace(", key:", ", in_sync: true, key:")
                } else {
                    line
                };
                writeln!(text, "nodes:\n{line}").expect("writing to a String succeeds");
            }
        }
        // Lines at the margin that are not keys are comments, and are kept.
        if is_kept || line.starts_with('#') {
            text.push_str(line);
            text.push('\n');
        }
    }
    let made = cluster::parse_agreed(&text, "the new cluster.yaml").map_err(|e| e.to_string())?;
    let is_right = made.name == old.name
        && made.timing == old.timing
        && made.election == old.election
        && (made.cluster, made.generation) == (new.cluster, new.number)
        && made.maintenance == old.maintenance.clone().filter(|entry| entry.stops)
        && made.members.all().eq([new.only]);
    if is_right { Ok(text) } else { Err("it must have each key on a line of its own".to_owned()) }
}

/// The top-level key that begins on this line.
fn top_key(line: &str) -> Option<&str> {
    let is_at_margin =
        line.starts_with(|c: char| c.is_ascii_alphabetic() || matches!(c, '"' | '\''));
    if !is_at_margin {
        return None;
    }
    let (key, _) = line.split_once(':')?;
    Some(key.trim().trim_matches(['"', '\'']))
}
