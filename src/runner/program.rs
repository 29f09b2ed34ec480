//! Turns the helper process into a program of a service: changes the user, applies the program's
//! directory, variables and log, and executes the program (R299).
//!
//! The examination of a service *rehearses* the same steps in a helper process, because only the
//! program's user can tell which files that user can open.

mod files;

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use quorate_protocol::runner::program::ProgramSetup;
use quorate_protocol::text::program_name;
use quorate_settings::service::OWN_PROGRAM;
use quorate_supervisor::child_limits;
use quorate_system::account::Account;
use quorate_system::trusted_path::{self, Owners};
use quorate_system::{kill, users};
use rustix::fs::Mode;
use rustix::process::{Signal, geteuid, getppid, set_parent_process_death_signal, setsid, umask};
use rustix::stdio::{dup2_stderr, dup2_stdout};

use crate::{container, helper, unit};

/// The helper's task that rehearses a start.
pub(super) const REHEARSE: &str = "rehearse";
/// The variable that carries a `ProgramSetup` to the helper, as JSON. In this form, a variable such
/// as `LD_PRELOAD` has no effect on quorate's own processes, and `ps` does not show it.
const SETUP_VARIABLE: &str = "QUORATE_PROGRAM_SETUP";
/// The variable with the name of the working directory, in which links are not resolved.
pub(super) const DIRECTORY: &str = "PWD";
/// How error messages name the place where the user has to correct a setting.
const DEFINITION: &str = "the service file or command line";
/// The maximum number of warnings about one `env_file`.
const WARNINGS_MAX: usize = 10;

/// The warnings of a rehearsal, or the reason why the program would not start.
type Rehearsal = Result<Vec<String>, String>;

/// Returns the variable that makes `execute` apply `setup`.
pub(super) fn setup_variable(setup: &ProgramSetup) -> (String, String) {
    (SETUP_VARIABLE.to_owned(), json_of(setup))
}

/// Replaces this process with `program`, running as `user`. Returns only on failure, with the
/// reason.
#[expect(clippy::disallowed_methods, reason = "the programs of services start here only")]
pub(super) fn execute(user: &str, program: &str, arguments: &[&str]) -> String {
    detach();
    let prepared = inherited_setup().and_then(|setup| {
        // Only a `command` step has this variable.
        if std::env::var_os(SETUP_VARIABLE).is_some() {
            kill::check_killable(program)?;
        }
        let variables = prepare(user, program, &setup)?;
        redirect_output(&setup).map(|()| variables)
    });

    match prepared {
        Ok(variables) => {
            let mut command = Command::new(file_of(program));
            command.args(arguments).env_remove(SETUP_VARIABLE).envs(variables);
            format!("cannot start {program}: {}", command.exec())
        }
        Err(why) => why,
    }
}

/// Separates this process from the runner.
pub(super) fn detach() {
    // Start a new session. The runner can then tell by the session id which processes the program
    // has left behind, and which are the runner's own.
    //
    // Errors are ignored, because `setsid` fails only in two harmless cases:
    //
    // - This process already leads a session.
    // - The program is a probe, and leads its own process group. The runner kills a probe through
    //   that group, so no session is needed.
    let _ = setsid();
    // The program must not inherit the runner's CPU priority and OOM score.
    child_limits::spare_no_longer();
}

/// Returns the file that is executed for `program`, the first word of a command.
pub(super) fn file_of(program: &str) -> &str {
    if program == OWN_PROGRAM { helper::PROGRAM } else { program }
}

/// Returns the setup that the runner has given this process.
pub(super) fn inherited_setup() -> Result<ProgramSetup, String> {
    std::env::var(SETUP_VARIABLE).map_or_else(|_| Ok(Default::default()), |json| setup_from(&json))
}

/// Returns whether the variable `name` is meant for the helper alone.
pub(super) fn is_internal(name: &str) -> bool {
    [SETUP_VARIABLE, container::LEDGERS].contains(&name)
}

/// Gives this process the `user`, the directory and the umask of `program`. Returns the variables
/// that the program gets in addition to those of this process.
pub(super) fn prepare(
    user: &str,
    program: &str,
    setup: &ProgramSetup,
) -> Result<Vec<(String, OsString)>, String> {
    if !setup.is_from_command_line {
        umask(Mode::WGRP | Mode::WOTH);
    } else if setup.dir.is_none() {
        enter_daemons_directory()?;
    }

    let Entered { variables, warnings } = enter(user, program, setup)?;
    for warning in warnings {
        helper::print("quorate", &warning);
    }
    Ok(variables)
}

/// Makes the `log` of `setup` the standard output and the standard error of this process.
pub(super) fn redirect_output(setup: &ProgramSetup) -> Result<(), String> {
    let Some(path) = &setup.log else { return Ok(()) };
    let log = files::open_log(path)?;
    let redirected = dup2_stdout(&log).and_then(|()| dup2_stderr(&log));
    redirected.map_err(|errno| files::unusable("log", path, &errno.into()))
}

/// Enters the daemon's directory by its name, which may lead to a new release by now. The inherited
/// directory stays if that name is gone.
fn enter_daemons_directory() -> Result<(), String> {
    match std::env::var(DIRECTORY) {
        Ok(dir) if Path::new(&dir).is_symlink() || Path::new(&dir).exists() => {
            std::env::set_current_dir(&dir).map_err(|error| format!("cannot enter {dir}: {error}"))
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Tests whether `user` could run `program` with the paths in `setup`. This changes nothing on the
/// machine.
pub(super) fn rehearse(user: Option<&str>, program: &str, setup: &ProgramSetup) -> Rehearsal {
    let paths = ProgramSetup { env: Default::default(), ..setup.clone() };
    let has_paths = [&paths.dir, &paths.env_file, &paths.log].into_iter().any(Option::is_some);
    if user.is_none() && !has_paths {
        return Ok(Vec::new());
    }

    let user = user.unwrap_or_default();
    let argv = [helper::PROGRAM, helper::NAME, REHEARSE, user, program, &json_of(&paths)];
    let output = unit::capture(&argv)?;
    serde_json::from_slice(&output.stdout).map_err(|_| unit::failure_text(helper::NAME, &output))?
}

/// Performs `rehearse` in the helper process, prints the result, and returns the exit code.
pub(super) fn print_rehearsal(user: &str, program: &str, setup: &str) -> u8 {
    let rehearsal: Rehearsal = setup_from(setup).and_then(|setup| {
        let mut warnings = enter(user, program, &setup)?.warnings;
        if let Some(dir) = &setup.dir {
            warnings.extend(files::warning_about_dir(dir));
        }
        if let Some(path) = &setup.log {
            files::check_log(path)?;
        }
        Ok(warnings)
    });

    let json = serde_json::to_string(&rehearsal).expect("texts are always JSON");
    u8::from(writeln!(io::stdout(), "{json}").is_err())
}

fn json_of(setup: &ProgramSetup) -> String {
    serde_json::to_string(setup).expect("texts are always JSON")
}

fn setup_from(json: &str) -> Result<ProgramSetup, String> {
    serde_json::from_str(json).map_err(|_| format!("{} is started by quorate only", helper::NAME))
}

/// The result of `enter`.
struct Entered {
    /// The variables of the program. Of several with one name, the last one counts.
    variables: Vec<(String, OsString)>,
    warnings: Vec<String>,
}

/// Changes this process to `user` and to the program's directory, checks `program`, and reads its
/// variables.
fn enter(user: &str, program: &str, setup: &ProgramSetup) -> Result<Entered, String> {
    // Root reads the file only if nobody else can replace it. Otherwise its owner could link it to
    // any of root's files, and receive the content.
    let read_as_root = match &setup.env_file {
        Some(path) if trusted_path::check_owners(Path::new(path)).is_ok() => {
            Some(files::read_variables(path, Owners::of_this_process())?)
        }
        Some(_) | None => None,
    };

    let mut variables = Vec::new();
    let mut owners = Owners::of_this_process();
    if !user.is_empty() {
        variables = become_user(user)?;
        owners = owners_for(geteuid().as_raw());
    }
    trusted(program, if setup.is_from_command_line { Owners::Anyone } else { owners })?;

    let default_dir = if setup.is_from_command_line { None } else { Some("/") };
    if let Some(dir) = setup.dir.as_deref().or(default_dir) {
        std::env::set_current_dir(dir).map_err(|error| files::unusable("dir", dir, &error))?;
    }
    variables.extend(setup.dir.iter().map(|dir| (DIRECTORY.to_owned(), dir.into())));
    variables.extend(setup.env.iter().map(|(name, value)| (name.clone(), value.into())));

    let mut warnings = Vec::new();
    if let Some(path) = &setup.env_file {
        let file = match read_as_root {
            Some(file) => file,
            None => files::read_variables(path, owners)?,
        };
        variables.extend(file.variables);
        let shown = file.warnings.iter().take(WARNINGS_MAX);
        warnings.extend(shown.map(|(line, why)| format!("{path}:{line}: {why}")));
    }
    Ok(Entered { variables, warnings })
}

/// Switches this process to `user`, and returns the variables that describe that user.
fn become_user(user: &str) -> Result<Vec<(String, OsString)>, String> {
    let passwd = users::read("/etc/passwd");
    let account = account(&passwd, user)?;
    let name = users::name_of(&passwd, account.uid).unwrap_or(user);
    let mut variables = vec![("USER".to_owned(), name.into()), ("LOGNAME".to_owned(), name.into())];
    variables.extend(users::home_of(&passwd, name).map(|home| ("HOME".to_owned(), home.into())));

    let parent = getppid();
    let groups = users::groups_of(&users::read("/etc/group"), name);
    account
        .assume_with(&groups)
        .map_err(|error| format!("cannot change to user {user}: {error}"))?;

    // Changing the user clears the parent-death signal (prctl(2), `PR_SET_PDEATHSIG`). Set it
    // again, and check that the parent has not died in between.
    let dies_with_parent =
        set_parent_process_death_signal(Some(Signal::KILL)).is_ok() && getppid() == parent;
    if dies_with_parent { Ok(variables) } else { Err("its supervisor has ended".into()) }
}

/// Looks up `user`, a name or a number, in the text `passwd` of /etc/passwd.
pub(super) fn account(passwd: &str, user: &str) -> Result<Account, String> {
    let ids = users::ids_of(passwd, user);
    ids.map(|(uid, gid)| Account { uid, gid })
        .ok_or_else(|| format!("/etc/passwd has no user {user}: add it, or correct `user`"))
}

/// Returns the accounts that may own a program whose `user` has the id `uid`. The owner of a
/// program can act as its user, so root's programs must belong to root.
pub(super) fn owners_for(uid: u32) -> Owners {
    if uid == 0 { Owners::RootAnd(uid) } else { Owners::AnyFor(uid) }
}

/// Checks that `program` exists, and that only `owners` can modify it.
pub(super) fn trusted(program: &str, owners: Owners) -> Result<(), String> {
    // The runner is that program already.
    if program == OWN_PROGRAM {
        return Ok(());
    }
    if owners == Owners::Anyone {
        let checked = trusted_path::check_for(Path::new(program), owners, "the command line");
        return checked.map_err(|why| why.to_string());
    }

    // A missing program with a space in its name is probably a command line that was written as one
    // string.
    if program.contains(' ') && !Path::new(program).exists() {
        let name = program_name(program);
        return Err(format!("{name} does not exist: put a comma before each of its arguments"));
    }
    trusted_path::check_for(Path::new(program), owners, DEFINITION).map_err(|why| why.to_string())
}
