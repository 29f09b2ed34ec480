//! A process identified by a file descriptor (pidfd), which never refers to another process. This
//! process itself cannot be opened.

use std::fmt;
use std::fs;
use std::io;
use std::os::fd::OwnedFd;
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

#[derive(Debug)]
pub struct PidFd {
    /// Its process id, for people, and for lists that are used while it is alive.
    pub pid: i32,
    /// Its start time; zero if /proc does not show it.
    pub started: u64,
    pub user: u32,
    fd: OwnedFd,
    /// Its command line, read on first use, since that may take long.
    command: OnceLock<String>,
}

impl PidFd {
    /// The process of that list entry, if it is still the same.
    pub fn of(process: &Process) -> io::Result<Self> {
        let pinned = Self::open(process.pid)?;
        // The descriptor was opened first. If the id still belongs to the same process, so does the
        // descriptor.
        let is_it = Process::read(process.pid)?.is_some_and(|now| now.is(process));
        if is_it { Ok(pinned) } else { Err(Errno::SRCH.into()) }
    }

    /// The process at the other end of `stream`. It is assumed to be the one that connected, since
    /// it belongs to the same user and the stream has not ended. At worst, a user has substituted
    /// another process of its own.
    pub fn peer_of(stream: &UnixStream) -> io::Result<Self> {
        let peer = Credentials::of_peer(stream)?;
        let pinned = Self::open(peer.pid.ok_or(Errno::SRCH)?)?;
        if pinned.user != peer.user || pinned.is_dead() || has_ended(stream) {
            return Err(io::Error::other("cannot identify the client process"));
        }
        pinned.command();
        Ok(pinned)
    }

    fn open(pid: i32) -> io::Result<Self> {
        let fd = open(pid)?;
        let user = fs::metadata(format!("/proc/{pid}"))?.uid();
        let started = Process::read(pid).ok().flatten().map_or(0, |process| process.started);
        Ok(Self { pid, started, user, fd, command: OnceLock::new() })
    }

    /// Its process id and start time.
    pub fn id(&self) -> (i32, u64) {
        (self.pid, self.started)
    }

    fn command(&self) -> &str {
        self.command.get_or_init(|| command_of(self.pid))
    }

    /// Sends `signal`; a process that has ended counts as success.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        send_signal(&self.fd, signal)
    }

    /// Whether the kernel reports that it has ended.
    pub fn is_dead(&self) -> bool {
        let mut one = [PollFd::new(&self.fd, PollFlags::IN)];
        let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
        // If poll fails, the process counts as alive.
        poll(&mut one, Some(&at_once)).is_ok_and(|ready| ready > 0)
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

/// A descriptor of the process that has the id `pid` now, even if /proc hides it.
pub(super) fn open(pid: i32) -> io::Result<OwnedFd> {
    // Processes of another PID namespace are listed as zero.
    let number = Pid::from_raw(pid).filter(|number| *number != getpid()).ok_or(Errno::PERM)?;
    Ok(pidfd_open(number, PidfdFlags::empty())?)
}

/// Sends `signal`; a process that has ended counts as success.
pub(super) fn send_signal(process: &OwnedFd, signal: Signal) -> io::Result<()> {
    match pidfd_send_signal(process, signal) {
        Err(Errno::SRCH) | Ok(()) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn has_ended(stream: &UnixStream) -> bool {
    let mut one = [PollFd::new(stream, PollFlags::empty())];
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    // If poll fails, the stream counts as ended.
    poll(&mut one, Some(&at_once)).map_or(true, |ready| ready > 0)
}
