//! `quorate service-step`, a short-lived helper process that a supervisor runs for each program of
//! a service.
//!
//! The helper does the work that may block or that needs a single-threaded process: changing the
//! user, and calling the init system. The `service` and `vip` hooks that ship with quorate use it
//! too. The first argument selects the task:
//!
//! | arguments | task |
//! |---|---|
//! | `as USER PROGRAM …` | runs a program as a user, or as the current user if `USER` is empty |
//! | `rehearse USER PROGRAM SETUP` | tests whether `as` could start a program |
//! | `unspared PROGRAM …` | runs a program without the runner's protection from the OOM killer |
//! | `containers TASK USER LINE …` | runs the containers of a line, or answers a question about them |
//! | `stop-containers STEP` | stops the containers of a step |
//! | `each …` | runs several commands in sequence |
//! | `unit-step NAME EVENT` | starts or checks a unit of a service |
//! | `unit …` | implements the `service` hook, and stops a unit of a service |
//! | `vip …`, `vip-holder …` | implement the `vip` hook, and the renewer of its addresses |

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use quorate_protocol::runner::definition::PLANNED_EXIT_AFTER;
use quorate_supervisor::{child_limits, exec};
use quorate_system::init::Init;
use quorate_wire::environment;

use crate::step::StepHost;
use crate::unit::{JobOrder, Unit, UnitFault};
use crate::{container, each, program, vip};

/// The subcommand that starts this helper.
pub const NAME: &str = "service-step";
/// A path to the running executable that stays valid even if an upgrade has replaced the file.
pub(super) const PROGRAM: &str = "/proc/self/exe";
/// The command prefix that runs a program with the normal OOM score, instead of the runner's
/// protected score.
pub(super) const UNSPARED: [&str; 3] = [PROGRAM, NAME, "unspared"];
/// How long the `service` hook waits by default for a unit to stop, before it kills the unit.
const WITHIN_DEFAULT: Duration = Duration::from_millis(300);

/// The event of [`for_unit`] that replaces `check` in a step with `recycles: true`.
pub(super) const CHECK_RECYCLING: &str = "check-recycling";
/// The exit code with which a [`for_unit`] command reports a fault of the unit. The last line of
/// its output is then the complete error message.
pub(super) const UNIT_FAULT: u8 = 3;

/// The reason why one of the hooks that ship with quorate has failed.
#[derive(Debug)]
pub(super) enum HookFailure {
    /// The arguments are invalid. Nothing was done.
    Usage(String),
    Failed(String),
}

/// Returns a command line that runs `command` as `user`. When executed, it refuses to run the
/// program unless `program::trusted` accepts the program file.
pub(super) fn as_user(user: Option<&str>, command: &[String]) -> Vec<String> {
    let prefix = [PROGRAM, NAME, "as", user.unwrap_or_default()].map(str::to_owned);
    [&prefix, command].concat()
}

/// Returns a command line that starts or checks a unit. `event` is `start` or `check`.
pub(super) fn for_unit(name: &str, event: &str) -> Vec<String> {
    [PROGRAM, NAME, "unit-step", name, event].map(str::to_owned).into()
}

/// Returns a command line that stops a unit, and kills it if it has not stopped after `within`.
pub(super) fn to_stop_unit(name: &str, within: Duration, host: &StepHost) -> Vec<String> {
    let within = within.as_millis().to_string();
    // The command line runs `unit_hook` with the event `backup`, which stops the unit.
    //
    // If the runner itself is shutting down, add `unordered`, which makes systemd ignore the order
    // of units. Otherwise systemd would delay this stop until the runner has exited.
    let order = host.is_terminating.then_some("unordered");
    let argv =
        [PROGRAM, NAME, "unit", name, "within", &within].into_iter().chain(order).chain(["backup"]);
    argv.map(str::to_owned).collect()
}

/// Runs the helper with the arguments `argv`, and returns its exit code.
pub fn run(argv: &[OsString]) -> u8 {
    let argv: Vec<_> = argv.iter().map(|word| word.to_string_lossy()).collect();
    let argv: Vec<&str> = argv.iter().map(AsRef::as_ref).collect();

    // `prefix` is the program name that is printed before an error message. `execute` and
    // `execute_unspared` replace this process, so they return only on failure.
    let (prefix, outcome) = match argv[..] {
        ["as", user, program, ref arguments @ ..] => {
            print("quorate", &program::execute(user, program, arguments));
            return exec::CANNOT_START;
        }
        [program::REHEARSE, user, program, setup] => {
            return program::print_rehearsal(user, program, setup);
        }
        ["unspared", program, ref arguments @ ..] => {
            print("quorate", &execute_unspared(program, arguments));
            return exec::CANNOT_START;
        }
        [container::NAME, task, user, ref line @ ..] => return container::run(task, user, line),
        [container::stop::NAME, step] => return container::stop::run(step),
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
    print(prefix, &message);
    code
}

/// Starts the unit `name` if `event` is `start`, and otherwise checks it and prints its
/// `UnitActivity`. Returns the exit code.
fn unit_step(name: &str, event: &str) -> u8 {
    let planned_exit_after =
        if event == CHECK_RECYCLING { Duration::ZERO } else { PLANNED_EXIT_AFTER };
    let outcome = match Init::running() {
        Some(init) if event == "start" => Unit { init, name }.start(),
        Some(init) => Unit { init, name }.activity(planned_exit_after).and_then(|activity| {
            writeln!(io::stderr(), "{}", activity.line()).map_err(|error| error.to_string().into())
        }),
        None => Err(UnitFault::Unknown(NO_INIT.to_owned())),
    };

    let Err(fault) = outcome else { return 0 };
    // If standard error is closed, the exit code still reports the failure.
    let _ = writeln!(io::stderr(), "{}", fault.reason());
    UNIT_FAULT
}

pub(super) fn print(program: &str, message: &str) {
    // If standard error is closed, the exit code still reports the failure.
    let _ = writeln!(io::stderr(), "{program}: {message}");
}

/// Returns the event, such as `master` or `check`, from the trailing arguments of a hook. The
/// arguments are either the event itself, or those of a keepalived notify script, such as `INSTANCE
/// name MASTER 100`.
pub(super) fn event<'a>(argv: &[&'a str]) -> Result<&'a str, HookFailure> {
    let event = match argv {
        // If the environment says that the event is `check`, ignore the arguments. A hook that is
        // called in keepalived's style gets `INSTANCE name MASTER …` for a check too, so the
        // arguments would suggest the event `master`.
        [_, ..] if std::env::var_os(environment::EVENT).is_some_and(|event| event == "check") => {
            "check"
        }
        ["INSTANCE" | "GROUP" | "\"INSTANCE\"" | "\"GROUP\"", rest @ ..] => {
            // `rest` is `NAME STATE PRIORITY`. A missing state counts as `BACKUP`.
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

/// Runs the `service` hook, which starts, checks or stops a unit. The arguments are `NAME [within
/// MS] [by INIT] [unordered] EVENT …`.
fn unit_hook(argv: &[&str]) -> Result<(), HookFailure> {
    let usage = |message: &str| HookFailure::Usage(message.to_owned());
    let named = argv.split_first().filter(|(name, _)| !name.is_empty() && !name.starts_with('-'));
    let (name, mut rest) = named.ok_or_else(|| usage("no name of a service is given"))?;

    let mut within = WITHIN_DEFAULT;
    let mut init = None;
    let mut order = JobOrder::Kept;

    // Consume the options. The remaining arguments give the event.
    loop {
        let value = rest.get(1).copied().unwrap_or_default();
        match rest.first().copied() {
            Some("within") => {
                let milliseconds = value.parse().map_err(|_| usage("within needs milliseconds"))?;
                within = Duration::from_millis(milliseconds);
                rest = &rest[2..];
            }
            Some("by") => {
                let chosen = Init::named(value);
                init = Some(chosen.ok_or_else(|| usage("by needs openrc, runit or systemd"))?);
                rest = &rest[2..];
            }
            Some("unordered") => {
                order = JobOrder::Ignored;
                rest = &rest[1..];
            }
            Some(_) | None => break,
        }
    }

    let event = event(rest)?;
    let init = init.or_else(Init::running).ok_or_else(|| usage(NO_INIT))?;
    let unit = Unit { init, name };
    let outcome = match event {
        "master" => {
            unit.start().map_err(|fault| unit.hook_message(fault, "was started and is now"))
        }
        "check" => unit.verify().map_err(|fault| unit.hook_message(fault, "should run and is")),
        // Every other event means that this node is not master.
        _ => unit.stop(within, order),
    };
    outcome.map_err(HookFailure::Failed)
}

/// The error message for a machine without a supported init system.
pub(super) const NO_INIT: &str = "neither systemd nor OpenRC nor runit is running here";

/// Replaces this process with `program`, running with the normal OOM score. Returns only on
/// failure, with the reason.
#[expect(clippy::disallowed_methods, reason = "the programs of an init pass through here")]
fn execute_unspared(program: &str, arguments: &[&str]) -> String {
    child_limits::spare_no_longer();
    format!("cannot run {program}: {}", Command::new(program).args(arguments).exec())
}
