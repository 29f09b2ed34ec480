//! The events that `quorate run` waits for: signals, its supervisor, the daemon, and time.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use quorate_config::wire::control::Response;
use quorate_protocol::types::Moment;
use quorate_supervisor::handle::{RunSupervisorHandle, SupervisorEvent};
use quorate_supervisor::process_tree::ProcessTree;
use quorate_supervisor::signals::SignalFlags;
use quorate_supervisor::{BootTimer, expiry_for};
use rustix::event::{PollFd, PollFlags, poll};
use signal_hook::consts::{
    SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGUSR1, SIGUSR2, SIGWINCH,
};

use crate::client::{Client, ClientError};

/// A reply that has begun to arrive must be complete within this time.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// The signals that are passed on to CMD.
const PASSED_ON: [i32; 7] = [SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGWINCH];

/// Whether the signal asks the run to end.
pub(super) fn ends(number: i32) -> bool {
    [SIGTERM, SIGINT, SIGHUP, SIGQUIT].contains(&number)
}

/// The exit code of a program that this signal killed.
pub(super) fn code(number: i32) -> u8 {
    u8::try_from(128 + number).unwrap_or(u8::MAX)
}

#[derive(Debug)]
pub(super) enum RunEvent {
    /// A signal arrived.
    Signal(i32),
    /// A message from the supervisor.
    Supervisor(SupervisorEvent),
    /// A message from the daemon.
    Daemon(Response),
    /// The daemon accepts no more clients, with its message.
    Refused(String),
    /// The connection to the daemon has ended.
    DaemonGone,
    /// Time has passed, or the state of a child process changed.
    Time,
}

#[derive(Debug)]
pub(super) struct EventSource {
    flags: SignalFlags,
    pending: Vec<i32>,
    alarm: BootTimer,
    /// All descendants of this process.
    pub(super) tree: ProcessTree,
    /// Whether CMD gets the terminal's keys directly.
    pub(super) is_terminal: bool,
}

impl EventSource {
    /// Opens the sources. From now on signals only arrive here, and have no other effect.
    pub(super) fn open(is_terminal: bool) -> io::Result<Self> {
        let mut numbers = PASSED_ON.to_vec();
        // Ctrl-Z must not suspend this process: it would hear neither the daemon nor its
        // supervisor.
        numbers.extend([SIGCHLD, SIGTSTP]);
        let flags = SignalFlags::unless_ignored(&numbers)?;
        Ok(Self {
            flags,
            pending: Vec::new(),
            alarm: BootTimer::new()?,
            tree: ProcessTree::take()?,
            is_terminal,
        })
    }

    /// Waits for the next event, until `wake` at the latest.
    pub(super) fn next_event(
        &mut self,
        daemon: Option<&mut Client>,
        supervisor: Option<&RunSupervisorHandle>,
        wake: Option<Moment>,
    ) -> RunEvent {
        if let Some(event) = self.at_once(supervisor) {
            return event;
        }
        self.alarm.arm(wake.map(|wake| expiry_for(quorate_supervisor::now(), wake)));
        let mut all =
            vec![PollFd::new(&self.flags, PollFlags::IN), PollFd::new(&self.alarm, PollFlags::IN)];
        all.extend(
            supervisor
                .map(|supervisor| PollFd::from_borrowed_fd(supervisor.as_fd(), PollFlags::IN)),
        );
        let stream = daemon.as_ref().map(|client| client.stream());
        all.extend(stream.map(|stream| PollFd::from_borrowed_fd(stream.as_fd(), PollFlags::IN)));
        // An error, mostly EINTR, only means that this check is too early.
        let _ = poll(&mut all, None);
        let daemon_speaks =
            stream.is_some() && all.last().is_some_and(|fd| !fd.revents().is_empty());
        drop(all);
        if let Some(event) = self.at_once(supervisor) {
            return event;
        }
        if daemon_speaks && let Some(client) = daemon {
            return answer(client);
        }
        RunEvent::Time
    }

    /// An event that has already happened. Signals come first, then what concerns CMD.
    fn at_once(&mut self, supervisor: Option<&RunSupervisorHandle>) -> Option<RunEvent> {
        self.pending.extend(self.flags.take());
        self.pending.retain(|number| PASSED_ON.contains(number));
        if !self.pending.is_empty() {
            return Some(RunEvent::Signal(self.pending.remove(0)));
        }
        supervisor.and_then(RunSupervisorHandle::next_report).map(RunEvent::Supervisor)
    }
}

fn answer(client: &mut Client) -> RunEvent {
    let heard = client.set_read_timeout(Some(ANSWER_WITHIN)).and_then(|()| client.receive());
    match heard {
        Ok(response) => RunEvent::Daemon(response),
        Err(ClientError::Refused(message) | ClientError::Busy(message)) => {
            RunEvent::Refused(message)
        }
        Err(trouble) => {
            log::debug!("{trouble}");
            RunEvent::DaemonGone
        }
    }
}
