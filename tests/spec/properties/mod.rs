//! Properties that the parsers must have for any input. The unit tests and the fuzzers share them.
//!
//! Each submodule defines a `Target`. Its `check` function passes bytes to a parser, and panics if
//! a property is violated. `check` follows no path or address in its input.
//!
//! Two drivers generate inputs from a target's `seeds` and `words`:
//! - `cargo test` applies mutations with a fixed random seed (see the module `search`).
//! - `tests/tools/.fuzz` runs the coverage-guided libFuzzer. That crate includes this folder as a
//!   module, but does not run the tests in it.
//!
//! `check` returns whether the parser accepted the input. `search` uses this to verify that it has
//! tried both valid and invalid inputs.

use test_common::{any, sample};

mod answers;
mod backup;
mod cluster_yaml;
mod command_line;
mod control;
mod env_file;
mod frames;
mod yaml_styles;
mod hello;
mod history;
mod http;
mod import;
mod join;
mod member;
mod messages;
mod node_yaml;
mod yaml_edit;
mod record;
mod redis_conf;
mod replies;
mod resp;
mod roll_call;
mod service_yaml;
mod token;
mod web_body;
mod words;

#[cfg(test)]
mod search;

/// A fuzz target: one parser, and the properties that it must have for any input.
#[derive(Clone, Copy)]
pub(crate) struct Target {
    /// The fuzz target's name.
    pub(crate) name: &'static str,
    /// Passes an input to the parser, and returns whether the parser accepted it. Panics if a
    /// property is violated.
    pub(crate) check: fn(&[u8]) -> bool,
    /// Returns the initial inputs, which the fuzzer mutates.
    pub(crate) seeds: fn() -> Vec<Vec<u8>>,
    /// The dictionary of fragments that the fuzzer inserts into inputs.
    pub(crate) words: &'static [&'static str],
}

/// All fuzz targets.
pub(crate) const TARGETS: [Target; 30] = [
    answers::TARGET,
    frames::TARGET,
    hello::TARGET,
    http::TARGET,
    token::TARGET,
    join::TARGET,
    messages::TARGET,
    record::TARGET,
    control::TARGET,
    cluster_yaml::TARGET,
    node_yaml::TARGET,
    yaml_edit::TARGET,
    words::TARGET,
    command_line::TARGET,
    member::TARGET,
    roll_call::TARGET,
    resp::TARGET,
    redis_conf::TARGET,
    env_file::TARGET,
    import::keepalived::TARGET,
    import::monitors::GATUS,
    import::monitors::KUMA,
    import::monitors::OTHERS,
    service_yaml::TARGET,
    backup::TARGET,
    history::TARGET,
    web_body::TARGET,
    replies::HTTP,
    replies::SMTP,
    replies::RDAP,
];

/// Fragments of JSON that the fuzzer inserts into its inputs.
const JSON_WORDS: [&str; 24] = [
    "{",
    "}",
    "[",
    "]",
    ",",
    ":",
    "\"",
    "\\u0000",
    "\\ud800",
    "null",
    "true",
    "false",
    "-1",
    "0",
    "1e3",
    "1.5",
    "18446744073709551615",
    "18446744073709551616",
    "{\"",
    "\":",
    "[[[[",
    "é",
    "\n",
    "\u{202e}",
];

/// Asserts that the message `error` is safe to print: one line of limited length, without control
/// characters.
fn assert_speakable(error: &str) {
    assert!(!error.contains(char::is_control), "{error:?}");
    assert!(error.len() < 2_500, "{} bytes: {error:?}", error.len());
}
