//! Kills the processes of a `quorate run` that has died, or has not reported the end of its
//! program. Then watches until every process is dead (R34).
//!
//! The process tree of one `quorate run` is called a *run*:
//!
//! ```text
//! client (`quorate run`) ──► supervisor ──► program ──► further processes
//! ```
//!
//! `TrackedRun` observes these processes while all is well, and `Reaper` ends them. A run counts as
//! alive until the kernel shows that all its processes are dead, however long that takes. Until
//! then, this node does not vote, and reports the problem to the operator.
//!
//! | situation | action |
//! |---|---|
//! | kill deadline missed, client or supervisor is stopped | SIGCONT, then kill after 1 s |
//! | kill deadline missed, neither is stopped | kill everything below the client at once |
//! | client and supervisor are both dead | kill all processes of the run at once |
//!
//! The client and the supervisor are subreapers. While either of them lives, the whole run can be
//! found among its descendants. When both are dead, this daemon kills the run's control group, if
//! there is one, and every process that `process_search` attributes to the run.
//!
//! There are three special cases:
//!
//! - If the client was the service runner, each step of a service may still have a supervisor of
//!   its own. These supervisors get until the kill deadline to stop their steps.
//! - A client without descendants is not killed, even if it is stopped by a signal. `MasterSession`
//!   merely waits until the client's permission to start a program has expired.
//! - A supervisor that has not started its program yet counts as alive, although it is harmless.
//!   Its client is sent SIGCONT, and if that does not help, the supervisor is killed.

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

use crate::core::tenants::KillDeadline;
use crate::workload::process_search::{self, Found, ProcessSearch, Selector};
use crate::workload::run_record::RecordedRun;
use crate::workload::survivors::SurvivorReport;

/// How long a run may take to end by itself after SIGCONT.
const WOKEN_WITHIN: Duration = Duration::from_secs(1);
/// A process that is still alive this long after SIGKILL is reported as stuck.
const KILLED_WITHIN: Duration = Duration::from_secs(1);
/// The growing pauses between observations of a run's processes. Each observation costs a few
/// milliseconds.
const OBSERVATIONS: Backoff = Backoff::from_millis(100, 10_000);

/// The processes of one `quorate run` on the master, as observed through /proc.
#[derive(Debug)]
pub struct TrackedRun {
    /// The `quorate run` process or service runner that is connected to the daemon.
    client: PidFd,
    /// The client's child that supervises the program (`quorate run-keeper`), once it was found.
    supervisor: Option<PidFd>,
    /// The control groups that the client's supervisors create for their programs. A listed group
    /// may not exist yet, or not any more. `groups` returns only those that exist.
    cgroups: Vec<Cgroup>,
    /// Whether the run has ever had a control group. If so, a missing group proves that the run's
    /// processes are dead, because only an empty group can be removed.
    was_contained: bool,
    /// The children that the client already had before it started its program. They do not belong
    /// to the run, and are not killed.
    spared: Vec<Process>,
    /// The processes that were observed below the client.
    processes: RunProcesses,
    /// When the run's processes are next read from /proc. `None` until the client starts a program.
    next_poll: Option<Observation>,
}

/// A scheduled observation of a run's processes.
#[derive(Clone, Copy, Debug)]
struct Observation {
    at: Moment,
    /// The length of the pause between the previous observation and this one.
    pause: Duration,
}

impl TrackedRun {
    /// Starts tracking the run of `client`. Must be called before the client starts a program.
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

    /// Returns whether the client or its supervisor is stopped, for example by SIGSTOP. After a
    /// SIGCONT, such a process would end the program without the daemon's help.
    pub(crate) fn is_stopped(&self) -> bool {
        let read = |pidfd: &PidFd| Process::read(pidfd.pid).ok().flatten();
        self.client_and_supervisor().filter_map(read).any(|process| process.is_stopped())
    }

    /// Sends SIGCONT to the client and its supervisor, which have to end the program of `term`.
    pub(crate) fn resume(&self, Term(term): Term) -> io::Result<()> {
        log::warn!(
            "{} or its supervisor is stopped and has not ended the program of term {term}: sent \
             SIGCONT",
            self.client
        );
        self.client_and_supervisor().map(|it| it.signal(Signal::CONT)).fold(Ok(()), Result::and)
    }

    fn spares(&self, process: &Process) -> bool {
        self.spared.iter().any(|spared| spared.is(process))
    }

    /// Looks for the supervisor process that the client has just started, and schedules a scan of
    /// the run's processes.
    pub fn find_supervisor(&mut self) {
        self.observe_soon();
        self.search_supervisor();
    }

    /// Schedules an observation after the shortest pause, because a program is being started.
    pub(crate) fn observe_soon(&mut self) {
        let pause = OBSERVATIONS.first;
        self.next_poll = Some(Observation { at: clock::now().after(pause), pause });
    }

    /// Finds the youngest supervisor among the client's children. This can fail while the
    /// supervisor is still starting, because the kernel shows no command line yet. `observe`
    /// therefore repeats the search.
    fn search_supervisor(&mut self) {
        let is_supervisor = |child: &&Process| {
            !child.is_dead() && procfs::command_of(child.pid).starts_with("quorate run-keeper")
        };
        let children = children_of(self.client.pid);
        let youngest = children.iter().filter(is_supervisor).max_by_key(|child| child.started);
        let Some(supervisor) = youngest.and_then(|child| PidFd::of(child).ok()) else { return };

        // Forget the control groups that have disappeared, for which `belongs_to` is false. Then
        // add the group that the new supervisor creates. Its name contains the supervisor's pid in
        // the supervisor's own PID namespace (`inner_pid`).
        self.cgroups.retain(|group| group.belongs_to(self.client.user));
        if let Some(creator) = inner_pid(supervisor.pid)
            && let Some(group) = Cgroup::of_creator(creator, self.client.pid)
        {
            self.cgroups.push(group);
        }
        self.supervisor = Some(supervisor);
    }

    /// Returns the time at which `observe` should be called next, if at all.
    pub fn next_poll(&self) -> Option<Moment> {
        self.next_poll.map(|observation| observation.at)
    }

    /// Records all processes below the client and its supervisor, so that they can still be found
    /// after both have died. If the next scan is not due yet, this does nothing and returns false.
    pub fn observe(&mut self, machine: &SharedSnapshot, now: Moment) -> bool {
        let Some(Observation { at, pause }) = self.next_poll else { return false };
        if !now.has_surely_reached(at) {
            return false;
        }

        if self.supervisor.as_ref().is_none_or(PidFd::is_dead) {
            self.search_supervisor();
        }
        let has_group = self.groups().next().is_some();
        self.was_contained |= has_group;

        // Reuse a snapshot of /proc if it is at most a quarter of `pause` old. Reading all
        // processes takes milliseconds, and many runs may be scanned at about the same time.
        let snapshot = machine.recent(now, pause / 4);
        let pause = OBSERVATIONS.after(pause);
        self.next_poll = Some(Observation { at: now.after(pause), pause });

        // Keep the previous list of processes if no new one can be made. That is the case if the
        // client and its supervisor are both dead, or if /proc cannot be read.
        let Some(root) = self.root() else { return true };
        let Ok(snapshot) = snapshot else { return true };
        let supervisor = self.supervisor.as_ref().map(|supervisor| supervisor.pid);
        let mut living = snapshot.below(&[root.pid], |process| self.spares(process));
        living.retain(|process| Some(process.pid) != supervisor);

        self.processes.observe(&living, &snapshot);
        // Also record the process groups of the living processes. Skip the client's own group,
        // because the run only inherited that group and did not create it.
        if let Some(client) =
            snapshot.processes.iter().find(|process| process.id() == self.client.id())
        {
            self.processes.observe_groups(&living, client.group);
        }

        true
    }

    /// Returns a description of the client if its program runs without a control group. Returns
    /// `None` if it has one, or if its processes have not been observed yet.
    pub fn uncontained(&self) -> Option<String> {
        if !self.was_observed() || self.supervisor.is_none() || self.was_contained {
            return None;
        }
        Some(self.client.to_string())
    }

    /// Returns whether the processes have been scanned since the last call of `observe_soon`.
    ///
    /// The pause between scans shows this. `observe_soon` resets it to `OBSERVATIONS.first`, and
    /// every scan makes it longer.
    fn was_observed(&self) -> bool {
        self.next_poll.is_some_and(|next| next.pause > OBSERVATIONS.first)
    }

    /// Returns the data that the next daemon needs to find this run, which belongs to `term`.
    pub fn record(&self, term: Term) -> RecordedRun {
        RecordedRun {
            term: term.0,
            supervisors: self.client_and_supervisor().map(PidFd::id).collect(),
            spared: self.spared.iter().map(Process::id).collect(),
            processes: self.processes.seen(),
            // This is a placeholder. The caller, `MasterSession`, knows whether the client is the
            // service runner, and fills in the real value.
            is_service_runner: false,
        }
    }

    /// Returns the client, and then its supervisor if one is known.
    fn client_and_supervisor(&self) -> impl Iterator<Item = &PidFd> {
        [Some(&self.client), self.supervisor.as_ref()].into_iter().flatten()
    }

    /// Returns the topmost living process of the run: the client, or its supervisor if the client
    /// is dead. As a subreaper, that process adopts the run's orphans.
    fn root(&self) -> Option<&PidFd> {
        self.client_and_supervisor().find(|pidfd| !pidfd.is_dead())
    }

    /// Returns whether the client and its supervisor are both known to be dead, so that neither can
    /// end the program.
    ///
    /// Returns false if no supervisor has been seen, because the client may have started one just
    /// before it died.
    fn is_abandoned(&self) -> bool {
        self.supervisor.is_some() && self.root().is_none()
    }

    /// Returns whether a step of a service still has a living supervisor, which will run the step's
    /// `stop` command (R250).
    fn has_step_supervisor(&self) -> bool {
        self.processes.seen().into_iter().any(is_living_step_supervisor)
    }

    /// Returns the processes to kill.
    ///
    /// While the client or its supervisor is alive, the result is the descendants of that process.
    /// Once both are dead, their orphans have to be searched for in /proc. If that search cannot
    /// read a process that might be such an orphan, it stores the process in `unread`.
    fn processes_to_kill(
        &self,
        search: &mut ProcessSearch,
        unread: &mut Option<Process>,
    ) -> io::Result<Vec<Process>> {
        if let Some(root) = self.root() {
            return search.find_below(root.pid);
        }

        let found = search.find()?;
        *unread = self.first_unread(&found);
        Ok(found.orphaned)
    }

    /// Returns the first process whose environment cannot be read and that may belong to the run. A
    /// process that started before the client cannot belong to it.
    fn first_unread(&self, found: &Found) -> Option<Process> {
        found.unread.iter().copied().find(|process| process.started >= self.client.started)
    }

    /// Returns the run's control groups that still exist and belong to the client's user.
    fn groups(&self) -> impl Iterator<Item = &Cgroup> {
        self.cgroups.iter().filter(|group| group.belongs_to(self.client.user))
    }
}

/// Returns whether the process with this pid and start time is alive, and is the supervisor of a
/// service's step (`quorate guard`).
fn is_living_step_supervisor(id: (i32, u64)) -> bool {
    let (pid, _) = id;
    let Ok(Some(process)) = Process::read(pid) else { return false };
    process.id() == id && !process.is_dead() && procfs::command_of(pid).starts_with("quorate guard")
}

/// Returns the children of `parent`, including those whose /proc entries are hidden.
fn children_of(parent: i32) -> Vec<Process> {
    let children = procfs::children_of(parent).unwrap_or_default().into_iter();
    let read = |pid| Process::read(pid).ok().flatten().unwrap_or(Process::hidden(pid, parent));
    children.map(read).collect()
}

/// Returns the pid that the process `pid` has in its own PID namespace.
fn inner_pid(pid: i32) -> Option<i32> {
    let numbers = procfs::status_value(&pid.to_string(), "NSpid")?;
    numbers.split_ascii_whitespace().last()?.parse().ok()
}

/// Kills the processes of one run, and determines when all of them are dead.
///
/// It goes through up to four phases, and never returns to an earlier one. A run without any
/// supervisor (`is_unsupervised`) goes straight to killing.
///
/// | phase | `woken_at` | `killing_since` | ends |
/// |---|---|---|---|
/// | waiting | `None` | `None` | `kill_time` after the kill deadline |
/// | woken: a stopped client or supervisor was sent SIGCONT | set | `None` | after `WOKEN_WITHIN` |
/// | killing | any | set | after `KILLED_WITHIN` |
/// | stuck: still killing, and reported to the operator | any | set | when all are dead |
#[derive(Debug)]
pub(crate) struct Reaper<'a> {
    tracked_run: &'a TrackedRun,
    due: KillDeadline,
    search: ProcessSearch,
    /// Whether the run has ever had a control group. This starts as a copy of the same field of
    /// `tracked_run`, which the reaper cannot change, and `kill_and_check` keeps it up to date.
    was_contained: bool,
    /// A process that may belong to the run, but hangs, so that its environment cannot be read.
    /// Each search for orphans overwrites this, in `finds_no_orphan` or in `kill`.
    unread: Option<Process>,
    /// Whether processes of the program could be alive without this daemon noticing. That is so if
    /// /proc hid some processes in the last search, and the program has no control group that could
    /// be checked instead.
    ///
    /// `finds_no_orphan` sets this, and it only selects the message for the operator. The proof of
    /// death uses the stricter `Snapshot::is_complete`, which an unreadable process fails too.
    is_hidden: bool,
    /// The time at which SIGCONT was sent to the client and its supervisor.
    woken_at: Option<Moment>,
    /// The time of the first attempt to kill the processes.
    killing_since: Option<Moment>,
    /// The time of the last log message about the remaining processes.
    logged_at: Option<Moment>,
    /// The error with which the kernel last refused a signal. `wake` may set it, and each round of
    /// `kill` replaces it, with `None` if that round has succeeded.
    signal_error: Option<io::Error>,
}

impl<'a> Reaper<'a> {
    /// Prepares to end `tracked_run`, a run of `node` with the kill deadline `due`.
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
            woken_at: None,
            killing_since: None,
            logged_at: None,
            signal_error: None,
        }
    }

    /// Checks the run once, and wakes or kills its processes if that is due. Returns true once none
    /// of them is alive.
    pub(crate) fn kill_and_check(&mut self) -> bool {
        let now = clock::now();

        // As long as a supervisor is alive, let it end the program. Intervene only once the
        // supervisor is overdue, which is `kill_time` after the kill deadline.
        let is_unsupervised = self.is_unsupervised(now);
        let is_overdue = now.has_surely_reached(self.due.kill.after(self.due.kill_time));
        if !is_unsupervised && !is_overdue {
            return false;
        }

        self.was_contained |= self.tracked_run.groups().next().is_some();
        if self.is_all_dead() {
            self.tracked_run.groups().for_each(Cgroup::remove);
            return true;
        }

        // Once the killing has begun, it continues in every round, and SIGCONT is not tried.
        if is_unsupervised || self.killing_since.is_some() {
            self.kill(now);
        } else {
            self.wake_or_kill(now);
        }
        false
    }

    /// Returns whether this daemon must kill the run's processes itself, because nothing else will
    /// end them in time. That requires at least that the client and its supervisor are dead.
    fn is_unsupervised(&self, now: Moment) -> bool {
        if !self.tracked_run.is_abandoned() {
            return false;
        }

        // If the dead client was the service runner, each step of a service may still have a living
        // supervisor of its own. Give these supervisors until the kill deadline to stop their steps
        // (R250).
        //
        // `may_have_reached` is true as soon as either of the two clocks has reached the deadline,
        // so these supervisors never get extra time. The waits in this file use
        // `has_surely_reached`, which needs both clocks, so that they never end early.
        now.may_have_reached(self.due.kill) || !self.tracked_run.has_step_supervisor()
    }

    /// Kills an overdue run. If its client or supervisor is stopped, first sends SIGCONT and gives
    /// the run `WOKEN_WITHIN` to end by itself.
    fn wake_or_kill(&mut self, now: Moment) {
        match self.woken_at {
            None if self.tracked_run.is_stopped() => self.wake(now),
            None => self.kill(now),
            Some(woken_at) => {
                if now.has_surely_reached(woken_at.after(WOKEN_WITHIN)) {
                    self.kill(now);
                }
            }
        }
    }

    /// Returns the time to wait before the next check.
    pub(crate) fn pause(&self) -> Duration {
        if self.is_stuck(clock::now()) {
            process_search::CHECK_STUCK_EVERY
        } else {
            process_search::CHECK_EVERY
        }
    }

    /// Returns a report for all nodes if processes are still alive after the attempts to kill them.
    pub(crate) fn survivors(&self) -> Option<SurvivorReport> {
        if !self.is_stuck(clock::now()) {
            return None;
        }

        // The kernel also refuses the signal for a process that its control group or a more
        // privileged supervisor has already killed.
        let public_name = |pidfd: &PidFd| kill::public_name(pidfd.pid);
        let unkilled = self.search.dying().filter(|pidfd| !procfs::is_killed(pidfd.pid));
        let names = kill::names(unkilled.map(public_name));
        if self.signal_error.is_some() && !names.is_empty() {
            return Some(SurvivorReport::KillRefused(format!("quorate may not kill {names}")));
        }
        Some(SurvivorReport::Unconfirmed(self.describe(public_name)))
    }

    fn is_stuck(&self, now: Moment) -> bool {
        self.killing_since.is_some_and(|since| now.has_surely_reached(since.after(KILLED_WITHIN)))
    }

    fn wake(&mut self, now: Moment) {
        self.woken_at = Some(now);
        if let Err(error) = self.tracked_run.resume(self.due.term) {
            self.signal_error = Some(error);
        }
    }

    /// Performs one round of killing, and logs the remaining processes from time to time.
    fn kill(&mut self, now: Moment) {
        self.killing_since.get_or_insert(now);

        let run = self.tracked_run;
        let unread = &mut self.unread;
        // If /proc cannot be read, kill no process in this round. `is_all_dead` cannot read /proc
        // either and returns false, so the run still counts as alive.
        let list =
            |search: &mut ProcessSearch| run.processes_to_kill(search, unread).unwrap_or_default();
        self.signal_error = self.search.kill(run.groups(), list).err();

        let next_log = self.logged_at.map(|at| at.after(process_search::LOG_EVERY));
        if next_log.is_none_or(|next| now.has_surely_reached(next)) {
            self.logged_at = Some(now);
            let message = self.describe(PidFd::to_string);
            log::error!("{message}; this node will not vote until they have exited");
        }
    }

    /// Returns whether the program and all processes that it has started are certainly dead.
    ///
    /// The `quorate run` client and its supervisor need not be dead. Both are subreapers, so while
    /// one of them lives, it is enough to search among its descendants.
    fn is_all_dead(&mut self) -> bool {
        let run = self.tracked_run;
        if self.search.dying().next().is_some() || !run.groups().all(Cgroup::is_empty) {
            return false;
        }

        let Some(root) = run.root() else {
            // Search twice, and require both searches to find nothing. One search is not enough,
            // for two reasons:
            //
            // - A process may fork and exit while /proc is being read. If the pids wrap around, its
            //   child gets a low pid that the search has already passed.
            // - The first search kills the run's process groups as a side effect. Only the second
            //   can see that they are dead.
            return (0..2).all(|_| self.finds_no_orphan());
        };

        // Finding nothing below `root` is proof only if `root` is still alive afterwards. Had it
        // died during the search, its descendants would have moved to another parent.
        procfs::nothing_lives_below(root.pid, |process| run.spares(process)).unwrap_or(false)
            && !root.is_dead()
    }

    /// Searches once, and returns whether the search proves that no orphaned process is left.
    fn finds_no_orphan(&mut self) -> bool {
        let Ok(found) = self.search.find() else { return false };
        self.unread = self.tracked_run.first_unread(&found);
        // pid 1 always exists, so if it is not listed, /proc is hiding processes. The program's
        // processes could be among the hidden ones, unless it has a control group that shows them.
        self.is_hidden = !self.was_contained && found.snapshot.find(1).is_none();

        let sees_all_processes = self.was_contained || found.snapshot.is_complete();
        sees_all_processes
            && found.orphaned.is_empty()
            && self.unread.is_none()
            && self.search.process_groups_are_dead(&found)
    }

    /// Returns a message that lists the living processes, and tells the operator what to do. `name`
    /// formats one process.
    fn describe(&self, name: impl Fn(&PidFd) -> String) -> String {
        let names = kill::names(self.search.dying().chain(self.tracked_run.root()).map(name));
        if names.is_empty() {
            return self.describe_uncertainty();
        }

        let term = self.due.term.0;
        match &self.signal_error {
            None => format!("killing the remaining processes of term {term}: {names}"),
            Some(error) => format!(
                "cannot kill the remaining processes of term {term}: {names} ({error}): kill them \
                 by hand"
            ),
        }
    }

    /// Returns a message for the case that the search has found no living process, but cannot prove
    /// that all are dead. The message says what prevents the proof.
    fn describe_uncertainty(&self) -> String {
        let term = self.due.term.0;
        if let Some(process) = &self.unread {
            format!(
                "{} is blocked in the kernel and may belong to term {term}: repair what it waits \
                 for, or reboot this machine",
                process_search::describe_unread(process)
            )
        } else if self.is_hidden {
            format!(
                "processes of term {term} may still be alive, because /proc hides some from this \
                 daemon (hidepid=): kill them by hand, then restart the daemon"
            )
        } else {
            format!("the processes of term {term} are not yet confirmed dead")
        }
    }
}
