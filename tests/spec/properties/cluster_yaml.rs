//! Fuzz target for cluster.yaml, whether an operator wrote it or the cluster stored it.
//!
//! Parsing must give either a configuration that survives a round trip, or an error with a valid
//! line and column.

use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

use quorate_protocol::membership::{ClusterConfig, Failback, Override, Policy};
use quorate_settings::{ConfigError, cluster, config_check, duration, percent};

use super::Target;

pub(super) const TARGET: Target = Target { name: "cluster_yaml", check, seeds, words: &YAML_WORDS };

/// Fragments of YAML syntax and of cluster.yaml that the fuzzer inserts into its inputs.
pub(super) const YAML_WORDS: [&str; 64] = [
    "[",
    "]",
    "{",
    "}",
    ":",
    ": ",
    ", ",
    "- ",
    "\n",
    "\n  ",
    "  ",
    "\t",
    "\r\n",
    "'",
    "\"",
    "#",
    "&a ",
    "*a",
    "!",
    "!!str ",
    "~",
    "---\n",
    "...\n",
    "\0",
    "é",
    "<<: ",
    "? ",
    "|\n",
    ">\n",
    "%",
    "@",
    "\\x41",
    "\\u202e",
    "99999999999999999999",
    "-1",
    "1e400",
    ".nan",
    "0x10",
    "0o17",
    "\u{feff}",
    "\u{2028}",
    "\u{85}",
    "cluster: ",
    "id: ",
    "generation: ",
    "timing: ",
    "election: ",
    "nodes:",
    "heartbeat: ",
    "dead_after: ",
    "stop: ",
    "drift: ",
    "stagger: ",
    "preset: ",
    "failback: ",
    "never",
    "role: ",
    "witness",
    "observer",
    "priority: ",
    "address: ",
    "[::1]:1",
    "version: ",
    "1h30m",
];

/// A valid cluster.yaml that uses the timing, election, maintenance and node settings.
pub(super) const SHOP: &str = r#"# our shop
cluster: shop
id: "7d1c0000000000000000000000000001"
generation: 1
timing: {heartbeat: 500ms, dead_after: 4s, stop: 500ms, drift: 1%}
election: {policy: priority, failback: 2m, auto_failover: true, require_freshest: true}
maintenance: {by: "root@alpha", since: "2026-03-01T22:00:00Z", until: "2026-03-01T23:00:00Z"}
nodes:
  - {id: alpha, in_sync: true, standby: {by: carl},
     address: "10.0.0.1:9901", role: voter, priority: 100,
     key: "SHA256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
     storage: "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"}
  - id: bravo
    address: "[2001:db8::3]:9901"
    key: "SHA256:cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc"
    storage: "cccccccccccccccccccccccccccccccc"
"#;

/// A cluster.yaml from a later release, with keys and values that this release does not know. The
/// lenient parser for committed configurations accepts it, and the strict parser rejects it.
pub(super) const LATER: &str = r#"cluster: shop
id: "03030303030303030303030303030303"
timing: lan
election: {policy: tallest, failback: never, tie: [a, b]}
quotas: {most: 3}
nodes:
  - {id: alpha, address: "a:1",
     key: "SHA256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
     storage: "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"}
  - {id: bravo, address: "b:1", role: observer, priority: 7,
     key: "SHA256:bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb",
     storage: "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"}
"#;

/// Parses `bytes` both strictly (as an operator's input) and leniently (as a committed
/// configuration). Returns whether the strict parser accepted them.
fn check(bytes: &[u8]) -> bool {
    let text = match quorate_settings::text(bytes, "cluster.yaml") {
        Ok(text) => text,
        Err(problem) => {
            check_undecoded(&problem, bytes);
            return false;
        }
    };

    let strict = cluster::parse(&text, "cluster.yaml");
    let lenient = cluster::parse_agreed(&text, "cluster.yaml");
    for problem in [&strict, &lenient].into_iter().filter_map(|outcome| outcome.as_ref().err()) {
        check_problem(problem, &text);
    }

    if let Ok(config) = &lenient {
        // The members survive a round trip through the lenient parser.
        let understood =
            ClusterConfig { is_monitoring: false, is_understood: true, ..config.clone() };
        assert_eq!(
            cluster::parse_agreed(&to_yaml(config), "x").map(|it| it.members),
            Ok(understood.members)
        );

        // The lenient parser must set `is_understood` if and only if the strict parser accepts the
        // text.
        //
        // Skip this check for a valid text that is not normalized, because the cluster commits only
        // normalized texts. The normalized form is checked further below.
        let usual = cluster::usual_spelling(&text, "cluster.yaml");
        let is_normalized = usual.is_ok_and(|usual| usual == text);
        if strict.is_err() || is_normalized {
            assert_eq!(config.is_understood, strict.is_ok(), "{strict:?}");
        }
    }

    let Ok(config) = strict else {
        assert!(config_check(&text, "cluster.yaml").is_err());
        return false;
    };

    // Normalizing a valid text is idempotent, and does not change its meaning.
    match cluster::usual_spelling(&text, "cluster.yaml") {
        Ok(usual) => {
            let again = cluster::usual_spelling(&usual, "cluster.yaml");
            assert_eq!(again.as_ref(), Ok(&usual), "normalizing twice changed the text");
            let lenient = cluster::parse_agreed(&usual, "cluster.yaml");
            assert_eq!(lenient.as_ref(), Ok(&config), "the strict and the lenient parser disagree");
        }
        Err(problem) => check_problem(&problem, &text),
    }

    // The configuration must survive a round trip through `to_yaml`. That function omits the
    // monitoring sections, so `is_monitoring` comes back as `false`.
    let without_checks = ClusterConfig { is_monitoring: false, ..config.clone() };
    assert_eq!(cluster::parse(&to_yaml(&config), "x"), Ok(without_checks));

    let notes =
        config_check(&text, "cluster.yaml").expect("config_check accepts what the parser accepts");
    for note in &notes {
        super::assert_speakable(note);
    }
    true
}

/// Checks `problem`, the error that was reported because `bytes` could not be decoded as text.
///
/// Its line and column must lie within `bytes`, except for UTF-16 input. There the position counts
/// UTF-16 characters, so it cannot be compared with the bytes.
pub(super) fn check_undecoded(problem: &ConfigError, bytes: &[u8]) {
    // These are the two byte-order marks of UTF-16.
    if bytes.starts_with(b"\xff\xfe") || bytes.starts_with(b"\xfe\xff") {
        return assert!(problem.message.contains("UTF-16") && problem.line > Some(0), "{problem}");
    }
    check_problem(
        problem,
        &quorate_settings::unix_line_ends(String::from_utf8_lossy(bytes).into_owned()),
    );
}

/// Asserts that the error `problem` is a single line, that it is not much longer than the input
/// `text`, and that its line and column lie within `text`.
pub(super) fn check_problem(problem: &ConfigError, text: &str) {
    let ConfigError { line, column, message, hint, .. } = problem;
    let full_message = format!("{message} {}", hint.as_deref().unwrap_or_default());
    assert!(!full_message.contains(char::is_control), "{full_message:?}");
    assert!(full_message.len() < 1_000 + 10 * text.len(), "{} bytes", full_message.len());

    assert_eq!(line.is_some(), column.is_some(), "{problem:?}");
    let (Some(line), Some(column)) = (*line, *column) else { return };

    // The position may be just past the end of the text or of a line.
    let lines: Vec<&str> = text.split('\n').collect();
    assert!((1..=lines.len() + 1).contains(&line), "{problem:?}");
    let width = lines.get(line - 1).map_or(0, |line| line.chars().count());
    assert!((1..=width + 1).contains(&column), "column {column} of {width}: {problem:?}");
}

/// Renders `config` as a cluster.yaml, the way an operator would write it.
fn to_yaml(config: &ClusterConfig) -> String {
    let ClusterConfig { name, cluster, generation, timing, election, members, .. } = config;
    let heartbeat = duration::show(timing.heartbeat());
    let dead_after = duration::show(timing.dead_after());
    let stop = duration::show(timing.stop());
    let stagger = duration::show(timing.stagger());
    let failback = match election.failback {
        Failback::Never => "never".to_owned(),
        Failback::After(span) => duration::show(span),
    };
    // The two lag limits are optional. Each is written with a leading comma, or not at all.
    let limit = |key, lag: Option<u64>| lag.map_or_else(String::new, |it| format!(", {key}: {it}"));
    let max_lag = limit("max_lag", election.max_lag)
        + &limit("max_lag_on_failover", election.max_lag_on_failover);

    let mut text = format!(
        "cluster: \"{name}\"\nid: \"{cluster}\"\ngeneration: {generation}\n\
         timing: {{heartbeat: {heartbeat}, dead_after: {dead_after}, stop: {stop}, \
         drift: {}, stagger: {stagger}}}\nelection: {{policy: {}, failback: {failback}, \
         auto_failover: {}, require_freshest: true{max_lag}}}\nmaintenance: {}\nnodes:\n",
        percent::show(timing.drift_ppm()),
        policy(election.policy),
        election.is_automatic,
        override_to_yaml(config.maintenance.as_ref()),
    );

    for member in members.all() {
        // Remove the closing brace of the node's entry, in order to append the two keys that
        // `node_line` leaves out.
        let line = cluster::node_line(member);
        let line = line.strip_suffix('}').expect("a node's line is a mapping");
        let standby = override_to_yaml(member.standby.as_ref());
        writeln!(text, "{line}, in_sync: {}, standby: {standby}}}", member.is_in_sync)
            .expect("writing to a String cannot fail");
    }

    text
}

fn policy(policy: Policy) -> &'static str {
    match policy {
        Policy::LowestId => "lowest-id",
        Policy::Priority => "priority",
        Policy::Seniority => "seniority",
        Policy::Freshest => "freshest",
        Policy::Sticky => "sticky",
    }
}

/// Renders the value of a `maintenance` or `standby` key: a mapping, or `false` if it is not set.
fn override_to_yaml(set: Option<&Override>) -> String {
    let Some(Override { by, since, until, stops }) = set else { return "false".to_owned() };
    let time = |millis: &u64| {
        let at = SystemTime::UNIX_EPOCH + Duration::from_millis(*millis);
        format!("\"{}\"", humantime::format_rfc3339_millis(at))
    };

    // `by` may contain invisible characters, which the parser accepts only as escapes. For
    // simplicity, every character is escaped.
    let escapes: Vec<String> = by.chars().map(|c| format!("\\U{:08x}", u32::from(c))).collect();
    let mut keys = vec![format!("by: \"{}\"", escapes.concat())];
    if let Some(since) = since {
        keys.push(format!("since: {}", time(since)));
    }
    if let Some(until) = until {
        keys.push(format!("until: {}", time(until)));
    }
    if *stops {
        keys.push("stop: true".to_owned());
    }
    format!("{{{}}}", keys.join(", "))
}

fn seeds() -> Vec<Vec<u8>> {
    let presets = SHOP.replace("{heartbeat: 500ms, dead_after: 4s, stop: 500ms, drift: 1%}", "wan");
    let alias_bomb = "a: &a [x, x, x]\nb: &b [*a, *a, *a]\nc: [*b, *b, *b]\n";
    let deeply_nested = "[".repeat(200);
    let texts = [SHOP, LATER, &presets, alias_bomb, &deeply_nested, "", "# nothing\n", "---\n"];
    let mut seeds: Vec<_> = texts.map(|text| text.as_bytes().to_vec()).into();
    seeds.push(SHOP.replace('\n', "\r\n").into_bytes());

    // Add each YAML example from the manual's page about checks.
    let recipes = include_str!("../../../contrib/doc/checks.md").split("```yaml\n").skip(1);
    let recipes = recipes.filter_map(|block| block.split("```").next());
    seeds.extend(recipes.map(|recipe| format!("{SHOP}{recipe}").into_bytes()));

    // The letter `a` in UTF-16, with a byte-order mark.
    seeds.push(b"\xff\xfea\0".to_vec());
    seeds
}
