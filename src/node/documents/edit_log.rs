//! Describes an operator's edit of cluster.yaml in one line, for the log of every node.

use quorate_protocol::durable::{Byline, Document};
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::{names, review};
use quorate_setup::author;
use quorate_storage::EXPORT_FILE;

/// Returns the line about the edit from `old` to `new`, or `None` if no operator has made one.
pub(crate) fn line(old: &Document, new: &Document) -> Option<String> {
    if new.revision <= old.revision || new.byline.as_ref().is_some_and(author::is_daemon) {
        return None;
    }

    let author = new.byline.as_ref().map_or("an unknown user", Byline::author);
    let mut line = format!("{EXPORT_FILE} revision {}, by {author}", new.revision);
    if new.revision > old.revision + 1 {
        line += &format!(", compared with revision {}", old.revision);
    }
    Some(format!("{line}: {}", summary(old, new)))
}

fn summary(old: &Document, new: &Document) -> String {
    let changes = review::changes(ClusterDocument::of(old), ClusterDocument::of(new));
    if changes.is_empty() {
        return "no setting has changed".to_owned();
    }

    let changes: Vec<_> = changes.iter().map(ToString::to_string).collect();
    names::abridged(&changes.iter().map(String::as_str).collect::<Vec<_>>(), changes.len())
}
