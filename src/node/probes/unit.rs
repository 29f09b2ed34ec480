//! The `unit` probe: whether a service of systemd, OpenRC or runit is running on this node.

use std::path::Path;

use quorate_config::wire::environment::PATH;
use quorate_supervisor::oneshot::ExitStatus;
use quorate_system::init::Init;
use quorate_system::poll::Deadline;

use super::command::{CommandRunner, ProbeCommand};
use super::files::system_file;
use super::{ClientError, ProbeFinding, process};

const PROGRAM_DIRECTORIES: [&str; 5] = ["/usr/bin", "/bin", "/usr/sbin", "/sbin", "/usr/local/bin"];

/// `output` gets what the program of the init system has printed, if one was run.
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

/// The properties and their values are those of org.freedesktop.systemd1(5). `systemctl is-active`
/// accepts the same states.
pub fn systemd(unit: &str, output: &str) -> ProbeFinding {
    let value = |name| output.lines().find_map(|line| line.strip_prefix(name));
    let Some((state, detail)) = value("ActiveState=").zip(value("SubState=")) else {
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

/// A service has a link in the directory of its state (`rc_service_state` in librc.c). It remains
/// `started` after a crash, so its pid file is checked too, if OpenRC has recorded one.
pub fn openrc(unit: &str, directory: &Path) -> ProbeFinding {
    let is_in = |state: &&str| directory.join(state).join(unit).is_symlink();
    let state = ["stopping", "starting", "inactive", "started"].into_iter().find(is_in);
    if state != Some("started") {
        return Err(ClientError::remote(format!("{unit} is {}", state.unwrap_or("stopped"))));
    }
    let option = |name| system_file(&directory.join("options").join(unit).join(name));
    let chroot = option("chroot")?;
    let pidfile = option("pidfile")?;
    if !pidfile.is_empty() {
        let path = [chroot.trim_end(), pidfile.trim_end()].concat();
        process::by_pidfile(Path::new(&path), None).map_err(|error| match error.is_local {
            true => error,
            false => ClientError::remote(format!("{unit} has crashed: {}", error.message)),
        })?;
    }
    Ok(format!("{unit} is started"))
}

/// sv(8) prints `run: NAME: (pid 7) 5s`, and after `; ` the same for the log service.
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

/// Runs a program of the init system as the daemon's own user, and returns its output.
fn run(
    name: &str,
    arguments: &[&str],
    commands: &CommandRunner,
    deadline: Deadline,
    output: &mut Vec<u8>,
) -> Result<String, ClientError> {
    let paths = PROGRAM_DIRECTORIES.map(|it| Path::new(it).join(name));
    let path = paths.iter().find(|path| path.is_file());
    let path = path.ok_or_else(|| ClientError::local(format!("{name} is not installed")))?;
    let path = path.to_string_lossy();
    let argv: Vec<_> = [&*path].iter().chain(arguments).map(|word| (*word).to_owned()).collect();
    let mut environment = vec![("PATH".to_owned(), PATH.to_owned())];
    environment.extend(std::env::var("SVDIR").map(|it| ("SVDIR".to_owned(), it)));
    let command =
        ProbeCommand { argv: &argv, environment: &environment, ..ProbeCommand::default() };
    let ran = commands.run_until(command, deadline);
    *output = [ran.stdout, ran.stderr].concat();
    Err(ClientError::local(match ran.end {
        ExitStatus::Code(_) => return Ok(String::from_utf8_lossy(output).trim().to_owned()),
        ExitStatus::TimedOut => format!("{name} timed out"),
        ExitStatus::Signal(number) => format!("{name} was killed by signal {number}"),
        ExitStatus::NotStarted(why) => why,
    }))
}

fn unexpected(program: &str, output: &str) -> ClientError {
    ClientError::local(format!("{program} reports no state: {output}"))
}
