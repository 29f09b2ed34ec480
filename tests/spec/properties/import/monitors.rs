//! Fuzz targets for the importers of monitoring tools, with their conditions, templates and
//! schedules. The targets differ only in their seeds and dictionaries.

use quorate_monitor::settings::fragment;
use test_common::documents::yaml_text;

use super::super::Target;
use super::{cluster_with, import, paragraphs};

pub(crate) const GATUS: Target = Target {
    name: "gatus",
    check,
    seeds: || paragraphs(include_str!("seeds/gatus.txt")),
    words: &[
        "[BODY]", "[STATUS]", " == ", " != ", " <= ", " >= ", " < ", " > ", "len(", "has(", "any(",
        "pat(", ")", "*", "[0]", "${A}", "${A:-", "é", "-", "1e19", "99999999", "\\n", "\\e",
    ],
};

/// A backup of uptime-kuma, or the rows of its database as sqlite3 prints them.
pub(crate) const KUMA: Target = Target {
    name: "kuma",
    check,
    seeds: || paragraphs(include_str!("seeds/kuma.txt")),
    words: &[
        "{{", "}}", "{%", "-%}", "null", "true", "[]", "$count(", "!=", ">=", "contains", "é", "-",
        "1e19", "99999999", "\\n", "\\u001b",
    ],
};

/// Blackbox exporter, healthchecks.io, QUptime, lists of URLs and spreadsheets.
pub(crate) const OTHERS: Target = Target {
    name: "other_imports",
    check,
    seeds: || paragraphs(include_str!("seeds/other_imports.txt")),
    words: &[
        "{{", "-}}", "{{end}}", "(", "://", ",", ";", "\t", "|", "\"", "..", "~", "${1}", "é", "-",
        "1e19", "99999999", "\\n", "\\e",
    ],
};

/// Returns whether `bytes` were converted into checks or contacts. `--apply` must accept them all.
fn check(bytes: &[u8]) -> bool {
    let Some(printed) = import(bytes) else { return false };
    if printed.starts_with("# services/") {
        return false;
    }

    let merged = fragment::merge(&yaml_text(&cluster_with("")), &printed, "")
        .unwrap_or_else(|error| panic!("{error}\n{printed}"));
    let summary = printed.lines().next().expect("the output begins with a summary");
    assert!(summary.contains(&format!(": {} check", merged.checks.len())), "{printed}");
    assert!(summary.contains(&format!(" and {} contact", merged.contacts.len())), "{printed}");
    true
}
