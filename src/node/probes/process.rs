//! The `process` probe: whether a process runs on this node, by its name or by a pid file.

use std::io;
use std::path::Path;

use quorate_config::settings::probe_kinds::ProcessProbe;
use quorate_system::installation::with_paths;
use quorate_system::procfs::{self, Process, Snapshot};

use super::files::read_text;
use super::{ClientError, ProbeFinding};

/// The kernel cuts the name of a process to this length (`TASK_COMM_LEN`, proc_pid_comm(5)).
const NAME_BYTES_MAX: usize = 15;
const HIDDEN: &str = "/proc hides processes from the daemon; under systemd, install the drop-in \
                      checks.conf: see checks.md";

/// `on_count` gets the number of processes with the name, if they were counted.
pub fn probe(wanted: &ProcessProbe, on_count: impl FnOnce(usize)) -> ProbeFinding {
    match (&wanted.pidfile, wanted.name.as_deref()) {
        (Some(pidfile), name) => by_pidfile(pidfile, name),
        (None, name) => by_name(name.unwrap_or_default(), on_count),
    }
}

fn by_name(name: &str, on_count: impl FnOnce(usize)) -> ProbeFinding {
    let snapshot = Snapshot::take().map_err(unreadable)?;
    let is_match = |process: &&Process| !process.is_dead() && is_named(process.pid, name);
    let count = snapshot.processes.iter().filter(is_match).count();
    if count == 0 && !snapshot.is_complete() {
        return Err(ClientError::local(with_paths(HIDDEN)));
    }
    on_count(count);
    match count {
        0 => Err(ClientError::remote(format!("no process is named {name}"))),
        1 => Ok(format!("1 process is named {name}")),
        _ => Ok(format!("{count} processes are named {name}")),
    }
}

/// No result quotes the file: an editor of cluster.yaml must not be able to read files of the node.
pub(super) fn by_pidfile(pidfile: &Path, name: Option<&str>) -> ProbeFinding {
    let shown = pidfile.display();
    let down = |reason: String| Err(ClientError::remote(reason));
    let text = match pidfile.canonicalize().and_then(|real| read_text(&real)) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return down(format!("{shown} does not exist"));
        }
        Err(error) => return Err(ClientError::local(format!("cannot read {shown}: {error}"))),
    };
    // PostgreSQL and others write further lines after the process id.
    let pid = text.split_whitespace().next().and_then(|word| word.parse::<i32>().ok());
    let Some(pid) = pid.filter(|pid| *pid > 0) else {
        return down(format!("{shown} contains no process id"));
    };
    // getsid(2) also finds a process that /proc hides.
    match (Process::read(pid), name) {
        _ if procfs::session_of(pid).is_none() => {
            down(format!("the process of {shown} has exited"))
        }
        (Ok(Some(process)), _) if process.is_dead() => {
            down(format!("the process of {shown} has exited"))
        }
        (Ok(Some(_)), Some(name)) if !is_named(pid, name) => {
            down(format!("the process of {shown} is not named {name}"))
        }
        (Ok(None) | Err(_), Some(_)) => Err(ClientError::local(with_paths(HIDDEN))),
        (Ok(Some(_)), _) | (_, None) => Ok(format!("the process of {shown} is running")),
    }
}

fn is_named(pid: i32, name: &str) -> bool {
    procfs::name_of(pid)
        == String::from_utf8_lossy(&name.as_bytes()[..name.len().min(NAME_BYTES_MAX)])
}

fn unreadable(error: io::Error) -> ClientError {
    ClientError::local(format!("cannot read /proc: {error}"))
}
