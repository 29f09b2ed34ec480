//! Refers to a process through a file descriptor (pidfd). Unlike a process id, a pidfd is never
//! reused for another process. This module refuses to open the calling process itself.

use std::fmt;
use std::fs;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, OnceLock};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, getpid, pidfd_open, pidfd_send_signal};

use crate::environment_scan::command_of;
use crate::kill::{self, Killable};
use crate::peer_credentials::Credentials;
use crate::procfs::Process;

/// A process, held through a pidfd.
#[derive(Debug)]
pub struct PidFd {
    /// The process id. It may be reused after the process exits, so it serves only for messages and
    /// for lookups while the process is alive.
    pub pid: i32,
    /// The start time of the process, or zero if /proc does not show it.
    pub started: u64,
    /// The id of the user who owns the process.
    pub user: u32,
    fd: OwnedFd,
    /// The command line of the process. It is read on first use, because reading it may be slow.
    command: OnceLock<String>,
}

impl PidFd {
    /// Opens a pidfd for `process`, an entry from an earlier scan of /proc. Fails if that process
    /// has exited, even if its id has been reused.
    pub fn of(process: &Process) -> io::Result<Self> {
        let pinned = Self::open(process.pid)?;

        // Check the identity after opening the pidfd. If the id still belongs to the same process
        // at this point, the pidfd refers to that process too.
        let is_same_process =
            Process::read(process.pid)?.is_some_and(|current| current.is(process));
        if is_same_process { Ok(pinned) } else { Err(Errno::SRCH.into()) }
    }

    /// Opens a pidfd for the process at the other end of `stream`.
    ///
    /// The peer may have exited, and its process id may have been reused. To limit that risk, this
    /// function fails unless the process with that id belongs to the peer's user, and the stream is
    /// still open. At worst, the pidfd refers to another process of the same user.
    pub fn peer_of(stream: &UnixStream) -> io::Result<Self> {
        let peer = Credentials::of_peer(stream)?;
        let pinned = Self::open(peer.pid.ok_or(Errno::SRCH)?)?;
        if pinned.user != peer.user || pinned.is_dead() || has_ended(stream) {
            return Err(io::Error::other("cannot identify the client process"));
        }

        // Cache the command line while the process is still alive.
        pinned.command();
        Ok(pinned)
    }

    fn open(pid: i32) -> io::Result<Self> {
        let fd = open(pid)?;
        let user = fs::metadata(format!("/proc/{pid}"))?.uid();
        let started = Process::read(pid).ok().flatten().map_or(0, |process| process.started);
        Ok(Self { pid, started, user, fd, command: OnceLock::new() })
    }

    /// Returns the process id and the start time, which together identify the process.
    pub fn id(&self) -> (i32, u64) {
        (self.pid, self.started)
    }

    fn command(&self) -> &str {
        self.command.get_or_init(|| command_of(self.pid))
    }

    /// Sends `signal`. It is not an error if the process has already exited.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        send_signal(&self.fd, signal)
    }

    /// Returns whether the kernel reports that the process has exited.
    pub fn is_dead(&self) -> bool {
        let mut fds = [PollFd::new(&self.fd, PollFlags::IN)];
        let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
        // If poll fails, the process counts as alive.
        poll(&mut fds, Some(&at_once)).is_ok_and(|ready| ready > 0)
    }
}

/// The descriptor becomes readable when the process has exited (pidfd_open(2)).
impl AsFd for PidFd {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

impl fmt::Display for PidFd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&kill::name(self.pid, self.command()))
    }
}

impl Killable for Arc<PidFd> {
    fn id(&self) -> (i32, u64) {
        PidFd::id(self)
    }

    fn signal(&self, signal: Signal) -> io::Result<()> {
        PidFd::signal(self, signal)
    }
}

/// Opens a pidfd for the process that currently has the id `pid`, even if /proc hides it.
pub(super) fn open(pid: i32) -> io::Result<OwnedFd> {
    // Reject this process's own id. Also reject the id 0, which the kernel reports for a process in
    // another PID namespace.
    let number = Pid::from_raw(pid).filter(|number| *number != getpid()).ok_or(Errno::PERM)?;
    Ok(pidfd_open(number, PidfdFlags::empty())?)
}

/// Sends `signal` through a pidfd. It is not an error if the process has already exited.
pub(super) fn send_signal(process: &OwnedFd, signal: Signal) -> io::Result<()> {
    match pidfd_send_signal(process, signal) {
        Err(Errno::SRCH) | Ok(()) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Returns whether the peer has closed `stream`.
fn has_ended(stream: &UnixStream) -> bool {
    // No event is requested, but poll(2) always reports a hang-up.
    let mut fds = [PollFd::new(stream, PollFlags::empty())];
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    // If poll fails, the stream counts as ended.
    poll(&mut fds, Some(&at_once)).map_or(true, |ready| ready > 0)
}
