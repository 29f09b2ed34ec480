//! Runs several commands in sequence, so that a supervisor can treat them as one program.
//!
//! This is needed after a reload has replaced the `backup` hook. The old versions of the hook still
//! have to run, and then the new one.

use std::io;
use std::path::Path;
use std::process::{Command, ExitStatus};

use quorate_system::trusted_path;
use rustix::fs::{SeekFrom, seek};

use crate::helper;

/// The subcommand of the `service-step` helper that runs several commands.
pub(super) const NAME: &str = "each";

/// Returns a command line that runs `commands` in order. Each command is preceded by its number of
/// words, as in `2 /old/hook backup 2 /new/hook backup`.
pub fn argv(commands: Vec<Vec<String>>) -> Vec<String> {
    let mut argv = [helper::PROGRAM, helper::NAME, NAME].map(str::to_owned).to_vec();
    for command in commands {
        argv.push(command.len().to_string());
        argv.extend(command);
    }
    argv
}

/// Runs all commands in `argv`, where each command is preceded by its number of words. A failure
/// does not stop the later commands. Returns the error of the first command that has failed.
pub(super) fn run(mut argv: &[&str]) -> Result<(), String> {
    let mut outcome: Result<(), String> = Ok(());
    while let Some((length, rest)) = argv.split_first() {
        let split = length.parse().ok().and_then(|length| rest.split_at_checked(length));
        let Some(([program, arguments @ ..], rest)) = split else {
            return Err(format!("{length} is not the length of a command"));
        };
        argv = rest;

        // The last command is the current hook, and its program must exist. The commands before it
        // are older hooks that a reload has replaced. Their programs may have been deleted since,
        // so skip those that are missing.
        let is_last = argv.is_empty();
        if !is_last && !Path::new(program).exists() {
            continue;
        }

        let result = match run_one(program, arguments) {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(format!("{program} {} ended with {status}", arguments.join(" "))),
            Err(error) => Err(format!("cannot run {program}: {error}")),
        };
        if outcome.is_ok() {
            outcome = result;
        }
    }
    outcome
}

/// Checks that `program` is safe to run, runs it, and waits for it to exit.
#[expect(clippy::disallowed_methods, reason = "replaced hooks are started here only")]
fn run_one(program: &str, arguments: &[&str]) -> io::Result<ExitStatus> {
    trusted_path::check(Path::new(program)).map_err(|why| io::Error::other(why.to_string()))?;
    // Rewind standard input, so that every command reads the same text.
    seek(io::stdin(), SeekFrom::Start(0))?;
    Command::new(program).args(arguments).status()
}
