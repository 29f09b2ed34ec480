//! Fuzz targets for `quorate import`. Whatever it prints must be valid for quorate.
//!
//! The files, scripts and variables that an input refers to are ignored. The importers still read
//! the host name, the list of users and the time zone database.

use quorate_cli::terminal::console::Console;
use quorate_cli::terminal::style::Style;

use super::assert_speakable;

pub(super) mod keepalived;
pub(super) mod monitors;

/// Returns the output of the import, or `None` if `bytes` are rejected.
fn import(bytes: &[u8]) -> Option<String> {
    let text = quorate_settings::text(bytes, "").ok()?;
    let mut out = Vec::new();
    let mut err = Vec::new();
    let mut console = Console { out: &mut out, err: &mut err, style: Style::PLAIN, outlet: None };
    let outcome = quorate_import::import_text(&text, &mut console);

    String::from_utf8_lossy(&err).lines().for_each(assert_speakable);
    if let Err(failure) = outcome {
        assert!(out.is_empty() && !failure.message.is_empty());
        return None;
    }

    let printed = String::from_utf8(out).expect("the output is UTF-8");
    assert!(!printed.contains(|c: char| c.is_control() && c != '\n'), "{printed:?}");
    Some(printed)
}

/// Returns a cluster.yaml of one node that ends with `lines`.
fn cluster_with(lines: &str) -> String {
    let id = "a".repeat(32);
    let node = format!("{{id: a, address: \"a:1\", key: \"SHA256:{id}{id}\", storage: {id}}}");
    format!("cluster: shop\nid: {id}\nnodes: [{node}]\n{lines}")
}

/// Splits a file of seeds at its empty lines. Short seeds make the search many times faster.
fn paragraphs(text: &str) -> Vec<Vec<u8>> {
    text.split("\n\n").map(Vec::from).collect()
}
