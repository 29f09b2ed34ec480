//! A pair of sockets through which the kernel kills a process group when this process dies.
//!
//! The parent-death signal reaches only one process, because fork clears it (prctl(2),
//! `PR_SET_PDEATHSIG`). The signal for asynchronous I/O can reach a whole group, and `F_SETSIG`
//! turns it into SIGKILL (fcntl(2)). This module relies on these properties of Linux:
//!
//! - When one of two connected stream sockets is closed for the last time, the kernel signals the
//!   owner of the other (`unix_release_sock` in net/unix/af_unix.c, and `sock_wake_async` in
//!   net/socket.c). Both ends are armed, so the order in which they are closed does not matter.
//! - `F_SETOWN` needs only a process with the given id. The members of its group are looked up when
//!   the signal is sent, so the process may create the group later, or never (`f_setown` and
//!   `send_sigio` in fs/fcntl.c).
//! - A socket holds the kernel's `struct pid` instead of the number, so the signal never reaches
//!   another group that has got the same number (`f_setown`).
//! - No member escapes by forking. The group is signalled under `tasklist_lock`, and a process with
//!   a pending SIGKILL cannot complete a fork (`copy_process` in kernel/fork.c).
//! - The signal reaches the processes of the user who has armed it. It reaches all processes
//!   only if that user is root outside of any user namespace. Capabilities do not count, and a
//!   refusal is silent (`sigio_perm` in fs/fcntl.c).
//! - Any other I/O sends the signal too. A pipe would therefore kill the group if a user read it
//!   through /proc/PID/fd, whereas a socket cannot be opened that way (open(2), `ENXIO`).

use std::ffi::{c_int, c_long};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;

use nix::errno::Errno;
use nix::libc;
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::{Pid, Signal};

/// The crate libc lacks this constant. x86_64, aarch64 and 32-bit ARM take the value from
/// include/uapi/asm-generic/fcntl.h, and both glibc and musl pass it on unchanged.
const F_SETSIG: c_int = 10;

/// Both ends of an armed pair of sockets. The kernel kills the group when this process dies, or when this
/// value is dropped without `disarm`.
#[derive(Debug)]
pub struct KillSwitch([OwnedFd; 2]);

impl KillSwitch {
    /// Arms a switch for the process group that `leader` leads, now or later. The id must not have been
    /// reused, so it must be that of an unreaped child, or of a group in which the caller has just
    /// seen a descendant. A group that `leader` has merely joined is never killed.
    pub fn arm(leader: Pid) -> io::Result<Self> {
        // Both ends have `O_CLOEXEC`. A child that kept them open would prevent the signal.
        let (one, other) = UnixStream::pair()?;
        let ends = [OwnedFd::from(one), OwnedFd::from(other)];
        for end in &ends {
            direct_sigkill_to_group(end, leader)?;
            fcntl_setfl(end, OFlags::ASYNC)?;
        }
        Ok(Self(ends))
    }

    /// Closes the sockets, and lets the group live.
    pub fn disarm(self) {
        for end in &self.0 {
            fcntl_setfl(end, OFlags::empty()).expect("removing `O_ASYNC` needs no resource");
        }
    }
}

/// Makes SIGKILL the I/O signal of `end`, and the group of `leader` its recipient.
#[expect(unsafe_code, reason = "neither rustix nor nix offers `F_SETSIG` or `F_SETOWN`")]
fn direct_sigkill_to_group(end: &OwnedFd, leader: Pid) -> io::Result<()> {
    // A negative owner means a process group.
    let settings = [(F_SETSIG, Signal::KILL.as_raw()), (libc::F_SETOWN, -leader.as_raw_pid())];
    for (operation, value) in settings {
        // SAFETY: `end` is open. Both operations take an integer, and access no memory of this
        // process. The integer fills a whole word, which is what the C libraries read.
        Errno::result(unsafe { libc::fcntl(end.as_raw_fd(), operation, c_long::from(value)) })?;
    }
    Ok(())
}
