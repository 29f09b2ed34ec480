//! The `unit` probe, which checks that a systemd, OpenRC or runit service is running on this node.

use std::path::Path;

use quorate_protocol::signal::killed_by;
use quorate_supervisor::oneshot::ExitStatus;
use quorate_system::init::Init;
use quorate_system::poll::Deadline;
use quorate_wire::environment::PATH;

use super::command::{CommandRunner, ProbeCommand};
use super::files::system_file;
use super::{ClientError, ProbeFinding, process};

/// The directories that are searched for the init system's tools.
const PROGRAM_DIRECTORIES: [&str; 5] = ["/usr/bin", "/bin", "/usr/sbin", "/sbin", "/usr/local/bin"];

/// Checks that `unit` is running. If a tool of the init system is run for this, its output is
/// stored in `output`.
pub fn probe(
    unit: &str,
    commands: &CommandRunner,
    deadline: Deadline,
    output: &mut Vec<u8>,
) -> ProbeFinding {
    match Init::running() {
        Some(Init::Systemd) => {
            let arguments = ["show", "--property=LoadState,ActiveState,SubState", "--", unit];
            systemd(unit, &run("systemctl", &arguments, commands, deadline, output)?)
        }
        Some(Init::OpenRc) => openrc(unit, Path::new("/run/openrc")),
        Some(Init::Runit) => {
            runit(unit, &run("sv", &["status", unit], commands, deadline, output)?)
        }
        None => Err(ClientError::local(
            "the node runs none of systemd, OpenRC and runit; use `process`",
        )),
    }
}

/// Evaluates the output of `systemctl show`. The same states count as running as for `systemctl
/// is-active`. The properties and their values are documented in org.freedesktop.systemd1(5).
pub fn systemd(unit: &str, output: &str) -> ProbeFinding {
    let value = |name| output.lines().find_map(|line| line.strip_prefix(name));
    let (Some(state), Some(detail)) = (value("ActiveState="), value("SubState=")) else {
        return Err(unexpected("systemctl", output));
    };

    match state {
        "active" | "reloading" | "refreshing" => Ok(format!("{unit} is {state} ({detail})")),
        _ if value("LoadState=") == Some("not-found") => {
            Err(ClientError::remote(format!("there is no unit {unit}")))
        }
        _ => Err(ClientError::remote(format!("{unit} is {state} ({detail})"))),
    }
}

/// Checks an OpenRC service by reading OpenRC's state `directory`.
///
/// OpenRC keeps a link to each service in a subdirectory that is named after the service's state
/// (`rc_service_state` in librc.c). A service stays `started` after a crash, so its pid file is
/// checked too, if OpenRC has recorded one.
pub fn openrc(unit: &str, directory: &Path) -> ProbeFinding {
    let is_in = |state: &&str| directory.join(state).join(unit).is_symlink();
    // A service can be in `started` and in a transitional state at once. `started` is tested last,
    // so that the transitional state wins.
    let state = ["stopping", "starting", "inactive", "started"].into_iter().find(is_in);
    if state != Some("started") {
        return Err(ClientError::remote(format!("{unit} is {}", state.unwrap_or("stopped"))));
    }

    // OpenRC stores each option of a service in a file. A missing file reads as an empty string.
    let option = |name| system_file(&directory.join("options").join(unit).join(name));
    let chroot = option("chroot")?;
    let pidfile = option("pidfile")?;
    if !pidfile.is_empty() {
        // The path of the pid file is relative to the service's chroot, if it has one.
        let path = [chroot.trim_end(), pidfile.trim_end()].concat();
        match process::by_pidfile(Path::new(&path), None) {
            Ok(_) => {}
            Err(error) if error.is_local => return Err(error),
            Err(error) => {
                return Err(ClientError::remote(format!("{unit} has crashed: {}", error.message)));
            }
        }
    }

    Ok(format!("{unit} is started"))
}

/// Evaluates the output of `sv status`. sv(8) prints a line such as `run: NAME: (pid 7) 5s`,
/// followed by `; ` and the state of the log service.
pub fn runit(unit: &str, output: &str) -> ProbeFinding {
    let down = |state| Err(ClientError::remote(format!("{unit} is {state}")));
    match output.split(':').next() {
        Some("run") => Ok(format!("{unit} is running")),
        Some("down" | "finish") => down("down"),
        _ if output.contains("runsv not running") || output.contains("file does not exist") => {
            down("not supervised")
        }
        _ => Err(unexpected("sv", output)),
    }
}

/// Runs the init system's tool `name` as the daemon's own user. Returns its output as text, and
/// also stores the raw output in `output`.
fn run(
    name: &str,
    arguments: &[&str],
    commands: &CommandRunner,
    deadline: Deadline,
    output: &mut Vec<u8>,
) -> Result<String, ClientError> {
    let paths = PROGRAM_DIRECTORIES.map(|directory| Path::new(directory).join(name));
    let path = paths.iter().find(|path| path.is_file());
    let path = path.ok_or_else(|| ClientError::local(format!("{name} is not installed")))?;
    let path = path.to_string_lossy();

    let argv: Vec<_> = [&*path].iter().chain(arguments).map(|word| (*word).to_owned()).collect();
    let mut environment = vec![("PATH".to_owned(), PATH.to_owned())];
    // runit's `sv` looks for its services in the directory `SVDIR`.
    environment.extend(std::env::var("SVDIR").map(|value| ("SVDIR".to_owned(), value)));
    let command =
        ProbeCommand { argv: &argv, environment: &environment, ..ProbeCommand::default() };

    let ran = commands.run_until(command, deadline);
    *output = [ran.stdout, ran.stderr].concat();

    // Any exit code is accepted, because the caller reads the state from the output.
    let why = match ran.end {
        ExitStatus::Code(_) => return Ok(String::from_utf8_lossy(output).trim().to_owned()),
        ExitStatus::TimedOut => format!("{name} timed out"),
        ExitStatus::Signal(number) => format!("{name} was {}", killed_by(number)),
        ExitStatus::NotStarted(why) => why,
    };
    Err(ClientError::local(why))
}

fn unexpected(program: &str, output: &str) -> ClientError {
    ClientError::local(format!("{program} reports no state: {output}"))
}
