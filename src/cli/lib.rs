//! The command line interface: parses the command line, sends requests to the daemon and prints its
//! answers. Commands that write a node's files call the daemon's modules for that.
//!
//! ```text
//! words --parse--> Args --commands::FAMILY--> Action --client--> socket --> daemon
//!                              |                 |
//!                    help, man, complete      terminal
//! ```
//!
//! It uses `node` and the crates below it. The crates of the full build add their commands as a
//! [`commands::Capability`]. Begin reading at [`command`], which declares what a command is.
//! `embedded` links to the files of `contrib` that the program contains.

use std::ffi::OsString;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use log::Level;

pub mod command;
pub mod commands;
pub mod args;
pub mod alias;
pub mod guesses;
pub mod parse;
pub mod help;
mod man;
mod complete;
pub mod client;
mod remote;
pub mod trust;
pub mod edit;
mod handover;
mod node_name;
mod init_service;
pub mod input;
mod start;
mod takeover;
pub mod query;
pub mod terminal;
pub mod timing;

use command::Access;
use terminal::console::Console;

use quorate_config::settings::paths::{
    Flags, Paths, SYSTEM_CONFIG, SYSTEM_SOCKET, UNIT_VARIABLES, operator_key,
};
use quorate_system::failure::{Exit, Failure};
use quorate_system::installation::with_paths;
use quorate_system::journal;

/// Runs the command in `words`, the arguments of the program. Returns the exit code.
pub fn run(words: impl IntoIterator<Item = OsString>) -> u8 {
    let outlet = io::stdout();
    let mut console = Console {
        out: &mut io::stdout(),
        err: &mut io::stderr(),
        style: terminal::console::style_of_stdout(),
        outlet: Some(outlet.as_fd()),
    };
    let words: Vec<OsString> = words.into_iter().collect();
    let outcome = match parse::parse(words.clone()) {
        Ok(call) => paths(call.paths, call.access, &mut console).and_then(|paths| {
            (call.action)(&paths, &mut console)
                .map_err(|it| with_first_steps(it, call.access, &paths))
                .map_err(|it| with_advice(it, &words))
        }),
        Err(error) if error.is_empty() => {
            console.note(with_paths(&help::overview()).trim_end());
            Ok(Exit::Usage.code())
        }
        Err(error) => Err(Failure::new(Exit::Usage, error.to_string())),
    };
    outcome.unwrap_or_else(|failure| {
        if !failure.message.is_empty() {
            let message = format!("quorate: {}", failure.message);
            console.note(&journal::for_stderr(Level::Error, &message));
        }
        failure.exit.code()
    })
}

/// A command that has failed may have been a guess, as `service push` is.
fn with_advice(mut failure: Failure, words: &[OsString]) -> Failure {
    if !failure.message.is_empty()
        && let Some(advice) = guesses::advice(words)
    {
        failure.message = format!("{}\n{advice}", failure.message);
    }
    failure
}

/// Tells the user of a machine without a node why no daemon answers.
fn with_first_steps(mut failure: Failure, access: Access, paths: &Paths) -> Failure {
    let is_client = matches!(access, Access::Remote | Access::View | Access::Node | Access::Local);
    // An installation creates the directories, so only files count.
    let has_node =
        paths.has_node(|path| exists(path) && !path.is_dir()) || exists(Path::new(SYSTEM_CONFIG));
    if failure.exit == Exit::Unreachable && is_client && !has_node {
        failure.message += &with_paths(
            "\nNo node is set up here: see `quorate init --help` or `quorate join --help`. To \
             reach a node on another machine, see remote.md",
        );
    }
    failure
}

fn paths(mut flags: Flags, access: Access, console: &mut Console<'_>) -> Result<Paths, Failure> {
    let applies = |name: &&str| access == Access::Daemon || !UNIT_VARIABLES.contains(name);
    let variable = |name: &str| Some(name).filter(applies).and_then(std::env::var_os);
    let euid = rustix::process::geteuid().as_raw();
    let paths = Paths::resolve(&flags, variable, euid);
    let paths = match access {
        Access::Daemon | Access::Files => return Ok(paths),
        Access::Local | Access::Node => return Ok(paths.for_client(exists)),
        Access::View if flags.host.is_some() => return Ok(paths),
        Access::Remote | Access::View => paths.for_client(exists),
    };
    let key_file = operator_key(&flags, variable, euid);
    let is_remote = flags.host.is_some()
        || flags.operator_key.is_some()
        || !paths.has_node(exists) && key_file.exists();
    if !is_remote {
        return Ok(paths);
    }
    flags.host = Some(remote::choose(&key_file, flags.host.take(), console)?);
    Ok(Paths::resolve(&flags, variable, euid))
}

/// The system's socket counts as there for a user who may not look: connecting then says why. An
/// unreadable home directory, as after `su`, holds no node of that user.
fn exists(path: &Path) -> bool {
    path.try_exists().unwrap_or(path == Path::new(SYSTEM_SOCKET))
}

#[cfg(test)]
extern crate self as quorate_cli;
#[cfg(test)]
mod tests;
