//! Fuzz target for the command line. Any list of arguments must give either a command or a usage
//! error, and always the same one.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use quorate_cli::help;
use quorate_cli::parse::{Invocation, parse};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "command_line",
    check,
    seeds,
    words: &[
        "\0",
        "-",
        "--",
        "=",
        "-h",
        "--help",
        "--json",
        "--config",
        "--socket",
        "--state-dir",
        "--for",
        "--timeout",
        "--nodes",
        "--timing",
        "--once",
        "--keep",
        "--follow",
        "--new",
        "--name",
        "--cluster",
        "--from",
        "--watch",
        "role=",
        "master",
        "quorum",
        "5s",
        "config",
        "check",
        "origin",
        "demo",
        "demo-node",
        "init",
        "serve",
        "status",
        "wait",
        "transfer",
        "step-down",
        "events",
        "show",
        "help",
        "version",
        "is-master",
        "has-quorum",
    ],
};

/// Splits `bytes` into arguments at NUL bytes, as the kernel passes them, and parses the arguments.
/// Returns whether they are a valid command line.
fn check(bytes: &[u8]) -> bool {
    let words = || bytes.split(|byte| *byte == 0).map(|word| OsString::from_vec(word.to_vec()));
    let outcome = parse(words());

    // Parsing the same words again must give the same result.
    let summary = |call: &Invocation| (call.command, call.paths.clone());
    assert_eq!(parse(words()).as_ref().map(summary), outcome.as_ref().map(summary));

    match outcome {
        Ok(call) => {
            let paths = call.paths;
            for path in [paths.config, paths.state_dir, paths.socket].into_iter().flatten() {
                assert!(!path.as_os_str().is_empty());
            }
            assert!(help::find(call.command).is_some(), "{} has no help page", call.command);
            true
        }
        Err(error) => {
            assert!(error.to_string().contains("See: quorate"), "{error}");
            assert!(error.to_string().len() < 2_000 + 8 * bytes.len());
            false
        }
    }
}

fn seeds() -> Vec<Vec<u8>> {
    [
        "status\0--json",
        "status\0--watch",
        "wait\0--for\0role=master\0--timeout\x005s",
        "events\0--follow\0--new",
        "transfer\0alpha",
        "step-down\0--for=1m",
        "config\0check\0a.yaml",
        "config\0origin\0--state-dir\0/s",
        "demo\0--nodes\x003\0--timing\0wan\0--once\0--keep",
        "demo-node\0a\0--b",
        "init\0--name\0alpha\0--cluster\0shop",
        "help\0config\0check",
        "-h",
        "--socket\0/run/q.sock\0show\0--json",
        "master\0--address",
        "",
        "stauts",
        "wait",
    ]
    .map(|text| text.as_bytes().to_vec())
    .into()
}
