//! `quorate service-step`, the short-lived process between a supervisor and what it runs. It does
//! what may block or needs a single thread: changing the user, and talking to an init. The shipped
//! hooks `service` and `vip` call it too.

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use quorate_config::settings::users;
use quorate_config::wire::environment;
use quorate_protocol::text::program_name;
use quorate_supervisor::{child_limits, exec};
use quorate_system::account::Account;
use quorate_system::init::Init;
use quorate_system::trusted_path;
use rustix::fs::Mode;
use rustix::process::{Signal, geteuid, getppid, set_parent_process_death_signal, setsid, umask};

use crate::runner::step::StepHost;
use crate::runner::unit::{JobOrder, Unit, UnitFault};
use crate::runner::{each, vip};

/// The name of this process on the command line.
pub const NAME: &str = "service-step";
/// This program, even if its file has been replaced.
pub(super) const PROGRAM: &str = "/proc/self/exe";
/// The words in front of a command that is to run with the normal OOM score.
pub(super) const UNSPARED: [&str; 3] = [PROGRAM, NAME, "unspared"];
/// How long the hook `service` waits before it kills a unit.
const WITHIN_DEFAULT: Duration = Duration::from_millis(300);

/// The exit code of [`for_unit`] after which its last line is the whole reason for the failure.
pub(super) const UNIT_FAULT: u8 = 3;

/// Why a shipped hook has failed.
#[derive(Debug)]
pub(super) enum HookFailure {
    /// Its arguments make no sense. Nothing was done.
    Usage(String),
    Failed(String),
}

/// The command line that runs `command` as `user`, if only root and that user can change the program.
pub(super) fn as_user(user: Option<&str>, command: &[String]) -> Vec<String> {
    let own = [PROGRAM, NAME, "as", user.unwrap_or_default()].map(str::to_owned);
    [&own, command].concat()
}

/// The command line for the `start` or `check` of a unit.
pub(super) fn for_unit(name: &str, event: &str) -> Vec<String> {
    [PROGRAM, NAME, "unit-step", name, event].map(str::to_owned).into()
}

pub(super) fn to_stop_unit(name: &str, within: Duration, host: &StepHost) -> Vec<String> {
    let within = within.as_millis().to_string();
    let order = host.is_terminating.then_some("unordered");
    let argv =
        [PROGRAM, NAME, "unit", name, "within", &within].into_iter().chain(order).chain(["backup"]);
    argv.map(str::to_owned).collect()
}

/// Returns the exit code.
pub fn run(argv: &[OsString]) -> u8 {
    let argv: Vec<_> = argv.iter().map(|word| word.to_string_lossy()).collect();
    let argv: Vec<&str> = argv.iter().map(AsRef::as_ref).collect();
    let (hook, outcome) = match argv[..] {
        ["as", user, program, ref arguments @ ..] => {
            print("quorate", &execute(user, program, arguments));
            return exec::CANNOT_START;
        }
        ["unspared", program, ref arguments @ ..] => {
            print("quorate", &execute_unspared(program, arguments));
            return exec::CANNOT_START;
        }
        [each::NAME, ref argv @ ..] => ("quorate", each::run(argv).map_err(HookFailure::Failed)),
        ["unit-step", name, event] => return unit_step(name, event),
        ["unit", ref argv @ ..] => ("service", unit_hook(argv)),
        ["vip", ref argv @ ..] => ("vip", vip::hook(argv)),
        ["vip-holder", ref argv @ ..] => ("vip", vip::hold(argv)),
        _ => ("quorate", Err(HookFailure::Usage(format!("{NAME} is started by quorate only")))),
    };
    let (code, message) = match outcome {
        Ok(()) => return 0,
        Err(HookFailure::Failed(message)) => (1, message),
        Err(HookFailure::Usage(message)) => (2, message),
    };
    print(hook, &message);
    code
}

fn unit_step(name: &str, event: &str) -> u8 {
    let outcome = match Init::running() {
        Some(init) if event == "start" => Unit { init, name }.start(),
        Some(init) => Unit { init, name }.verify(),
        None => Err(UnitFault::Unknown(NO_INIT.to_owned())),
    };
    let Err(fault) = outcome else { return 0 };
    // If standard error is closed, the exit code remains.
    let _ = writeln!(io::stderr(), "{}", fault.reason());
    UNIT_FAULT
}

fn print(program: &str, message: &str) {
    // If standard error is closed, the exit code remains.
    let _ = writeln!(io::stderr(), "{program}: {message}");
}

/// The event in the last arguments of a hook, which may be those of keepalived.
pub(super) fn event<'a>(argv: &[&'a str]) -> Result<&'a str, HookFailure> {
    let event = match argv {
        // The arguments of keepalived are the same for `check` and `master`.
        [_, ..] if std::env::var_os(environment::EVENT).is_some_and(|it| it == "check") => "check",
        ["INSTANCE" | "GROUP" | "\"INSTANCE\"" | "\"GROUP\"", rest @ ..] => {
            rest.get(1).unwrap_or(&"BACKUP")
        }
        [event, ..] => event,
        [] => "",
    };
    match event {
        "" => Err(HookFailure::Usage("no event is given".into())),
        "MASTER" => Ok("master"),
        event => Ok(event),
    }
}

/// `NAME [within MS] [by INIT] EVENT …`
fn unit_hook(argv: &[&str]) -> Result<(), HookFailure> {
    let usage = |message: &str| HookFailure::Usage(message.to_owned());
    let named = argv.split_first().filter(|(name, _)| !name.is_empty() && !name.starts_with('-'));
    let (name, mut rest) = named.ok_or_else(|| usage("no name of a service is given"))?;
    let mut within = WITHIN_DEFAULT;
    let mut init = None;
    let mut order = JobOrder::Kept;
    while let Some(option @ (&"within" | &"by" | &"unordered")) = rest.first() {
        let value = rest.get(1).copied().unwrap_or_default();
        match *option {
            "within" => {
                within = Duration::from_millis(
                    value.parse().map_err(|_| usage("within needs milliseconds"))?,
                )
            }
            "by" => {
                init = Some(
                    Init::named(value).ok_or_else(|| usage("by needs openrc, runit or systemd"))?,
                )
            }
            _ => order = JobOrder::Ignored,
        }
        rest = &rest[if *option == "unordered" { 1 } else { 2 }..];
    }
    let event = event(rest)?;
    let init = init.or_else(Init::running).ok_or_else(|| usage(NO_INIT))?;
    let unit = Unit { init, name };
    let outcome = match event {
        "master" => unit.start().map_err(|it| unit.hook_message(it, "was started and is now")),
        "check" => unit.verify().map_err(|it| unit.hook_message(it, "should run and is")),
        _ => unit.stop(within, order),
    };
    outcome.map_err(HookFailure::Failed)
}

pub(super) const NO_INIT: &str = "neither systemd nor OpenRC nor runit is running here";

/// Returns only if the program cannot be executed, with the reason.
#[expect(clippy::disallowed_methods, reason = "the programs of services start here only")]
fn execute(user: &str, program: &str, arguments: &[&str]) -> String {
    // Outside the runner's session, what it leaves behind is recognized as an orphan. This fails
    // for a process that has a session already, and for a probe, which is killed by its group.
    let _ = setsid();
    child_limits::spare_no_longer();
    umask(Mode::WGRP | Mode::WOTH);
    let mut command = Command::new(program);
    command.args(arguments).current_dir("/");
    match become_user(user, &mut command).and_then(|()| trusted(program, geteuid().as_raw())) {
        Ok(()) => format!("cannot start {program}: {}", command.exec()),
        Err(why) => why,
    }
}

/// Returns only if the program cannot be executed, with the reason.
#[expect(clippy::disallowed_methods, reason = "the programs of an init pass through here")]
fn execute_unspared(program: &str, arguments: &[&str]) -> String {
    child_limits::spare_no_longer();
    format!("cannot run {program}: {}", Command::new(program).args(arguments).exec())
}

fn become_user(user: &str, command: &mut Command) -> Result<(), String> {
    if user.is_empty() {
        return Ok(());
    }
    let passwd = users::read("/etc/passwd");
    let account = account(&passwd, user)?;
    let name = users::name_of(&passwd, account.uid).unwrap_or(user);
    command
        .env("USER", name)
        .env("LOGNAME", name)
        .envs(users::home_of(&passwd, name).map(|it| ("HOME", it)));
    let parent = getppid();
    let groups = users::groups_of(&users::read("/etc/group"), name);
    account
        .assume_with(&groups)
        .map_err(|error| format!("cannot change to user {user}: {error}"))?;
    // A change of the user clears the signal (prctl(2), PR_SET_PDEATHSIG).
    let is_tied =
        set_parent_process_death_signal(Some(Signal::KILL)).is_ok() && getppid() == parent;
    is_tied.then_some(()).ok_or_else(|| "its supervisor has ended".into())
}

pub(super) fn account(passwd: &str, user: &str) -> Result<Account, String> {
    let ids = users::ids_of(passwd, user);
    ids.map(|(uid, gid)| Account { uid, gid })
        .ok_or_else(|| format!("/etc/passwd has no user {user}: add it, or correct `user`"))
}

pub(super) fn trusted(program: &str, user: u32) -> Result<(), String> {
    if program.contains(' ') && !Path::new(program).exists() {
        let name = program_name(program);
        return Err(format!("{name} does not exist: put a comma before each of its arguments"));
    }
    trusted_path::check_for(Path::new(program), user, "the service file")
        .map_err(|why| why.to_string())
}
