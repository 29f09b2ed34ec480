//! Kills and reaps a `quorate run` process tree whose client has disappeared or does not report its
//! end, and watches until all of it is dead (R34).
//!
//! Time alone proves nothing. Until the system shows every process as dead, it counts as alive:
//! this node votes for nobody, and the operator is told.
//!
//! ```text
//! kill time over, one of them ──► SIGCONT ── 1 s ──► everything below the client is killed until
//! no report       is stopped                         the system shows that nothing there is alive
//!                 neither is ──────────────────────► the same at once: they cannot kill it
//! client and supervisor dead ──────────────────────► the same, for all processes of the run
//! ```
//!
//! The client is a subreaper, so its descendants stay below it while it lives; when it has died,
//! the same holds for its supervisor. When both are dead, only this daemon can end the rest in
//! time. It does so at once: by control group, if there is one, and by what identifies the
//! processes of the run (`process_search`). Only the supervisors of a service runner's other steps
//! delay that, until the kill deadline at most.
//!
//! A client with nothing below it is left alone, even if it is stopped: it starts nothing once its
//! last lease has expired, which its session waits for. A supervisor that is still waiting for its
//! program is harmless too, but counts as alive. Its client is woken; if that does not help, the
//! supervisor is killed.

use std::io;
use std::time::Duration;

use quorate_protocol::backoff::Backoff;
use quorate_protocol::durable::Identity;
use quorate_protocol::types::{Moment, Term};
use quorate_system::cgroup::Cgroup;
use quorate_system::pidfd::PidFd;
use quorate_system::procfs::{self, Process, SharedSnapshot};
use quorate_system::run_processes::RunProcesses;
use quorate_system::{clock, kill};
use rustix::process::Signal;

use crate::core::lease_holders::KillDeadline;
use crate::workload::process_search::{self, Found, ProcessSearch, Selector};
use crate::workload::run_record::RecordedRun;

/// How long a run may take to end by itself after SIGCONT.
const WOKEN_WITHIN: Duration = Duration::from_secs(1);
/// What lives longer after SIGKILL cannot be killed.
const KILLED_WITHIN: Duration = Duration::from_secs(1);
/// The pauses between observations of the processes of a run, which cost some milliseconds.
const OBSERVATIONS: Backoff = Backoff::from_millis(100, 10_000);

/// The processes of a run under mastership, as the system shows them.
#[derive(Debug)]
pub struct TrackedRun {
    client: PidFd,
    supervisor: Option<PidFd>,
    cgroups: Vec<Cgroup>,
    /// Whether a control group existed at any time. One that is gone was empty, since the kernel
    /// removes no other.
    was_contained: bool,
    /// Earlier children of the client, which do not belong to the run.
    spared: Vec<Process>,
    processes: RunProcesses,
    /// When the processes are observed next, and the pause before that.
    next_poll: Option<(Moment, Duration)>,
}

impl TrackedRun {
    /// The run whose client is `client`, before it starts anything.
    pub fn of(client: PidFd) -> Self {
        let spared = children_of(client.pid);
        let processes = RunProcesses::default();
        Self {
            client,
            supervisor: None,
            cgroups: Vec::new(),
            was_contained: false,
            spared,
            processes,
            next_poll: None,
        }
    }

    fn spares(&self, one: &Process) -> bool {
        self.spared.iter().any(|spared| spared.is(one))
    }

    /// The client reports that it started a supervisor.
    pub fn find_supervisor(&mut self) {
        self.observe_soon();
        self.search_supervisor();
    }

    /// A program is being started, so there will soon be something new to observe.
    pub(crate) fn observe_soon(&mut self) {
        self.next_poll = Some((clock::now().after(OBSERVATIONS.first), OBSERVATIONS.first));
    }

    /// Finds the youngest supervisor below the client. The kernel shows no command line while a
    /// process is being started, so `observe` has to search again.
    fn search_supervisor(&mut self) {
        let is_it = |one: &&Process| {
            !one.is_dead() && procfs::command_of(one.pid).starts_with("quorate run-keeper")
        };
        let children = children_of(self.client.pid);
        let youngest = children.iter().filter(is_it).max_by_key(|one| one.started);
        let Some(supervisor) = youngest.and_then(|one| PidFd::of(one).ok()) else { return };
        self.cgroups.retain(|group| group.belongs_to(self.client.user));
        let maker = inner_pid(supervisor.pid);
        self.cgroups.extend(maker.and_then(|maker| Cgroup::of_creator(maker, self.client.pid)));
        self.supervisor = Some(supervisor);
    }

    /// When `observe` has something to do, if ever.
    pub fn next_poll(&self) -> Option<Moment> {
        self.next_poll.map(|(at, _)| at)
    }

    /// Remembers all processes below client and supervisor, if it is time, so that they can be
    /// found when both are dead. Returns whether it was time.
    pub fn observe(&mut self, machine: &SharedSnapshot, now: Moment) -> bool {
        let Some((at, pause)) = self.next_poll else { return false };
        if !now.has_surely_reached(at) {
            return false;
        }
        if self.supervisor.as_ref().is_none_or(PidFd::is_dead) {
            self.search_supervisor();
        }
        let has_group = self.groups().next().is_some();
        self.was_contained |= has_group;
        // Many runs may be observed at once, and reading all processes costs milliseconds.
        let snapshot = machine.recent(now, pause / 4);
        let pause = OBSERVATIONS.after(pause);
        self.next_poll = Some((now.after(pause), pause));
        let Some(root) = self.root() else { return true };
        let Ok(snapshot) = snapshot else { return true };
        let supervisor = self.supervisor.as_ref().map(|supervisor| supervisor.pid);
        let mut living = snapshot.below(&[root.pid], |one| self.spares(one));
        living.retain(|one| Some(one.pid) != supervisor);
        self.processes.observe(&living, &snapshot);
        if let Some(client) = snapshot.processes.iter().find(|one| one.id() == self.client.id()) {
            self.processes.observe_groups(&living, client.group);
        }
        true
    }

    /// The client, if its program was looked at and no control group of it was found.
    pub fn uncontained(&self) -> Option<String> {
        let was_observed = self.next_poll.is_some_and(|(_, pause)| pause > OBSERVATIONS.first);
        let is_known = was_observed && self.supervisor.is_some();
        (is_known && !self.was_contained).then(|| self.client.to_string())
    }

    /// What the next daemon has to know of this run, which acts in `term`.
    pub fn record(&self, term: Term) -> RecordedRun {
        let supervisors = [Some(&self.client), self.supervisor.as_ref()].into_iter().flatten();
        RecordedRun {
            term: term.0,
            supervisors: supervisors.map(PidFd::id).collect(),
            spared: self.spared.iter().map(Process::id).collect(),
            processes: self.processes.seen(),
            is_service_runner: false,
        }
    }

    /// The living subreaper above the rest: the client, then its supervisor.
    fn root(&self) -> Option<&PidFd> {
        [Some(&self.client), self.supervisor.as_ref()]
            .into_iter()
            .flatten()
            .find(|one| !one.is_dead())
    }

    /// Whether nothing is left that would end the rest in time. A client without a known supervisor
    /// may have started one just now.
    fn is_abandoned(&self) -> bool {
        self.supervisor.is_some() && self.root().is_none()
    }

    /// Whether a step of a service runner still has its supervisor, which runs its `stop` (R250).
    fn has_step_supervisor(&self) -> bool {
        self.processes.seen().into_iter().any(|id| {
            Process::read(id.0).ok().flatten().is_some_and(|one| one.id() == id && !one.is_dead())
                && procfs::command_of(id.0).starts_with("quorate guard")
        })
    }

    /// A process that could not be read and may belong to the run, since it is not older.
    fn first_unread(&self, found: &Found) -> Option<Process> {
        found.unread.iter().copied().find(|one| one.started >= self.client.started)
    }

    fn groups(&self) -> impl Iterator<Item = &Cgroup> {
        self.cgroups.iter().filter(|group| group.belongs_to(self.client.user))
    }
}

/// The children of `parent`, including those that /proc hides.
fn children_of(parent: i32) -> Vec<Process> {
    let children = procfs::children_of(parent).unwrap_or_default().into_iter();
    let read = |pid| Process::read(pid).ok().flatten().unwrap_or(Process::hidden(pid, parent));
    children.map(read).collect()
}

/// The process id that a process has in its own PID namespace.
fn inner_pid(pid: i32) -> Option<i32> {
    let numbers = procfs::status_value(&pid.to_string(), "NSpid")?;
    numbers.split_ascii_whitespace().last()?.parse().ok()
}

/// Ends one run.
#[derive(Debug)]
pub(crate) struct Reaper<'a> {
    tracked_run: &'a TrackedRun,
    due: KillDeadline,
    search: ProcessSearch,
    was_contained: bool,
    /// A process that may belong to the run, but hangs, so that its environment cannot be read.
    unread: Option<Process>,
    /// Whether /proc hid processes in the last search, and no control group makes up for that.
    is_hidden: bool,
    woken: Option<Moment>,
    killing_since: Option<Moment>,
    logged: Option<Moment>,
    refused: Option<io::Error>,
}

impl<'a> Reaper<'a> {
    /// Ends `tracked_run` of `node`, whose kill deadline is `due`.
    pub(crate) fn new(tracked_run: &'a TrackedRun, due: KillDeadline, node: &Identity) -> Self {
        let selector = Selector::Run {
            term: due.term,
            spared: tracked_run.spared.iter().map(Process::id).collect(),
            processes: tracked_run.processes.clone(),
        };
        Self {
            tracked_run,
            due,
            search: ProcessSearch::of(node, selector),
            was_contained: tracked_run.was_contained,
            unread: None,
            is_hidden: false,
            woken: None,
            killing_since: None,
            logged: None,
            refused: None,
        }
    }

    /// Checks once, and acts on the result; true when nothing is alive any more.
    pub(crate) fn kill_and_check(&mut self) -> bool {
        let now = clock::now();
        let is_abandoned = self.tracked_run.is_abandoned()
            && (now.may_have_reached(self.due.kill) || !self.tracked_run.has_step_supervisor());
        if !is_abandoned && !now.has_surely_reached(self.due.kill.after(self.due.kill_time)) {
            return false;
        }
        self.was_contained |= self.tracked_run.groups().next().is_some();
        if self.is_all_dead() {
            self.tracked_run.groups().for_each(Cgroup::remove);
            return true;
        }
        match self.woken {
            _ if is_abandoned || self.killing_since.is_some() => self.kill(now),
            None if self.is_stopped() => self.wake(now),
            None => self.kill(now),
            Some(woken) if now.has_surely_reached(woken.after(WOKEN_WITHIN)) => self.kill(now),
            Some(_) => {}
        }
        false
    }

    /// How long to wait before the next check.
    pub(crate) fn pause(&self) -> Duration {
        if self.is_stuck(clock::now()) {
            process_search::CHECK_STUCK_EVERY
        } else {
            process_search::CHECK_EVERY
        }
    }

    /// Processes that do not die although they were killed, for people.
    pub(crate) fn survivors(&self) -> Option<String> {
        self.is_stuck(clock::now()).then(|| self.describe())
    }

    fn is_stuck(&self, now: Moment) -> bool {
        self.killing_since.is_some_and(|since| now.has_surely_reached(since.after(KILLED_WITHIN)))
    }

    /// Whether client or supervisor is stopped. Both end their program by themselves when they
    /// continue.
    fn is_stopped(&self) -> bool {
        let read = |one: &PidFd| Process::read(one.pid).ok().flatten();
        self.supervisors().filter_map(read).any(|one| one.is_stopped())
    }

    fn supervisors(&self) -> impl Iterator<Item = &'a PidFd> + use<'a> {
        [Some(&self.tracked_run.client), self.tracked_run.supervisor.as_ref()].into_iter().flatten()
    }

    fn wake(&mut self, now: Moment) {
        self.woken = Some(now);
        let term = self.due.term.0;
        log::warn!(
            "{} or its supervisor is stopped and has not ended the program of term {term}: sent \
             SIGCONT",
            self.tracked_run.client
        );
        for one in self.supervisors() {
            self.refused = one.signal(Signal::CONT).err().or(self.refused.take());
        }
    }

    fn kill(&mut self, now: Moment) {
        self.killing_since.get_or_insert(now);
        let run = self.tracked_run;
        let unread = &mut self.unread;
        let list = |search: &mut ProcessSearch| {
            let living = match run.root() {
                Some(root) => search.find_below(root.pid),
                None => search.find().map(|found| {
                    *unread = run.first_unread(&found);
                    found.orphaned
                }),
            };
            // If /proc cannot be read, the run does not count as dead either.
            living.unwrap_or_default()
        };
        self.refused = self.search.kill(run.groups(), list).err();
        if self.logged.is_none_or(|at| now.has_surely_reached(at.after(process_search::LOG_EVERY)))
        {
            self.logged = Some(now);
            log::error!("{}; this node will not vote until they have exited", self.describe());
        }
    }

    /// Whether surely nothing of the run is alive, apart from its subreaper.
    fn is_all_dead(&mut self) -> bool {
        let run = self.tracked_run;
        if self.search.dying().next().is_some() || !run.groups().all(Cgroup::is_empty) {
            return false;
        }
        let Some(root) = run.root() else {
            // Process ids ascend, and so does /proc: the child of a process that forks and exits is
            // found further on, except when the ids wrap around. Hence a second search, which also
            // follows the killing of the process groups by the first.
            return (0..2).all(|_| self.finds_no_orphan());
        };
        // The subreaper only kept them together if it is still alive.
        procfs::nothing_lives_below(root.pid, |one| run.spares(one)).unwrap_or(false)
            && !root.is_dead()
    }

    fn finds_no_orphan(&mut self) -> bool {
        let Ok(found) = self.search.find() else { return false };
        self.unread = self.tracked_run.first_unread(&found);
        // Where /proc hides processes, only their control group shows that they are dead.
        self.is_hidden = !self.was_contained && found.snapshot.find(1).is_none();
        (self.was_contained || found.snapshot.is_complete())
            && found.orphaned.is_empty()
            && self.unread.is_none()
            && self.search.process_groups_are_dead(&found)
    }

    /// What is alive, and what can be done about it.
    fn describe(&self) -> String {
        let names = kill::names(self.search.dying().chain(self.tracked_run.root()));
        let term = self.due.term.0;
        if names.is_empty()
            && let Some(one) = &self.unread
        {
            return format!(
                "{} is blocked in the kernel and may belong to term {term}: repair what it waits \
                 for, or reboot this machine",
                process_search::describe_unread(one)
            );
        }
        match &self.refused {
            _ if names.is_empty() && !self.is_hidden => {
                format!("the processes of term {term} are not yet confirmed dead")
            }
            _ if names.is_empty() => format!(
                "processes of term {term} may still be alive, because /proc hides some from this \
                 daemon (hidepid=): kill them by hand, then restart the daemon"
            ),
            None => format!("killing the remaining processes of term {term}: {names}"),
            Some(error) => format!(
                "cannot kill the remaining processes of term {term}: {names} ({error}): kill them \
                 by hand"
            ),
        }
    }
}
