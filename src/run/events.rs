//! The event source of `quorate run`. It waits for signals, for messages from the daemon or from
//! the supervisor of the user's program (CMD), and for timeouts.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use quorate_client::client::{Client, ClientError};
use quorate_protocol::types::Moment;
use quorate_supervisor::handle::{RunSupervisorHandle, SupervisorEvent};
use quorate_supervisor::process_tree::ProcessTree;
use quorate_supervisor::signals::SignalFlags;
use quorate_supervisor::{BootTimer, expiry_for};
use quorate_wire::control::Response;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use signal_hook::consts::{
    SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGUSR1, SIGUSR2, SIGWINCH,
};

/// The time limit for receiving the rest of a daemon message whose first bytes have arrived.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// The signals that are forwarded to the user's program.
const PASSED_ON: [i32; 7] = [SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGWINCH];

/// Returns whether the signal `number` asks `quorate run` to exit.
pub(super) fn is_exit_signal(number: i32) -> bool {
    [SIGTERM, SIGINT, SIGHUP, SIGQUIT].contains(&number)
}

/// Returns the exit code of a program that was killed by the signal `number`, by the shell's
/// convention.
pub(super) fn signal_exit_code(number: i32) -> u8 {
    u8::try_from(128 + number).unwrap_or(u8::MAX)
}

/// An event that `quorate run` has to handle.
#[derive(Debug)]
pub(super) enum RunEvent {
    /// This process received the signal with this number.
    Signal(i32),
    /// A message from the supervisor.
    Supervisor(SupervisorEvent),
    /// A message from the daemon.
    Daemon(Response),
    /// The daemon refused the request or is too busy for another client. Contains its error
    /// message.
    Refused(String),
    /// The connection to the daemon was closed or has failed.
    DaemonGone,
    /// The wait ended without a message, because the timer expired or a child process changed
    /// state.
    Time,
}

/// Combines signals, the timer and incoming messages into one sequence of events.
#[derive(Debug)]
pub(super) struct EventSource {
    /// The flags that the signal handlers set. `SignalFlags` also has a file descriptor that
    /// becomes readable on a signal, which wakes `poll`.
    flags: SignalFlags,
    /// Signals that have been received but not yet returned as events.
    pending: Vec<i32>,
    /// The timer that interrupts the wait for the next event when its deadline is reached.
    alarm: BootTimer,
    /// All descendants of this process.
    pub(super) tree: ProcessTree,
    /// Whether the user's program runs in the foreground of a terminal. If so, keyboard signals
    /// such as Ctrl-C reach the program directly.
    pub(super) is_terminal: bool,
}

impl EventSource {
    /// Installs the signal handlers and creates the timer. From then on, the handled signals only
    /// produce events instead of having their default effect.
    pub(super) fn open(is_terminal: bool) -> io::Result<Self> {
        let mut numbers = PASSED_ON.to_vec();
        // Catch SIGTSTP so that Ctrl-Z does not suspend this process. While suspended, it could not
        // handle messages from the daemon or the supervisor.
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
        let was_signalled = self.collect_signals();
        if let Some(event) = self.pending_event(supervisor) {
            return event;
        }

        self.alarm.arm(wake.map(|wake| expiry_for(quorate_supervisor::now(), wake)));
        let mut poll_fds =
            vec![PollFd::new(&self.flags, PollFlags::IN), PollFd::new(&self.alarm, PollFlags::IN)];
        if let Some(supervisor) = supervisor {
            poll_fds.push(PollFd::from_borrowed_fd(supervisor.as_fd(), PollFlags::IN));
        }

        // The daemon's descriptor comes last, where `is_daemon_readable` looks for it.
        let stream = daemon.as_ref().map(|client| client.stream());
        if let Some(stream) = stream {
            poll_fds.push(PollFd::from_borrowed_fd(stream.as_fd(), PollFlags::IN));
        }

        // Ignore errors, which are mostly EINTR. This function then returns `RunEvent::Time` too
        // early, and the caller simply waits again.
        // After a SIGCHLD the caller has a child to look at, so the poll must not block.
        let _ = poll(&mut poll_fds, was_signalled.then_some(&Timespec::default()));
        let is_daemon_readable =
            stream.is_some() && poll_fds.last().is_some_and(|fd| !fd.revents().is_empty());
        drop(poll_fds);

        self.collect_signals();
        if let Some(event) = self.pending_event(supervisor) {
            return event;
        }
        if is_daemon_readable && let Some(client) = daemon {
            return receive_from_daemon(client);
        }

        RunEvent::Time
    }

    /// Queues the signals that have arrived, and returns whether there was any. SIGCHLD and SIGTSTP
    /// only end the wait, so they are not queued.
    fn collect_signals(&mut self) -> bool {
        let arrived = self.flags.take();
        self.pending.extend(arrived.iter().filter(|number| PASSED_ON.contains(number)));
        !arrived.is_empty()
    }

    /// Returns an event that has already happened, without blocking. Signals take precedence over
    /// messages from the supervisor.
    fn pending_event(&mut self, supervisor: Option<&RunSupervisorHandle>) -> Option<RunEvent> {
        if !self.pending.is_empty() {
            return Some(RunEvent::Signal(self.pending.remove(0)));
        }

        supervisor.and_then(RunSupervisorHandle::next_report).map(RunEvent::Supervisor)
    }
}

fn receive_from_daemon(client: &mut Client) -> RunEvent {
    let received = client.set_read_timeout(Some(ANSWER_WITHIN)).and_then(|()| client.receive());
    match received {
        Ok(response) => RunEvent::Daemon(response),
        Err(ClientError::Gathering(message)) => RunEvent::Daemon(Response::Gathering { message }),
        Err(ClientError::Refused(message) | ClientError::Busy(message)) => {
            RunEvent::Refused(message)
        }
        Err(error) => {
            log::debug!("{error}");
            RunEvent::DaemonGone
        }
    }
}
