//! Reaps orphaned processes. The kernel reparents a process that lost its parent to the nearest
//! subreaper, or to process 1 of a container, where it remains a zombie until it is reaped.
//!
//! Children that this process started itself are left alone, since something waits for their exit
//! codes.

use std::time::Duration;

use quorate_system::clock::pause;
use quorate_system::procfs::{self, Process};
use rustix::io::retry_on_intr;
use rustix::process::{Pid, WaitId, WaitIdOptions, WaitOptions, waitid, waitpid};

/// The interval between checks while processes are ending.
const POLL_AGAIN: Duration = Duration::from_secs(1);
/// The interval between checks while there is no child.
const POLL_LATER: Duration = Duration::from_secs(10);

/// Whether this process gets orphans without asking for them, as process 1 of a container.
pub fn is_init_process() -> bool {
    std::process::id() == 1
}

/// Reaps orphans within a second; never returns.
pub fn collect() {
    loop {
        // Waits until any child has ended, without reaping it.
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        let has_ended = retry_on_intr(|| waitid(WaitId::All, options)).is_ok();
        if let Ok(own) = Process::own() {
            collect_below(&own);
        }
        pause(if has_ended { POLL_AGAIN } else { POLL_LATER });
    }
}

fn collect_below(own: &Process) {
    // What cannot be seen now is found at the next check.
    for child in procfs::children_of(own.pid).unwrap_or_default() {
        if let Ok(Some(child)) = Process::read(child)
            && child.is_dead()
            && is_orphan(&child, own)
            && let Some(pid) = Pid::from_raw(child.pid)
        {
            // A thread that waits for the whole group may have been faster.
            let _ = waitpid(Some(pid), WaitOptions::NOHANG);
        }
    }
}

/// Processes that this process starts stay in its session and lead a process group.
fn is_orphan(child: &Process, own: &Process) -> bool {
    child.session != own.session || child.group != child.pid
}
