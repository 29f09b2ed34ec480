//! The thread that starts the runner's supervisors and probes, one after the other. On a starved
//! machine each start can take a large part of a lease, so the thread that relays the lease starts
//! nothing itself.

use std::io;
use std::sync::{Arc, Mutex};

use crossbeam_channel::{Sender, unbounded};
use quorate_supervisor::handle::ReadySupervisor;
use quorate_supervisor::hooks::handle::HookSupervisorHandle;
use quorate_system::poll::Waker;
use quorate_system::thread::{lock, spawn};
use rustix::io::retry_on_intr;
use rustix::process::{Pid, WaitOptions, waitpid};

type Job = Box<dyn FnOnce() + Send>;

/// The handle of the thread, which ends with the last handle.
#[derive(Clone, Debug)]
pub(super) struct Launcher {
    /// Each step and probe waits for one job at a time. The jobs of those that have ended do
    /// nothing.
    jobs: Sender<Job>,
    waker: Arc<Waker>,
}

/// A supervisor that has started, and has no order yet.
#[derive(Debug)]
pub(super) enum IdleSupervisor {
    Command(ReadySupervisor),
    Hooks(HookSupervisorHandle),
}

/// The start of one supervisor.
#[derive(Debug)]
pub(super) struct Launch(Arc<Mutex<LaunchState>>);

#[derive(Debug)]
enum LaunchState {
    Pending,
    Done(io::Result<IdleSupervisor>),
    /// The result was taken, or is not wanted.
    Over,
}

impl Launcher {
    /// `waker` is woken after each job.
    pub(super) fn start(waker: Arc<Waker>) -> io::Result<Self> {
        let (jobs, queue) = unbounded::<Job>();
        spawn("launcher", move || queue.iter().for_each(|job| job()))?;
        Ok(Self { jobs, waker })
    }

    /// What wakes the runner.
    pub(super) fn waker(&self) -> Arc<Waker> {
        Arc::clone(&self.waker)
    }

    pub(super) fn submit(&self, job: impl FnOnce() + Send + 'static) {
        let waker = Arc::clone(&self.waker);
        let job = move || {
            job();
            waker.wake();
        };
        self.jobs.send(Box::new(job)).expect("the thread outlives its handles");
    }

    pub(super) fn launch(
        &self,
        start: impl FnOnce() -> io::Result<IdleSupervisor> + Send + 'static,
    ) -> Launch {
        let state = Arc::new(Mutex::new(LaunchState::Pending));
        let launch = Launch(Arc::clone(&state));
        self.submit(move || {
            if matches!(*lock(&state), LaunchState::Over) {
                return;
            }
            let started = start();
            let mut state = lock(&state);
            if matches!(*state, LaunchState::Over) {
                drop(state);
                started.into_iter().for_each(IdleSupervisor::dismiss);
            } else {
                *state = LaunchState::Done(started);
            }
        });
        launch
    }
}

impl Launch {
    /// The result, once there is one.
    pub(super) fn result(&self) -> Option<io::Result<IdleSupervisor>> {
        let is_done = matches!(*lock(&self.0), LaunchState::Done(_));
        is_done.then(|| self.cancel())?
    }

    /// Returns the result if there is one already. A later supervisor is ended by the launcher.
    pub(super) fn cancel(&self) -> Option<io::Result<IdleSupervisor>> {
        match std::mem::replace(&mut *lock(&self.0), LaunchState::Over) {
            LaunchState::Done(started) => Some(started),
            LaunchState::Pending | LaunchState::Over => None,
        }
    }
}

impl IdleSupervisor {
    pub(super) fn pid(&self) -> Option<Pid> {
        match self {
            Self::Command(ready) => Some(ready.pid()),
            Self::Hooks(handle) => Pid::from_raw(handle.pid()),
        }
    }

    /// Closes its channel, which ends it, and reaps it.
    fn dismiss(self) {
        let Some(pid) = self.pid() else { return };
        drop(self);
        if let Err(error) = retry_on_intr(|| waitpid(Some(pid), WaitOptions::empty())) {
            log::debug!("cannot reap a supervisor that was not needed: {error}");
        }
    }
}
