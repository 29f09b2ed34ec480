//! Fuzz target for the configuration of a Redis server. A bad line must be reported by its number,
//! without its text, and must not affect the lines after it.

use std::path::Path;

use quorate_redis::server_config::{ServerConfig, split_words};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "redis_conf",
    check,
    seeds,
    words: &["\"", "'", "\\", "\\x", "\\xfF", "#", "\n", "\r", "\t", "\0", "port ", "65536"],
};

/// Returns whether no line was skipped.
fn check(bytes: &[u8]) -> bool {
    // An `include` would read the files of the machine that runs the test.
    let lines: Vec<_> = bytes.split(|byte| *byte == b'\n').filter(|it| !is_include(it)).collect();
    let text = lines.join(&b'\n');
    let config = read(&text);

    if let Some(flaw) = &config.flaw {
        let (place, why) = flaw.split_once(": ").expect("a flaw has a place");
        let number: usize = place["redis.conf:".len()..].parse().expect("a place has a line");
        assert!(["the quotes are unbalanced", "`port` is invalid"].contains(&why), "{flaw}");
        assert!(read(lines[number - 1]).flaw.is_some(), "{flaw}");
    }

    // Any password can be written in quotes, and overrides the earlier ones.
    let last_line = format!("\nrequirepass \"{}\"", bytes.escape_ascii());
    let extended = read(&[&text, last_line.as_bytes()].concat());
    assert_eq!(extended.password, bytes);
    assert_eq!((extended.port, &extended.flaw), (config.port, &config.flaw));

    config.flaw.is_none()
}

fn is_include(line: &[u8]) -> bool {
    let words = split_words(line.trim_ascii()).unwrap_or_default();
    words.first().is_some_and(|name| name.eq_ignore_ascii_case(b"include"))
}

fn read(text: &[u8]) -> ServerConfig {
    let mut config = ServerConfig::default();
    config.read_lines(text, Path::new("redis.conf")).expect("reading from memory cannot fail");
    config
}

fn seeds() -> Vec<Vec<u8>> {
    [
        "port 1\nreplicaof 127.0.0.1 1\n\nport  7000\n# port 2\nreplica-serve-stale-data no",
        "SLAVEOF  '127.0.0.1'\t1\r\nslave-serve-stale-data NO\r\n  # It's a comment.",
        "dir data\naclfile users.acl\nuser default on >secret\ntls-replication yes",
        r#"requirepass 'a "b" \'c\' \n'"#,
        r#""requirepass" "a 'b' \"\x41\xzz\\\t""#,
    ]
    .map(Vec::from)
    .into()
}
