//! The `process` probe, which checks that a process is running on this node. The process is
//! identified by its name or by a pid file.

use std::io;
use std::path::Path;

use quorate_settings::probe_kinds::ProcessProbe;
use quorate_system::installation::with_paths;
use quorate_system::procfs::{self, Process, Snapshot};

use super::files::read_text;
use super::{ClientError, ProbeFinding};

/// The kernel truncates process names to this length. It is `TASK_COMM_LEN` (16) without the
/// terminating NUL (proc_pid_comm(5)).
const NAME_BYTES_MAX: usize = 15;
/// The error message for when /proc does not show all processes, so that the probe cannot decide.
const HIDDEN: &str = "/proc hides processes from the daemon; under systemd, install the drop-in \
                      checks.conf: see checks.md";

/// Checks that the process `wanted` is running. If the search is by name, `on_count` is called with
/// the number of matching processes.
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
    // Finding no match proves nothing if /proc hides some processes.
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

/// Checks that the process in `pidfile` is running, and that it has the given `name`, if any.
///
/// No message ever quotes the file's content. Otherwise, anyone who can edit cluster.yaml could use
/// this probe to read files on the node.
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

    // Test for existence with getsid(2), which also works for a process that /proc hides.
    let process = Process::read(pid);
    let exists = procfs::session_of(pid).is_some();
    let is_zombie = matches!(&process, Ok(Some(process)) if process.is_dead());
    if !exists || is_zombie {
        return down(format!("the process of {shown} has exited"));
    }

    // The name can be checked only if /proc shows the process.
    if let Some(name) = name {
        let is_visible = matches!(process, Ok(Some(_)));
        if !is_visible {
            return Err(ClientError::local(with_paths(HIDDEN)));
        }
        if !is_named(pid, name) {
            return down(format!("the process of {shown} is not named {name}"));
        }
    }

    Ok(format!("the process of {shown} is running"))
}

/// Returns whether the process `pid` is called `name`. Only the first `NAME_BYTES_MAX` bytes are
/// compared, because the kernel stores no more.
fn is_named(pid: i32, name: &str) -> bool {
    let truncated = &name.as_bytes()[..name.len().min(NAME_BYTES_MAX)];
    procfs::name_of(pid) == String::from_utf8_lossy(truncated)
}

fn unreadable(error: io::Error) -> ClientError {
    ClientError::local(format!("cannot read /proc: {error}"))
}
