//! The parts that both supervisors (of hooks, and of `quorate run`) need to meet their deadlines:
//! signals, timers, the process tree, the control group, and protection from the OOM killer.
//! This module also provides the wait between two iterations of a supervisor's main loop.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_system::cgroup::Own;
use quorate_wire::environment;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Signal, set_parent_process_death_signal};
use rustix::time::Timespec;
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};

use crate::oom::{self, OomProtection};
use crate::process_tree::ProcessTree;
use crate::resume_timer::ResumeTimer;
use crate::signals::SignalFlags;
use crate::{BootTimer, expiry_for};

/// The signals that a supervisor catches. Each of them merely wakes it from `poll`. Not even
/// `SIGTERM` ends a supervisor: to end it, its parent closes the connection to it.
const CAUGHT: [i32; 7] = [SIGCHLD, SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2];

/// The resources and timers that every supervisor process has.
pub(super) struct SupervisorBase {
    /// All descendants of this process.
    pub(super) tree: ProcessTree,
    /// The control group in which the supervised programs start. If this process is killed, the
    /// next supervisor or the daemon kills the processes that remain in the group.
    pub(super) cgroup: Option<Own>,
    /// The original OOM score of this process, which is restored for the programs that it starts.
    pub(super) score: Option<String>,
    /// The timer that ends `wait` at the next deadline.
    alarm: BootTimer,
    /// Sends `SIGCONT` to this process at a deadline, in case it has been stopped.
    resume: ResumeTimer,
    /// Records which signals have arrived. It has a file descriptor that becomes readable on a
    /// signal, which ends `wait`.
    flags: SignalFlags,
}

impl SupervisorBase {
    /// Installs the signal handlers by calling `catch`, and creates the timers. Also makes this
    /// process a subreaper, so that orphaned descendants remain in its process tree.
    pub(super) fn new(catch: fn(&[i32]) -> io::Result<SignalFlags>) -> io::Result<Self> {
        let flags = catch(&CAUGHT)?;

        // Ask for SIGCONT when the parent dies. If this supervisor has been stopped by a signal, it
        // then resumes and notices that the parent is gone.
        set_parent_process_death_signal(Some(Signal::CONT))?;

        Ok(Self {
            tree: ProcessTree::take()?,
            cgroup: None,
            score: None,
            alarm: BootTimer::new()?,
            resume: ResumeTimer::for_this_process(),
            flags,
        })
    }

    /// Protects this process from swapping and the OOM killer. Returns a message for each
    /// protection that the system refused.
    pub(super) fn protect(&mut self) -> Vec<String> {
        let OomProtection { score, notes } = oom::hold();
        self.score = score;
        notes
    }

    /// Creates a control group for the supervised programs, and moves this process into it.
    pub(super) fn enter_cgroup(&mut self) -> io::Result<()> {
        let service = std::env::var(environment::SERVICE).ok();
        self.cgroup = Some(Own::make_and_enter(service.as_deref())?);
        Ok(())
    }

    /// Labels the control group with the cluster id and the node name, if the environment
    /// `variables` belong to a program that runs in the master role. If the daemon crashes, the
    /// restarted daemon finds the group by this label, wherever the group is in the cgroup tree.
    pub(super) fn label_cgroup(&self, variables: &[(String, String)]) {
        let Some(cgroup) = &self.cgroup else { return };
        let value =
            |wanted| variables.iter().find(|(name, _)| name == wanted).map(|(_, value)| value);

        if value(environment::ROLE).is_none_or(|role| role != "master") {
            return;
        }
        let Some(cluster) = value(environment::CLUSTER_ID) else { return };
        let Some(node) = value(environment::NODE) else { return };

        if let Err(error) = cgroup.label(&format!("{cluster}/{node}")) {
            log::debug!("cannot label the control group: {error}");
        }
    }

    /// Makes one attempt to kill all supervised processes. It first kills the control group, unless
    /// the supervisor is in that group itself. A process may have left the group, so it then also
    /// kills all descendants of the supervisor, beginning with those that need no scan of /proc.
    pub(super) fn kill(&self) {
        if let Some(cgroup) = &self.cgroup
            && let Err(error) = cgroup.kill()
        {
            log::debug!("cannot kill the control group: {error}");
        }
        self.tree.kill_detached_groups();
        self.tree.kill();
    }

    /// Arranges for this process to get `SIGCONT` at `deadline`, so that it resumes if a signal has
    /// stopped it.
    pub(super) fn resume_at(&mut self, now: Moment, deadline: Moment) {
        self.resume.arm(expiry_for(now, deadline));
    }

    /// Blocks until one of these happens: the deadline `wake` is reached, `pause` has elapsed, a
    /// signal such as `SIGCHLD` arrives, or one of `sources` is ready. `now` is the caller's
    /// reading of the current time.
    pub(super) fn wait<'a>(
        &'a self,
        now: Moment,
        wake: Option<Moment>,
        pause: Option<Duration>,
        mut sources: Vec<PollFd<'a>>,
    ) {
        self.alarm.arm(wake.map(|wake| expiry_for(now, wake)));
        let own = [self.alarm.as_fd(), self.flags.as_fd()];
        sources.extend(own.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)));

        let timeout = pause.and_then(|pause| Timespec::try_from(pause).ok());
        // An error, usually EINTR, is harmless: the caller merely checks its state early.
        let _ = poll(&mut sources, timeout.as_ref());

        // Clear the recorded signals, so that they do not end the next wait too.
        self.flags.take();
    }
}
