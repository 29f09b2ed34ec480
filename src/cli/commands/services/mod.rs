//! The `quorate service` commands that list, edit, stop and start services.
//!
//! Each node has its own file for every service, and the content of that file is a *definition*.
//! The cluster records only which definition is *wanted*. An operator edits the file on one node,
//! and then runs `quorate service pull` on the other nodes. The *service runner* is the process
//! that reads the files and runs the services.
//!
//! This file declares the commands. The child modules implement them:
//!
//! | module | job |
//! |---|---|
//! | `list` | `service list` and `service show` |
//! | `write` | `service add` and `service set`, which write this node's file |
//! | `remove` | `service remove`, which deletes this node's file |
//! | `control` | `service stop`, `start` and `restart`, which act on the whole cluster |
//! | `signal` | `service signal`, which sends a signal to the program on the master |
//! | `file` | reads, writes and deletes service files |
//! | `command_line` | recognizes the service of `quorate serve -- CMD`, which has no file |
//! | `preflight` | checks whether this node could run a service |
//! | `rollout` | puts a changed file into effect, on this node and in the cluster |

mod list;
mod write;
mod remove;
pub(crate) mod control;
mod signal;
mod file;
pub(super) mod command_line;
mod preflight;
mod rollout;

use std::time::Duration;

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_runner::{StartedBy, helper};
use quorate_settings::paths::ResolvedPath;
use quorate_settings::service::{self, NAME_RULE};
use quorate_settings::suggest::did_you_mean;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::StatusReport;
use quorate_wire::services::ServiceReport;
use rustix::process::Pid;

use crate::args::{Args, UsageError};
use crate::command::CommandGroup::{Internal, Services};
use crate::command::{
    Access, CommandSpec, DENIED, DRY_RUN, Flag, JSON, NO_ANSWER, Operand, UNDECIDED, UNREACHABLE,
    WAIT, action, option, spec, switch,
};
use crate::query::selection::SELECTING;

pub use file::{FileBase, file_of};
pub(super) use file::{delete, lock, read, read_installed, store, unchanged};
pub use list::ServicesReport;
pub(super) use preflight::{conflicts, examine, print_results, run_preflight, trial};
pub(super) use rollout::{activate, missing_pull, put_into_effect};
pub use write::FileChange;

/// How long the daemon may take to answer a request to reload, record or restart a service.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a change on the master may take to appear in the status of another node.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause between two status requests while a command waits for a change.
const POLL_EVERY: Duration = Duration::from_millis(50);

const FORCE: Flag = switch("force", "write the file although this node could not run it");

// Exit codes, with their descriptions for the help.
const NOT_IN_EFFECT: (u8, &str) =
    (75, "the file is written, but not in effect yet; see the message");
const HAS_NO_FILE: (u8, &str) = (1, "the service is the CMD of `quorate serve`");
const NEEDS_ROOT: (u8, &str) = (77, "permission denied: run it as root");
const REJECTED_OR_FAILED: (u8, &str) = (1, "rejected, or the service has failed; see the message");

/// The exit codes of `service add` and `service set`.
const WRITE_EXITS: &[(u8, &str)] = &[
    HAS_NO_FILE,
    (65, "the file would be invalid; see the message"),
    (66, "there is no such service"),
    (73, "the file cannot be written"),
    NOT_IN_EFFECT,
    NEEDS_ROOT,
    (107, "this node could not run the service: see --force"),
];
/// The exit codes of `service stop` and `service start`.
const STOP_START_EXITS: &[(u8, &str)] = &[REJECTED_OR_FAILED, UNREACHABLE, UNDECIDED, DENIED];

pub(super) const LIST: CommandSpec = CommandSpec {
    operand: Operand::Optional("SERVICE"),
    flags: &[JSON],
    about: "Shows the state of each service, where it runs and since when, and which other\n\
            nodes are ready to take it over. You can run this command on any node.",
    exits: SELECTING,
    access: Access::Remote,
    examples: "quorate service list",
    ..spec("service list", Services, "list the services, and where they run", list::parse)
};

pub(super) const SHOW: CommandSpec = CommandSpec {
    name: "service show",
    operand: Operand::One("SERVICE"),
    summary: "show a service and this node's file for it",
    about: "Also asks the master for the process id of each `command`. Secrets are masked.\n\
            The file is shown only to root on the node, not over --host. With --json, the\n\
            output is that of `quorate service list SERVICE`, with `processes` added.",
    examples: "quorate service show web",
    ..LIST
};

pub(super) const ADD: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("SERVICE", "KEY=VALUE"),
    flags: &[DRY_RUN, FORCE],
    about: "Writes services/SERVICE.yaml beside node.yaml, and puts it into effect. An\n\
            existing service of that name is replaced. Run this command as root on one\n\
            node, and then `service pull` on every other node that may become master.\n\n\
            Typical keys are address=192.0.2.10, run.unit=nginx, check.http=URL and\n\
            health.process=haproxy. A repeated key adds an item to its list. A value in\n\
            brackets or braces is YAML. All keys are in configuration.md.",
    exits: WRITE_EXITS,
    examples: "quorate service add web address=192.0.2.10\n\
               quorate service add web address=192.0.2.10 run.unit=nginx",
    ..spec("service add", Services, "add a service to this node, or replace it", write::parse)
};

pub(super) const SET: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("SERVICE", "KEY=VALUE"),
    flags: &[DRY_RUN, FORCE],
    about: "Takes the keys of `service add`, and leaves the rest of the file as it is.\n\
            KEY= without a value removes a key. Steps restart only if they have changed.\n\
            address=IP replaces all addresses. If it is unclear which step or probe is\n\
            meant, the command changes nothing, and prints the whole list to type.\n\n\
            The result becomes the wanted definition, which the other nodes pull. With\n\
            --force and no key, this node's file becomes the wanted one as it is.",
    exits: WRITE_EXITS,
    examples: "quorate service set web check.http=http://127.0.0.1/health",
    ..spec("service set", Services, "change keys of a service on this node", write::parse)
};

pub(super) const REMOVE: CommandSpec = CommandSpec {
    operand: Operand::One("SERVICE"),
    about: "On the master, removes the service from the cluster: it stops, and starts on no\n\
            node again. `service pull` then deletes its file on the other nodes. On any\n\
            other node, the command only deletes the local file. While the cluster has the\n\
            service, a node without it becomes master only as the last resort.",
    exits: &[HAS_NO_FILE, (73, "the file cannot be deleted"), NOT_IN_EFFECT, NEEDS_ROOT],
    examples: "quorate service remove web",
    ..spec("service remove", Services, "remove a service", remove::parse)
};

pub(super) const STOP: CommandSpec = CommandSpec {
    operand: Operand::One("SERVICE"),
    flags: &[DRY_RUN, WAIT],
    about: "The service runs on no node until `service start`. A stopped service does not\n\
            affect whether a node is eligible. cluster.yaml records the stop. The\n\
            command waits until the service has stopped, for as long as `stop` allows.",
    exits: STOP_START_EXITS,
    access: Access::Remote,
    examples: "quorate service stop web",
    ..spec(
        "service stop",
        Services,
        "stop a service in the whole cluster",
        control::parse_stop_or_start,
    )
};

pub(super) const START: CommandSpec = CommandSpec {
    operand: Operand::One("SERVICE"),
    flags: &[DRY_RUN, WAIT],
    about: "Waits up to two minutes until the service is running, and fails if the service\n\
            crashes within five seconds after that. During `maintenance on --stop`, exits\n\
            with 75 at once; the service then starts when the maintenance ends.",
    exits: STOP_START_EXITS,
    access: Access::Remote,
    examples: "quorate service start web",
    ..spec(
        "service start",
        Services,
        "start a service that was stopped",
        control::parse_stop_or_start,
    )
};

pub(super) const RESTART: CommandSpec = CommandSpec {
    operand: Operand::One("SERVICE"),
    about: "The master stops the steps and starts them again. It keeps the addresses and\n\
            mastership. Waits as long as `stop` allows, and up to two more minutes for the\n\
            start. Fails if the service crashes within five seconds after that.",
    exits: &[REJECTED_OR_FAILED, UNREACHABLE, NO_ANSWER, DENIED],
    access: Access::Remote,
    examples: "quorate service restart web",
    ..spec("service restart", Services, "restart the steps of a service", control::parse_restart)
};

pub(super) const SIGNAL: CommandSpec = CommandSpec {
    operand: Operand::Two("SERVICE", "SIGNAL"),
    about: "The master sends SIGNAL to the main process of each `command` under `run`, and\n\
            not to its children. The command prints which process got it. A unit gets no\n\
            signal: the command names the init system's way to reload it.\n\n\
            SIGNAL is HUP, USR1, USR2, WINCH, TTIN, TTOU, ALRM, CONT, INT, QUIT, TERM, ABRT\n\
            or KILL. If the signal ends the program, that counts like any other exit.",
    exits: &[
        (1, "the service has no program, or a program did not get the signal"),
        UNREACHABLE,
        (75, "no answer in time; the signal may have been sent"),
        DENIED,
    ],
    access: Access::Remote,
    examples: "quorate service signal web HUP",
    ..spec("service signal", Services, "send a signal to the program of a service", signal::parse)
};

/// The internal command that runs the service runner.
pub(super) const RUNNER: CommandSpec = CommandSpec {
    flags: &[
        option("child-of", "PID", "end with the daemon that has started it"),
        switch("with-program", "read that daemon's program from standard input"),
    ],
    access: Access::Daemon,
    ..spec(quorate_runner::NAME, Internal, "run the services of this node", |args| {
        let daemon = args.number("child-of")?.and_then(|pid| Pid::from_raw(pid.try_into().ok()?));
        let started_by = match daemon {
            Some(daemon) if args.has("with-program") => StartedBy::DaemonWithProgram(daemon),
            Some(daemon) => StartedBy::Daemon(daemon),
            None => StartedBy::Init,
        };
        action(move |paths, _| {
            quorate_runner::run(paths, started_by)
                .map(|()| Exit::Done)
                .map_err(|why| Failure::new(Exit::TryAgain, why))
        })
    })
};

/// The internal command with which OpenRC and runit start the service runner at a reload.
pub(super) const START_RUNNER: CommandSpec = CommandSpec {
    access: Access::Local,
    ..spec("start-service-runner", Internal, "start the service runner if it is needed", |_| {
        action(rollout::start_runner_for_files)
    })
};

/// The internal command with which the service runner runs one step of a service.
pub(super) const STEP: CommandSpec = CommandSpec {
    operand: Operand::Trailing("WORD"),
    ..spec(helper::NAME, Internal, "run one step of a service", |args| {
        let argv = std::mem::take(&mut args.operands);
        action(move |_, _| Ok(helper::run(&argv)))
    })
};

/// Parses the `SERVICE` operand, and returns the name in lower case.
pub(super) fn service_name(args: &mut Args) -> Result<String, UsageError> {
    let name = args.name("SERVICE")?.to_lowercase();
    if service::is_name(&name) { Ok(name) } else { Err(args.error(format!("{name}: {NAME_RULE}"))) }
}

/// Returns the report about the service `name` in `status`. A removed service is still reported
/// while some node has its file.
pub(super) fn find<'a>(status: &'a StatusReport, name: &str) -> Option<&'a ServiceReport> {
    status.services.iter().find(|service| service.name == name)
}

/// Requests the current report about the service `name` from the daemon. Fails if no node has the
/// service, or if the service was removed.
fn fetch_report(socket: &ResolvedPath, name: &str) -> Result<ServiceReport, Failure> {
    let status = client::status(socket, ANSWER_LIMIT)?;

    let Some(report) = find(&status, name) else {
        let names: Vec<_> = status.services.iter().map(|service| service.name.as_str()).collect();
        let message = format!("no node has a service {name}{}", did_you_mean(name, &names));
        return Err(Failure::new(Exit::No, message));
    };
    if report.removed {
        let message = format!(
            "{name} was removed. To add it again, run quorate service set {name} --force on a node \
             that still has its file"
        );
        return Err(Failure::new(Exit::No, message));
    }

    Ok(report.clone())
}
