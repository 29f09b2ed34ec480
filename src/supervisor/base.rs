//! What every supervisor needs to act in time: signals, timers, its process tree and control group,
//! protection from the OOM killer, and the wait between two rounds.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use quorate_config::wire::environment;
use quorate_protocol::types::Moment;
use quorate_system::cgroup::Own;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Signal, set_parent_process_death_signal};
use rustix::time::Timespec;
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};

use crate::oom::{self, OomProtection};
use crate::process_tree::ProcessTree;
use crate::resume_timer::ResumeTimer;
use crate::signals::SignalFlags;
use crate::{BootTimer, expiry_for};

/// These only end the wait. A supervisor ends when the connection to its parent does.
const CAUGHT: [i32; 7] = [SIGCHLD, SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2];

pub(super) struct SupervisorBase {
    pub(super) tree: ProcessTree,
    /// The control group in which its programs start. If this process is killed, the next
    /// supervisor or the daemon kills what is left in it.
    pub(super) cgroup: Option<Own>,
    /// The OOM score that its programs get back.
    pub(super) score: Option<String>,
    alarm: BootTimer,
    resume: ResumeTimer,
    flags: SignalFlags,
}

impl SupervisorBase {
    /// Makes this process a subreaper. `catch` is a constructor of `SignalFlags`.
    pub(super) fn new(catch: fn(&[i32]) -> io::Result<SignalFlags>) -> io::Result<Self> {
        let flags = catch(&CAUGHT)?;
        // When its parent dies, a stopped supervisor continues and notices it.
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

    /// Protects this process from swapping and the OOM killer. Returns what was not permitted.
    pub(super) fn protect(&mut self) -> Vec<String> {
        let OomProtection { score, notes } = oom::hold();
        self.score = score;
        notes
    }

    pub(super) fn enter_cgroup(&mut self) -> io::Result<()> {
        let service = std::env::var(environment::SERVICE).ok();
        self.cgroup = Some(Own::make_and_enter(service.as_deref())?);
        Ok(())
    }

    /// Labels the control group `CLUSTER/NODE` if a program with `variables` acts as master. The
    /// next daemon finds the group by that label, wherever it is started.
    pub(super) fn label_cgroup(&self, variables: &[(String, String)]) {
        let value =
            |wanted| variables.iter().find(|(name, _)| name == wanted).map(|(_, value)| value);
        if let Some(cgroup) = &self.cgroup
            && value(environment::ROLE).is_some_and(|role| role == "master")
            && let Some((cluster, node)) =
                value(environment::CLUSTER_ID).zip(value(environment::NODE))
            && let Err(error) = cgroup.label(&format!("{cluster}/{node}"))
        {
            log::debug!("cannot label the control group: {error}");
        }
    }

    /// One round of killing everything: the control group in one step, unless this process is in
    /// it, and also what moved itself out of that.
    pub(super) fn kill(&self) {
        if let Some(Err(error)) = self.cgroup.as_ref().map(Own::kill) {
            log::debug!("cannot kill the control group: {error}");
        }
        self.tree.kill();
    }

    /// Continues this process at `deadline`, should it be stopped then.
    pub(super) fn resume_at(&mut self, now: Moment, deadline: Moment) {
        self.resume.arm(expiry_for(now, deadline));
    }

    /// Waits for `wake` (as computed at `now`), a signal, a death, one of `sources`, or the end of
    /// `pause`.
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
        let limit = pause.and_then(|pause| Timespec::try_from(pause).ok());
        // A failure, mostly EINTR, only means checking too early.
        let _ = poll(&mut sources, limit.as_ref());
        self.flags.take();
    }
}
