//! node.yaml and cluster.yaml: what is accepted, and the messages for mistakes.

mod beats;
pub(crate) mod checks;
mod cluster;
mod hooks;
mod hostile;
mod keys;
mod node;
mod paths;
mod yaml_edit;
mod references;
mod probes;
pub(crate) mod saved;
mod service;
mod spelling;
mod merging;
mod fragments;
mod values;

pub(super) use crate::support::documents::SHOP;
use quorate_config::settings::ConfigError;

/// `SHOP` with the only `old` in it replaced.
fn shop_with(old: &str, new: &str) -> String {
    assert_eq!(SHOP.matches(old).count(), 1, "`{old}` must be in SHOP exactly once");
    SHOP.replace(old, new)
}

/// Why `text` is refused.
fn refusal(text: &str) -> ConfigError {
    quorate_config::settings::cluster::parse(text, "cluster.yaml")
        .expect_err("the document must be refused")
}

/// `text` is refused at `place` (`line:column`) with a message and hint that hold all of `words`.
#[track_caller]
fn assert_refused(text: &str, place: &str, words: &[&str]) {
    let shown = refusal(text).to_string();
    assert!(shown.starts_with(&format!("cluster.yaml:{place}: ")), "not at {place}: {shown}");
    for word in words {
        assert!(shown.contains(word), "no `{word}` in: {shown}");
    }
}
