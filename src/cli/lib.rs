//! The command line interface: parses the command line, sends requests to the daemon and prints its
//! answers. Commands that write a node's files use [`quorate_setup`] to do so.
//!
//! ```text
//! words --parse--> Args --commands::FAMILY--> Action --client--> socket --> daemon
//!                              |                 |
//!                    help, man, complete      terminal
//! ```
//!
//! Start reading at [`command`], which defines how a command is declared.
//!
//! Each crate that only the full build contains adds its commands as a [`commands::Capability`].
//! The directory `embedded` holds links to those files in `contrib` that are compiled into the
//! program.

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
mod remote;
pub mod edit;
mod handover;
mod node_name;
mod init_service;
pub mod daemon_init;
mod start;
mod takeover;
pub mod query;
pub mod terminal;
pub mod timing;

use command::Access;
use terminal::console::Console;

use quorate_settings::paths::{
    Flags, Paths, SYSTEM_CONFIG, SYSTEM_SOCKET, UNIT_VARIABLES, operator_key,
};
use quorate_system::failure::{Exit, Failure};
use quorate_system::installation::with_paths;
use quorate_system::journal;
use quorate_wire::stray_secret;

/// Runs the command given by `words`, the program's arguments. Returns the exit code.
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
                .map_err(|failure| with_first_steps(failure, call.access, &paths))
                .map_err(|failure| with_advice(failure, &words))
        }),
        // `is_empty` means that no command was given, so show the command overview.
        Err(error) if error.is_empty() => {
            console.note(with_paths(&help::overview()).trim_end());
            Ok(Exit::Usage.code())
        }
        Err(error) => Err(Failure::new(Exit::Usage, error.without_secrets(&words).to_string())),
    };

    outcome.unwrap_or_else(|failure| {
        if !failure.message.is_empty() {
            let message = format!("quorate: {}", failure.message);
            console.note(&journal::for_stderr(Level::Error, &message));
        }
        failure.exit.code()
    })
}

/// Appends a hint to `failure` if the user seems to have tried a command that does not exist. For
/// example, `service push` is parsed as "show the service named `push`". Its error alone would only
/// say that there is no such service.
fn with_advice(mut failure: Failure, words: &[OsString]) -> Failure {
    if !failure.message.is_empty()
        && let Some(advice) = guesses::advice(words)
    {
        failure.message = format!("{}\n{advice}", failure.message);
    }
    failure
}

/// Appends setup instructions to `failure` if the daemon is unreachable because no node has been
/// set up on this machine.
fn with_first_steps(mut failure: Failure, access: Access, paths: &Paths) -> Failure {
    let is_client = matches!(access, Access::Remote | Access::View | Access::Node | Access::Local);
    // Only files count as evidence that a node is set up. Directories do not, because installing
    // the package creates them.
    let has_node =
        paths.has_node(|path| exists(path) && !path.is_dir()) || exists(Path::new(SYSTEM_CONFIG));

    if failure.exit == Exit::Unreachable && is_client && !has_node {
        failure.message += &with_paths(
            "\nNo node is set up here at the default paths: see `quorate init --help` or `quorate \
             join --help`. To reach a node on another machine, see remote.md",
        );
        let advice = "\nIf the daemon was started with variables or flags, its log says why it \
                      has not set up the node: {log}";
        failure.message += &guesses::fill_in(advice, "", &daemon_init::DaemonInit::find());
    }
    failure
}

/// Resolves the paths for a command from its flags and the environment. For a command that can run
/// remotely, also decides whether to contact a remote node, and which one.
fn paths(mut flags: Flags, access: Access, console: &mut Console<'_>) -> Result<Paths, Failure> {
    // systemd passes a unit's directories in environment variables. Only the daemon may use these
    // variables. Any other command might be running inside an unrelated unit, and would mistake
    // that unit's directories for quorate's.
    let variable = |name: &str| {
        let applies = access == Access::Daemon || !UNIT_VARIABLES.contains(&name);
        if applies { std::env::var_os(name) } else { None }
    };
    let euid = rustix::process::geteuid().as_raw();
    let paths = Paths::resolve(&flags, variable, euid);

    // The code below chooses a remote node. That is needed only for `Remote` commands, and for
    // `View` commands without `--host`. Return early for all others.
    let paths = match access {
        Access::Daemon => return check_variables(&paths).map(|()| paths),
        Access::Files => return Ok(paths),
        Access::Local | Access::Node => return Ok(paths.for_client(exists)),
        Access::View if flags.host.is_some() => return Ok(paths),
        Access::Remote | Access::View => paths.for_client(exists),
    };

    // Contact a remote node if a flag asks for it, or if this machine has an operator key but no
    // node.
    let key_file = operator_key(&flags, variable, euid);
    let is_remote = flags.host.is_some()
        || flags.operator_key.is_some()
        || (!paths.has_node(exists) && key_file.exists());
    if !is_remote {
        return Ok(paths);
    }

    flags.host = Some(remote::choose(&key_file, flags.host.take(), console)?);
    Ok(Paths::resolve(&flags, variable, euid))
}

/// Fails if a path comes from a variable that shares its line with a secret, because the daemon would
/// log that path and create it. A node that already has its files there is not stopped.
fn check_variables(paths: &Paths) -> Result<(), Failure> {
    if exists(&paths.config.path) && exists(&paths.state_dir.path) {
        return Ok(());
    }

    for resolved in [&paths.config, &paths.state_dir, &paths.socket] {
        if let Some(name) = resolved.origin.strip_prefix('$')
            && let Some(value) = std::env::var_os(name)
            && stray_secret::is_evident_in(&value.to_string_lossy())
        {
            return Err(Failure::new(Exit::Config, stray_secret::refusal(name)));
        }
    }
    Ok(())
}

/// Returns whether `path` exists.
///
/// If that cannot be determined, for example for lack of permission, the result depends on the
/// path:
///
/// - The system daemon's socket is assumed to exist, so that the attempt to connect reports the
///   permission error.
/// - Any other path is assumed not to exist. For example, after `su`, the path may lie in the
///   previous user's home directory, and so cannot belong to the current user's node.
fn exists(path: &Path) -> bool {
    path.try_exists().unwrap_or(path == Path::new(SYSTEM_SOCKET))
}

#[cfg(test)]
extern crate self as quorate_cli;
#[cfg(test)]
mod tests;
