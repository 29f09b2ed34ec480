//! cluster.yaml, written by a person or stored by the cluster: a configuration that survives a
//! round trip, or an error with a valid position.

use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

use quorate_config::settings::{self, ConfigError, cluster, config_check, duration, percent};
use quorate_protocol::membership::{ClusterConfig, Failback, Override, Policy};

use super::Target;

pub(super) const TARGET: Target = Target { name: "cluster_yaml", check, seeds, words: &YAML_WORDS };

/// What YAML, and ours in particular, is made of.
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

/// A document with everything in it that a person may write.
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

/// A document of a later release: only members read it.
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

fn check(bytes: &[u8]) -> bool {
    let text = match settings::text(bytes, "cluster.yaml") {
        Ok(text) => text,
        Err(problem) => {
            check_undecoded(&problem, bytes);
            return false;
        }
    };
    let [strict, agreed] =
        [cluster::parse, cluster::parse_agreed].map(|parse| parse(&text, "cluster.yaml"));
    for problem in [&strict, &agreed].into_iter().filter_map(|outcome| outcome.as_ref().err()) {
        check_problem(problem, &text);
    }
    if let Ok(config) = &agreed {
        let understood =
            ClusterConfig { is_monitoring: false, is_understood: true, ..config.clone() };
        assert_eq!(
            cluster::parse_agreed(&written(config), "x").map(|it| it.members),
            Ok(understood.members)
        );
        // A text that is respelled before its commit is checked below, in that spelling.
        let usual = cluster::usual_spelling(&text, "cluster.yaml");
        if strict.is_err() || usual.is_ok_and(|usual| usual == text) {
            assert_eq!(config.is_understood, strict.is_ok(), "{strict:?}");
        }
    }
    let Ok(config) = strict else {
        assert!(config_check(&text, "cluster.yaml").is_err());
        return false;
    };
    match cluster::usual_spelling(&text, "cluster.yaml") {
        Ok(usual) => {
            let again = cluster::usual_spelling(&usual, "cluster.yaml");
            assert_eq!(again.as_ref(), Ok(&usual), "the usual spelling has no other");
            let agreed = cluster::parse_agreed(&usual, "cluster.yaml");
            assert_eq!(agreed.as_ref(), Ok(&config), "who wrote it makes no difference");
        }
        Err(problem) => check_problem(&problem, &text),
    }
    let without_checks = ClusterConfig { is_monitoring: false, ..config.clone() };
    assert_eq!(cluster::parse(&written(&config), "x"), Ok(without_checks));
    let notes = config_check(&text, "cluster.yaml").expect("what is accepted is not refused");
    for note in &notes {
        super::assert_speakable(note);
    }
    true
}

/// The same for bytes that are not text. The places in UTF-16 are those of its characters.
pub(super) fn check_undecoded(problem: &ConfigError, bytes: &[u8]) {
    if bytes.starts_with(b"\xff\xfe") || bytes.starts_with(b"\xfe\xff") {
        return assert!(problem.message.contains("UTF-16") && problem.line > Some(0), "{problem}");
    }
    check_problem(problem, &settings::unix_line_ends(String::from_utf8_lossy(bytes).into_owned()));
}

/// A problem points into the text, is one line, and grows no faster than the text.
pub(super) fn check_problem(problem: &ConfigError, text: &str) {
    let ConfigError { line, column, message, hint, .. } = problem;
    let words = format!("{message} {}", hint.as_deref().unwrap_or_default());
    assert!(!words.contains(char::is_control), "{words:?}");
    assert!(words.len() < 1_000 + 10 * text.len(), "{} bytes", words.len());
    assert_eq!(line.is_some(), column.is_some(), "{problem:?}");
    let (Some(line), Some(column)) = (*line, *column) else { return };
    let lines: Vec<&str> = text.split('\n').collect();
    assert!((1..=lines.len() + 1).contains(&line), "{problem:?}");
    let width = lines.get(line - 1).map_or(0, |line| line.chars().count());
    assert!((1..=width + 1).contains(&column), "column {column} of {width}: {problem:?}");
}

/// The charter as a person would write it.
fn written(config: &ClusterConfig) -> String {
    let ClusterConfig { name, cluster, generation, timing, election, members, .. } = config;
    let [heartbeat, dead_after, stop, stagger] =
        [timing.heartbeat(), timing.dead_after(), timing.stop(), timing.stagger()]
            .map(duration::show);
    let failback = match election.failback {
        Failback::Never => "never".to_owned(),
        Failback::After(span) => duration::show(span),
    };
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
        written_override(config.maintenance.as_ref()),
    );
    for member in members.all() {
        let line = cluster::node_line(member);
        let line = line.strip_suffix('}').expect("a node's line is a mapping");
        let standby = written_override(member.standby.as_ref());
        writeln!(text, "{line}, in_sync: {}, standby: {standby}}}", member.is_in_sync)
            .expect("a String takes everything");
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

fn written_override(set: Option<&Override>) -> String {
    let Some(Override { by, since, until, stops }) = set else { return "false".to_owned() };
    let time = |millis: &u64| {
        let at = SystemTime::UNIX_EPOCH + Duration::from_millis(*millis);
        format!("\"{}\"", humantime::format_rfc3339_millis(at))
    };
    // Invisible characters are valid only as escapes.
    let escapes: Vec<String> = by.chars().map(|c| format!("\\U{:08x}", u32::from(c))).collect();
    let mut keys = vec![format!("by: \"{}\"", escapes.concat())];
    keys.extend(since.iter().map(|since| format!("since: {}", time(since))));
    keys.extend(until.iter().map(|until| format!("until: {}", time(until))));
    keys.extend(stops.then(|| "stop: true".to_owned()));
    format!("{{{}}}", keys.join(", "))
}

fn seeds() -> Vec<Vec<u8>> {
    let presets = SHOP.replace("{heartbeat: 500ms, dead_after: 4s, stop: 500ms, drift: 1%}", "wan");
    let bomb = "a: &a [x, x, x]\nb: &b [*a, *a, *a]\nc: [*b, *b, *b]\n";
    let deep = "[".repeat(200);
    let texts = [SHOP, LATER, &presets, bomb, &deep, "", "# nothing\n", "---\n"];
    let mut seeds: Vec<_> = texts.map(|text| text.as_bytes().to_vec()).into();
    seeds.push(SHOP.replace('\n', "\r\n").into_bytes());
    let recipes = include_str!("../../../contrib/doc/checks.md").split("```yaml\n").skip(1);
    let recipes = recipes.filter_map(|block| block.split("```").next());
    seeds.extend(recipes.map(|recipe| format!("{SHOP}{recipe}").into_bytes()));
    seeds.push(b"\xff\xfea\0".to_vec());
    seeds
}
