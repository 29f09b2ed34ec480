//! A valid cluster.yaml for tests to build on.

use quorate_protocol::membership::ClusterConfig;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::{ConfigError, YamlText, cluster};

/// A valid cluster.yaml with three nodes. Each test changes one thing in it.
pub const SHOP: &str = r#"# our shop
cluster: shop
id: "7d1c0000000000000000000000000001"
generation: 1
timing: {heartbeat: 500ms, dead_after: 4s, stop: 500ms, drift: 1%}
election: {policy: lowest-id, failback: 2m, auto_failover: true, require_freshest: false}
nodes:
  - {id: alpha, address: "10.0.0.1:9901", role: voter, priority: 100,
     key: "SHA256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
     storage: "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"}
  - {id: bravo, address: "10.0.0.2:9901",
     key: "SHA256:bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb",
     storage: "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"}
  - id: charlie
    address: "[2001:db8::3]:9901"
    key: "SHA256:cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc"
    storage: "cccccccccccccccccccccccccccccccc"
"#;

/// Returns `SHOP` with `lines` appended, in the normalized spelling in which the cluster commits
/// it.
pub fn committed(lines: &str) -> String {
    let body = cluster::usual_spelling(&format!("{SHOP}{lines}\n"), "cluster.yaml");
    let body = body.unwrap_or_else(|problem| panic!("{problem}\n{lines}"));
    assert!(cluster::parse_agreed(&body, "").unwrap().is_understood);
    body
}

/// Parses `text`, which must be valid YAML.
#[track_caller]
pub fn yaml_text(text: &str) -> YamlText {
    YamlText::read(text, "").unwrap()
}

/// Parses `text` as a node does that receives it from the cluster.
#[track_caller]
pub fn stored(text: &str) -> ClusterDocument {
    ClusterDocument::committed(text).unwrap()
}

pub fn parse_config(body: &str) -> Result<ClusterConfig, String> {
    cluster::parse(body, "cluster.yaml").map_err(|problem| problem.to_string())
}

/// Returns `SHOP` with `old` replaced by `new`. `old` must occur exactly once.
pub fn shop_with(old: &str, new: &str) -> String {
    assert_eq!(SHOP.matches(old).count(), 1, "`{old}` must be in SHOP exactly once");
    SHOP.replace(old, new)
}

/// Returns the error with which the parser rejects `text`. Panics if the parser accepts it.
pub fn refusal(text: &str) -> ConfigError {
    cluster::parse(text, "cluster.yaml").expect_err("the document must be refused")
}

/// Asserts that the parser rejects `text` at `place` (`line:column`), and that the error message
/// and its hint together contain all of `words`.
#[track_caller]
pub fn assert_refused(text: &str, place: &str, words: &[&str]) {
    let shown = refusal(text).to_string();
    assert!(shown.starts_with(&format!("cluster.yaml:{place}: ")), "not at {place}: {shown}");
    for word in words {
        assert!(shown.contains(word), "no `{word}` in: {shown}");
    }
}

/// Returns `text` in the encodings and line endings that editors on various systems use. Each
/// variant has a label for failure messages.
pub fn saved(text: &str) -> [(&'static str, Vec<u8>); 6] {
    // U+FEFF is the byte order mark.
    let utf16 = |mark: char, bytes: fn(u16) -> [u8; 2]| {
        format!("{mark}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(bytes).collect()
    };

    [
        ("as it is", text.into()),
        ("with a mark", format!("\u{feff}{text}").into()),
        ("UTF-16 LE", utf16('\u{feff}', u16::to_le_bytes)),
        ("UTF-16 BE", utf16('\u{feff}', u16::to_be_bytes)),
        ("Windows", text.replace('\n', "\r\n").into()),
        ("old Mac", text.replace('\n', "\r").into()),
    ]
}
