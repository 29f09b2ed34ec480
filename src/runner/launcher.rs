//! The `launcher` thread, which starts the runner's supervisor processes and probe threads one at a
//! time.
//!
//! On an overloaded machine, a single start can take a large part of the lease. The runner's main
//! thread must pass lease renewals on promptly, so it never starts anything itself.

use std::io;
use std::sync::{Arc, Mutex};

use crossbeam_channel::{Sender, unbounded};
use quorate_supervisor::handle::ReadySupervisor;
use quorate_supervisor::hooks::handle::HookSupervisorHandle;
use quorate_system::poll::Waker;
use quorate_system::thread::{lock, spawn};
use rustix::io::retry_on_intr;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

type Job = Box<dyn FnOnce() + Send>;

/// A handle of the launcher thread. The thread exits when the last handle is dropped.
#[derive(Clone, Debug)]
pub(super) struct Launcher {
    /// The job queue. It needs no size limit, because each step or probe has at most one job
    /// pending. If a step or probe ends while its job is queued, the job does nothing.
    jobs: Sender<Job>,
    waker: Arc<Waker>,
}

/// A supervisor process that has been started, but has not been given anything to run yet.
#[derive(Debug)]
pub(super) enum IdleSupervisor {
    Command(ReadySupervisor),
    Hooks(HookSupervisorHandle),
}

/// A pending request to start one supervisor.
#[derive(Debug)]
pub(super) struct Launch(Arc<Mutex<LaunchState>>);

#[derive(Debug)]
enum LaunchState {
    Pending,
    Done(io::Result<IdleSupervisor>),
    /// The result was already taken, or the launch was cancelled.
    Over,
}

impl Launcher {
    /// Starts the thread. It triggers `waker` after each job.
    pub(super) fn start(waker: Arc<Waker>) -> io::Result<Self> {
        let (jobs, queue) = unbounded::<Job>();
        spawn("launcher", move || queue.iter().for_each(|job| job()))?;
        Ok(Self { jobs, waker })
    }

    /// Returns the waker of the runner's main thread.
    pub(super) fn waker(&self) -> Arc<Waker> {
        Arc::clone(&self.waker)
    }

    /// Queues `job` for the launcher thread.
    pub(super) fn submit(&self, job: impl FnOnce() + Send + 'static) {
        let waker = Arc::clone(&self.waker);
        let job = move || {
            job();
            waker.wake();
        };
        self.jobs.send(Box::new(job)).expect("the thread outlives its handles");
    }

    /// Runs `start` on the launcher thread, and returns a handle from which the started supervisor
    /// can be taken.
    pub(super) fn launch(
        &self,
        start: impl FnOnce() -> io::Result<IdleSupervisor> + Send + 'static,
    ) -> Launch {
        let state = Arc::new(Mutex::new(LaunchState::Pending));
        let launch = Launch(Arc::clone(&state));

        self.submit(move || {
            // Skip the start if the launch was cancelled while it was queued.
            if matches!(*lock(&state), LaunchState::Over) {
                return;
            }

            // The lock is not held during the start, so the launch may be cancelled meanwhile.
            let started = start();
            let mut state = lock(&state);
            if matches!(*state, LaunchState::Over) {
                drop(state);
                if let Ok(supervisor) = started {
                    supervisor.dismiss();
                }
            } else {
                *state = LaunchState::Done(started);
            }
        });

        launch
    }

    /// Cancels `launch`, and makes its supervisor exit if that has been started.
    pub(super) fn dismiss(&self, launch: &Launch) {
        if let Some(Ok(supervisor)) = launch.cancel() {
            self.submit(move || supervisor.dismiss());
        }
    }
}

impl Launch {
    /// Takes the result, or returns `None` if the launch is still pending.
    pub(super) fn result(&self) -> Option<io::Result<IdleSupervisor>> {
        let is_done = matches!(*lock(&self.0), LaunchState::Done(_));
        // For a launch that has finished, `cancel` has nothing to cancel, and just returns the
        // result.
        if is_done { self.cancel() } else { None }
    }

    /// Returns whether the supervisor could not be started, or is that of a program and has died.
    pub(super) fn has_failed(&self) -> bool {
        match &*lock(&self.0) {
            LaunchState::Done(Ok(IdleSupervisor::Command(ready))) => !ready.is_waiting(),
            LaunchState::Done(started) => started.is_err(),
            LaunchState::Pending | LaunchState::Over => false,
        }
    }

    /// Cancels the launch, and returns its result if it has already finished. If the supervisor
    /// starts after this call, the launcher thread shuts it down.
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

    /// Closes the channel to the supervisor, which makes the supervisor exit, and reaps the
    /// process.
    fn dismiss(self) {
        let Some(pid) = self.pid() else { return };
        drop(self);
        // A stopped supervisor would block this thread. An error means that it has exited.
        let _ = kill_process(pid, Signal::CONT);
        if let Err(error) = retry_on_intr(|| waitpid(Some(pid), WaitOptions::empty())) {
            log::debug!("cannot reap a supervisor that was not needed: {error}");
        }
    }
}
