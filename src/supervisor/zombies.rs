//! Reaps orphaned processes. The kernel reparents a process that lost its parent to the nearest
//! subreaper, or to process 1 of a container, where it remains a zombie until it is reaped.
//!
//! Children that this process has started itself are not reaped here, because other code waits for
//! their exit status.

use std::time::Duration;

use quorate_system::clock::pause;
use quorate_system::procfs::{self, Process};
use rustix::io::retry_on_intr;
use rustix::process::{Pid, WaitId, WaitIdOptions, WaitOptions, waitid, waitpid};

/// The delay before the next check after a child has exited.
const POLL_AGAIN: Duration = Duration::from_secs(1);
/// The delay before the next check while this process has no children.
const POLL_LATER: Duration = Duration::from_secs(10);

/// Returns whether this is process 1, for example in a container. Process 1 inherits orphans even
/// if it is not a subreaper.
pub fn is_init_process() -> bool {
    std::process::id() == 1
}

/// Reaps orphans in an endless loop, normally within a second of their exit.
pub fn collect() {
    loop {
        // Wait until any child has ended, without reaping it. This fails at once if there is no
        // child.
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        let has_ended = retry_on_intr(|| waitid(WaitId::All, options)).is_ok();

        if let Ok(own) = Process::own() {
            reap_orphans(&own);
        }

        // Always pause, to avoid a busy loop. Only orphans are reaped above, so another child may
        // remain a zombie for a while, and during that time `waitid` returns immediately.
        pause(if has_ended { POLL_AGAIN } else { POLL_LATER });
    }
}

/// Reaps the dead children of this process, `own`, that it has adopted rather than started.
fn reap_orphans(own: &Process) {
    // If the children cannot be listed this time, the next call tries again.
    for child in procfs::children_of(own.pid).unwrap_or_default() {
        if let Ok(Some(child)) = Process::read(child)
            && child.is_dead()
            && is_orphan(&child, own)
            && let Some(pid) = Pid::from_raw(child.pid)
        {
            // An error is ignored, because a thread that waits for the child's process group may
            // already have reaped the child.
            let _ = waitpid(Some(pid), WaitOptions::NOHANG);
        }
    }
}

/// Returns whether `child` is an orphan that this process (`own`) has adopted.
///
/// Every child that this process starts itself stays in the same session and leads its own process
/// group. Any other child must be an orphan.
fn is_orphan(child: &Process, own: &Process) -> bool {
    child.session != own.session || child.group != child.pid
}
