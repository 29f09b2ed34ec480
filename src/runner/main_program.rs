//! The program of `quorate serve -- CMD`, on its way from the command line to the service runner
//! (R302).
//!
//! The daemon writes the program to the standard input of the runner that it starts. The runner's
//! own environment stays clean, so the programs of service files get none of the daemon's variables.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};

use quorate_protocol::text::program_name;
use quorate_settings::delegation::Delegation;
use quorate_settings::main_service::MainDefinition;
use quorate_system::failure::{Exit, Failure};
use quorate_system::kill;
use quorate_system::trusted_path::Owners;
use quorate_wire::environment::{self, DAEMON_ONLY};
use rustix::fs::{Access, access};
use serde::{Deserialize, Serialize};

use crate::container::survey::ContainerStep;
use crate::program::{self, DIRECTORY};
use crate::working_directory;

/// The service `main`, with what its program inherits from the daemon.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MainProgram {
    /// The definition. Its first word is an absolute path.
    pub definition: MainDefinition,
    pub(super) variables: Vec<(OsString, OsString)>,
}

impl MainProgram {
    /// Finds the program of `definition`, and takes the variables of this process.
    pub fn find(definition: &MainDefinition) -> Result<Self, Failure> {
        check_stoppable(&definition.command, Delegation::of_step)?;
        let path = absolute(&search(&definition.command[0])?)?;
        let exit = if path.exists() { Exit::Permission } else { Exit::NoInput };
        let path = path.into_os_string().into_string().map_err(|path| {
            Failure::new(Exit::Config, format!("{} is not valid UTF-8: rename it", path.display()))
        })?;
        program::trusted(&path, Owners::Anyone).map_err(|why| Failure::new(exit, why))?;

        let mut definition = definition.clone();
        definition.command[0] = path;
        let is_inherited =
            |name: &OsStr| name != DIRECTORY && DAEMON_ONLY.iter().all(|own| name != *own);
        let inherited = std::env::vars_os().filter(|(name, _)| is_inherited(name));
        let directory = working_directory::name().map(|path| (DIRECTORY.into(), path.into()));
        let variables: Vec<_> = inherited.chain(directory).collect();

        let step = definition.service().run.pop().expect("CMD is the last step");
        if let Some(step) = ContainerStep::of(&step, variables.clone(), Path::new("")) {
            step.check_local().map_err(|why| Failure::new(Exit::Config, why))?;
        }
        Ok(Self { definition, variables })
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("the program has only text as keys")
    }

    /// Reads what `encode` has returned from standard input.
    pub(super) fn receive() -> Result<Self, String> {
        serde_json::from_reader(io::stdin().lock())
            .map_err(|error| format!("the daemon has not sent its program: {error}"))
    }
}

/// Fails if quorate could not end the work of `command`, which comes from a command line (R310, R311).
/// `examine` finds the work that the caller cannot own.
pub fn check_stoppable(
    command: &[String],
    examine: fn(&[String]) -> Option<Delegation>,
) -> Result<(), Failure> {
    // The step in the advice needs an absolute path. The caller reports a missing program.
    let mut words = command.to_vec();
    if let Ok(path) = search(&words[0]).and_then(|path| Ok(absolute(&path)?)) {
        words[0] = path.display().to_string();
    }

    if let Some(it) = examine(&words).or_else(|| Delegation::in_script(&words, Path::new(""))) {
        let message = format!("{}\n  {}", it.problem(), it.advice_for_program());
        return Err(Failure::new(Exit::Config, message));
    }
    kill::check_killable(&words[0]).map_err(|why| Failure::new(Exit::Config, why))
}

fn absolute(path: &Path) -> io::Result<PathBuf> {
    std::path::absolute(working_directory::name().unwrap_or_default().join(path))
}

/// Returns the file that a shell would run for the first `word` of a command ("Command Search and
/// Execution" in POSIX).
fn search(word: &str) -> Result<PathBuf, Failure> {
    // The word is not quoted, because the value may be a secret.
    if is_assignment(word) {
        let message = "the word after `--` sets a variable, but must name a program: set the \
                       variable before `quorate serve`";
        return Err(Failure::new(Exit::NoInput, message));
    }
    if word.contains('/') {
        return Ok(word.into());
    }

    let directories = std::env::var_os("PATH").unwrap_or_else(|| environment::PATH.into());
    let candidates = std::env::split_paths(&directories).map(|directory| directory.join(word));
    let files: Vec<_> = candidates.filter(|path| path.is_file()).collect();

    // A file that is not executable is returned last, so that the error can name it.
    let executable = files.iter().find(|path| access(*path, Access::EXEC_OK).is_ok());
    if let Some(path) = executable.or(files.first()) {
        return Ok(path.clone());
    }

    let name = program_name(word);
    let advice = if word.contains(' ') {
        "give each of its arguments as a word of its own".to_owned()
    } else if Path::new(word).is_file() {
        format!("write ./{name} for the file in this directory")
    } else {
        "install it, or give its path".to_owned()
    };
    Err(Failure::new(Exit::NoInput, format!("there is no program `{name}` in PATH: {advice}")))
}

/// Returns whether a shell would take `word` for the assignment of a variable.
fn is_assignment(word: &str) -> bool {
    let is_name = |name: &str| name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
    word.split_once('=').is_some_and(|(name, _)| is_name(name))
}
