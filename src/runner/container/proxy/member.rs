//! One container that the proxy has started.

use std::os::fd::{AsFd, BorrowedFd};

use quorate_protocol::runner::program::StopSignal;
use quorate_protocol::types::Moment;
use quorate_system::pidfd::PidFd;
use quorate_system::poll::Deadline;
use quorate_system::procfs::Process;
use quorate_system::{clock, containers};
use rustix::process::Signal;
use signal_hook::low_level::signal_name;

use crate::container::client::{Call, Patience};
use crate::container::engine::{Container, Engine};
use crate::container::output::ContainerOutput;
use crate::container::plan::Conduct;

#[derive(Debug)]
pub(super) struct Member {
    pub(super) container: Container,
    pub(super) conduct: Conduct,
    pub(super) output: ContainerOutput,
    pub(super) started: Moment,
    end: EndWatch,
    stop: StopProgress,
}

/// How the end of a container is noticed.
#[derive(Debug)]
enum EndWatch {
    /// By its first process, whose parent is the monitor.
    Process { first: PidFd, monitor: PidFd },
    /// By `docker wait`, because /proc does not show the container.
    Engine(Call),
    /// It had ended when the engine was first asked.
    Past,
}

#[derive(Clone, Copy, Debug)]
enum StopProgress {
    NotAsked,
    /// The container is killed at this time, if its definition names one.
    Asked(Option<Deadline>),
}

impl Member {
    pub(super) fn new(
        engine: &Engine,
        container: Container,
        conduct: Conduct,
        output: ContainerOutput,
    ) -> Result<Self, String> {
        let end = match pin(&container) {
            Some(end) => end,
            None if container.is_running() => {
                EndWatch::Engine(engine.begin(&engine.words(&["wait", &container.id]))?)
            }
            None => EndWatch::Past,
        };
        let stop = StopProgress::NotAsked;
        Ok(Self { container, conduct, output, started: clock::now(), end, stop })
    }

    /// Returns whether the end of the container can be seen without the engine.
    pub(super) fn is_visible(&self) -> bool {
        !matches!(self.end, EndWatch::Engine(_))
    }

    pub(super) fn first_process(&self) -> Option<(i32, u64)> {
        let EndWatch::Process { first, .. } = &self.end else { return None };
        Some(first.id())
    }

    pub(super) fn has_ended(&self) -> bool {
        match &self.end {
            EndWatch::Process { first, .. } => first.is_dead(),
            EndWatch::Engine(call) => call.client.has_exited(),
            EndWatch::Past => true,
        }
    }

    /// Returns the descriptor that becomes readable when the container ends.
    pub(super) fn end_fd(&self) -> Option<BorrowedFd<'_>> {
        match &self.end {
            EndWatch::Process { first, .. } => Some(first.as_fd()),
            EndWatch::Engine(call) => Some(call.client.as_fd()),
            EndWatch::Past => None,
        }
    }

    /// Asks the engine for the exit code of the container, which has ended.
    pub(super) fn exit_code(&self, engine: &Engine, patience: Patience<'_>) -> Result<u8, String> {
        let name = self.container.name();
        let printed = engine.ask(&["wait", &self.container.id], patience);
        let printed = printed.map_err(|why| format!("the container {name} has ended: {why}"))?;
        // Podman prints -1 if it has lost the code.
        Ok(printed.trim().parse().unwrap_or(u8::MAX))
    }

    /// Sends the signal to stop once, and kills the container when its own time is over. The default
    /// `signal` stands for that of the image. Returns when to call this again.
    pub(super) fn stop(
        &mut self,
        engine: &Engine,
        signal: StopSignal,
    ) -> Result<Option<Deadline>, String> {
        let (name, kill_at) = match self.stop {
            StopProgress::NotAsked => {
                let of_image =
                    if signal == StopSignal::Term { self.container.stop_signal() } else { None };
                let name = of_image.unwrap_or_else(|| signal.name().to_owned());
                (name, self.conduct.stop_within.map(Deadline::after))
            }
            StopProgress::Asked(Some(at)) if at.has_passed() => ("KILL".to_owned(), None),
            StopProgress::Asked(kill_at) => return Ok(kill_at),
        };

        self.stop = StopProgress::Asked(kill_at);
        match self.signal(engine, &name) {
            Err(why) if !self.has_ended() => Err(why),
            Ok(()) | Err(_) => Ok(kill_at),
        }
    }

    /// Sends the signal with this name or number to the first process.
    pub(super) fn signal(&self, engine: &Engine, signal: &str) -> Result<(), String> {
        if let EndWatch::Process { first, .. } = &self.end
            && standard_signal(signal).is_some_and(|signal| first.signal(signal).is_ok())
        {
            return Ok(());
        }

        let sent = engine.ask(&["kill", "--signal", signal, &self.container.id], Patience::usual());
        let name = self.container.name();
        sent.map(drop).map_err(|why| format!("cannot signal the container {name}: {why}"))
    }

    /// Waits for the last output of the container, which has ended. Returns whether it is certain that
    /// nothing is left to stop.
    pub(super) fn finish(self, engine: &Engine, patience: Patience<'_>) -> bool {
        self.output.finish(patience);
        match self.end {
            // conmon runs Podman's cleanup, which removes the forwarding rules. A container that
            // shares a PID namespace may outlive its first process.
            EndWatch::Process { monitor, .. } => {
                let is_clean = !engine.is_podman() || patience.awaits(&monitor);
                is_clean
                    && containers::processes_of(&[self.container.id]).is_ok_and(|it| it.is_empty())
            }
            EndWatch::Engine(call) => call.finish(patience).is_ok() && !engine.is_podman(),
            EndWatch::Past => !engine.is_podman(),
        }
    }
}

/// Opens the first process of `container` and its monitor. The engine's number may belong to another
/// PID namespace, so the parent has to confirm it.
fn pin(container: &Container) -> Option<EndWatch> {
    let first = Process::read(container.state.pid).ok()??;
    let monitor = Process::read(first.parent).ok()??;
    if !containers::is_monitor_of(monitor.pid, std::slice::from_ref(&container.id)) {
        return None;
    }
    Some(EndWatch::Process { first: PidFd::of(&first).ok()?, monitor: PidFd::of(&monitor).ok()? })
}

/// Returns the signal with the number or the name `text`, unless that is a real-time signal.
fn standard_signal(text: &str) -> Option<Signal> {
    let name = text.to_ascii_uppercase();
    let has_name = |number: &i32| {
        signal_name(*number).is_some_and(|it| it == name || it.strip_prefix("SIG") == Some(&name))
    };
    Signal::from_named_raw(text.parse().ok().or_else(|| (1..32).find(has_name))?)
}
