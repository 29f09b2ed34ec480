//! Several commands as one run of a supervisor: a hook `backup` after those that it has replaced.

use std::io;
use std::path::Path;
use std::process::Command;

use quorate_system::trusted_path;
use rustix::fs::{SeekFrom, seek};

use crate::runner::helper;

/// The first argument of the helper.
pub(super) const NAME: &str = "each";

/// The command line that runs `commands` in order.
pub(crate) fn argv(commands: Vec<Vec<String>>) -> Vec<String> {
    let mut argv = [helper::PROGRAM, helper::NAME, NAME].map(str::to_owned).to_vec();
    for command in commands {
        argv.push(command.len().to_string());
        argv.extend(command);
    }
    argv
}

/// Runs all commands in `argv`, each of which follows its length. One whose program is gone is
/// skipped, unless it is the last. The error is that of the first one that has failed.
#[expect(clippy::disallowed_methods, reason = "replaced hooks are started here only")]
pub(super) fn run(mut argv: &[&str]) -> Result<(), String> {
    let mut outcome = Ok(());
    while let Some((length, rest)) = argv.split_first() {
        let split = length.parse().ok().and_then(|length| rest.split_at_checked(length));
        let Some(([program, arguments @ ..], rest)) = split else {
            return Err(format!("{length} is not the length of a command"));
        };
        argv = rest;
        if !argv.is_empty() && !Path::new(program).exists() {
            continue;
        }
        let run = || {
            trusted_path::check(Path::new(program))
                .map_err(|it| io::Error::other(it.to_string()))?;
            seek(io::stdin(), SeekFrom::Start(0))?;
            Command::new(program).args(arguments).status()
        };
        outcome = outcome.and(match run() {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(format!("{program} {} ended with {status}", arguments.join(" "))),
            Err(error) => Err(format!("cannot run {program}: {error}")),
        });
    }
    outcome
}
