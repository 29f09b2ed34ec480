//! The link between a run supervisor and a *proxy*, a program that stands for containers (R318).
//!
//! The containers are no descendants of the supervisor. The proxy therefore reports their first
//! processes, and the supervisor holds a pidfd for each. It kills them together with the proxy, which
//! needs neither the engine nor a search in /proc. The link is the proxy's standard input.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use quorate_protocol::runner::program::StopSignal;
use quorate_system::pidfd::PidFd;
use quorate_system::procfs::Process;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use crate::channel::{Channel, ChannelMessage};
use crate::run_messages::RunReport;

/// A report of the proxy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ProxyReport {
    /// The containers have started. These are the ids and start times of their first processes, as
    /// far as the proxy can see them.
    Running(Vec<(i32, u64)>),
    /// The containers cannot run, for this reason.
    Failed(String),
}

/// The proxy's end of the link. It becomes readable when the containers have to stop.
#[derive(Debug)]
pub struct SupervisorLink(Channel<ProxyReport, StopSignal>);

impl SupervisorLink {
    pub fn of_proxy() -> Self {
        Self(Channel::to_parent())
    }

    /// Returns whether the supervisor has got `report`.
    pub fn report(&self, report: &ProxyReport) -> bool {
        self.0.send(report)
    }

    /// Takes the order to stop the containers with a signal, if it has arrived.
    pub fn take_stop_order(&self) -> Option<StopSignal> {
        match self.0.try_receive() {
            ChannelMessage::Received(signal) => Some(signal),
            ChannelMessage::Nothing => None,
            ChannelMessage::End => Some(StopSignal::Term),
        }
    }
}

impl AsFd for SupervisorLink {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// The supervisor's end of the link. Dropping it kills the containers.
#[derive(Debug)]
pub(crate) struct ProxyLink {
    /// `None` once the proxy has closed its end.
    channel: Option<Channel<StopSignal, ProxyReport>>,
    first_processes: Vec<PidFd>,
}

impl ProxyLink {
    /// Returns the link, and the standard input for the proxy.
    pub(crate) fn open() -> io::Result<(Self, OwnedFd)> {
        let (channel, theirs) = Channel::to_child()?;
        Ok((Self { channel: Some(channel), first_processes: Vec::new() }, theirs))
    }

    /// Reads the proxy's next report, and returns what the client has to learn.
    pub(crate) fn next_report(&mut self) -> Option<RunReport> {
        match self.channel.as_ref()?.try_receive() {
            ChannelMessage::Received(ProxyReport::Running(ids)) => {
                self.first_processes = ids.iter().filter_map(|id| pin(*id)).collect();
                Some(RunReport::Containers { ids })
            }
            ChannelMessage::Received(ProxyReport::Failed(words)) => {
                Some(RunReport::Failed { words })
            }
            ChannelMessage::Nothing => None,
            ChannelMessage::End => {
                self.channel = None;
                None
            }
        }
    }

    /// Asks the proxy to stop its containers. One that does not read is killed at the deadline.
    pub(crate) fn ask_to_stop(&self, signal: StopSignal) {
        if !self.channel.as_ref().is_some_and(|channel| channel.send(&signal)) {
            log::debug!("the proxy does not accept the order to stop");
        }
    }

    /// Kills the first process of each container, which ends its PID namespace (pid_namespaces(7)).
    pub(crate) fn kill(&self) {
        for process in &self.first_processes {
            // Without root, the `stop` that follows the program kills through the engine.
            if let Err(error) = process.signal(Signal::KILL) {
                log::debug!("cannot kill process {}: {error}", process.pid);
            }
        }
    }

    pub(crate) fn fd_to_poll(&self) -> Option<BorrowedFd<'_>> {
        self.channel.as_ref().map(AsFd::as_fd)
    }
}

impl Drop for ProxyLink {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns `None` if the process has exited. After an error, the `stop` that follows the program
/// searches for the process.
fn pin(id: (i32, u64)) -> Option<PidFd> {
    let process = Process::read(id.0).ok()?.filter(|it| it.id() == id)?;
    PidFd::of(&process).ok()
}
