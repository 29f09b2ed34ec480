//! Ends the processes that an earlier daemon of this node started as master and left behind. This
//! happens at startup, before the daemon takes part in any election. A process counts as alive for
//! as long as the kernel lists it.
//!
//! Each such process was started by a supervisor of `quorate run`:
//!
//! - If the supervisor is dead too, as after `pkill -9 quorate`, the process is killed at once.
//! - A living supervisor is left to stop the process by its own deadline. It is sent SIGCONT in
//!   case it is stopped.
//!
//! Every process that is still alive when the old lease has expired is killed.

use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use crossbeam_channel::Receiver;
use quorate_protocol::durable::Identity;
use quorate_protocol::types::Moment;
use quorate_storage::state_file::StateFile;
use quorate_system::cgroup::{Cgroup, PopulatedCgroup};
use quorate_system::pidfd::PidFd;
use quorate_system::procfs::Process;
use quorate_system::signals::Signal;
use quorate_system::{clock, kill};
use rustix::process::Signal as ProcessSignal;

use crate::sd_notify::ServiceManager;
use crate::workload::process_search::{
    self, Found, ProcessSearch, Selector, describe, describe_unread,
};
use crate::workload::run_record::{self, Recorded, RecordedMaster, RecordedRun};

/// Processes that are still alive after this time count as stuck, and are checked less often.
const STUCK_AFTER: Duration = Duration::from_secs(10);
/// The time by which each progress message asks systemd to extend its start timeout.
const START_EXTENSION: Duration = Duration::from_mins(1);

/// Ends the processes that earlier daemons left behind, and waits until none of them is alive.
/// `nodes` lists the identities that this node has had.
///
/// Returns `Break` if a termination signal arrives first. Otherwise returns the record of the last
/// daemon's mastership, if that daemon died as master.
pub(crate) fn end_all(
    nodes: &[Identity],
    store: &StateFile,
    socket: &Path,
    signals: &Receiver<Signal>,
) -> ControlFlow<(), Option<RecordedMaster>> {
    let directory = store.directory();
    let timing = store.last().committed.config.timing;
    // Compute a time by which the earlier daemon's lease has certainly ended, so that none of its
    // programs may run any more.
    let lease_end = clock::now().after(timing.dead_after() + timing.kill());

    let recorded = run_record::read(directory, socket);
    let Recorded { mut runs, master, .. } = recorded.unwrap_or_else(|why| {
        log::warn!(
            "{why}: processes that an earlier daemon left running as master can be found only by \
             their environment and control group"
        );
        Recorded::default()
    });

    // Processes are marked with the identity of the node that started them, so search once for each
    // identity that this node has had. The recorded `runs` are lists of pids that do not depend on
    // the identity, so only the first search gets them.
    for node in nodes {
        let mut leftovers = Leftovers::of(node, std::mem::take(&mut runs), lease_end);
        while !leftovers.kill_and_check() {
            if let Ok(Signal::Leave(number)) = signals.recv_timeout(leftovers.pause()) {
                log::warn!(
                    "signal {number}: exiting, although processes that ran as master may \
                            still be alive"
                );
                return ControlFlow::Break(());
            }
        }
    }

    if directory.has(run_record::FILE) {
        run_record::forget(directory, socket);
    }

    // Return `master`, the previous daemon's record of its mastership, only if that daemon died as
    // master. It did if both of these hold, since an orderly stop changes at least one of them:
    //
    // - The current term is still the one in `master`.
    // - `promise_high_water` is not zero, which means that the old lease may still be valid.
    let last = store.last();
    let may_be_promised = !last.promise_high_water.is_zero();
    ControlFlow::Continue(master.filter(|master| may_be_promised && master.term == last.term.0))
}

/// Returns whether no process runs as master of `node`, judging by control groups and environment
/// variables. Kills nothing.
pub(crate) fn are_gone(node: &Identity) -> bool {
    Leftovers::of(node, Vec::new(), clock::now()).find().is_none()
}

/// The search for the leftover processes of one node identity.
struct Leftovers {
    /// The label that marks the control groups of this node's programs.
    owner: String,
    search: ProcessSearch,
    /// The time at which the search began.
    began: Moment,
    /// The time at which the earlier daemon's lease has certainly expired.
    lease_end: Moment,
    /// The time at which progress is next logged, and stopped supervisors are next sent SIGCONT.
    next_log: Option<Moment>,
    /// The connection to systemd, which is opened when the first progress message is sent.
    service_manager: Option<ServiceManager>,
}

/// The processes and control groups that one check found alive.
#[derive(Default)]
struct Living {
    found: Found,
    groups: Vec<PopulatedCgroup>,
    /// The error, if the processes could not be listed at all.
    scan_error: Option<io::Error>,
}

impl Living {
    /// Returns whether the check has established that nothing is alive.
    fn is_nothing(&self) -> bool {
        !self.has_any() && self.found.unread.is_empty() && self.scan_error.is_none()
    }

    /// Returns whether a process or control group is alive that certainly ran as master.
    fn has_any(&self) -> bool {
        let Found { orphaned, supervised, .. } = &self.found;
        !supervised.is_empty() || !orphaned.is_empty() || !self.groups.is_empty()
    }

    /// Returns the living processes and control groups as a list for a log message.
    fn names(&self) -> String {
        let Found { orphaned, supervised, unread, .. } = &self.found;
        let processes = orphaned.iter().chain(supervised).map(describe);
        let groups = self.groups.iter().map(|found| found.group.to_string());
        kill::names(processes.chain(unread.iter().map(describe_unread)).chain(groups))
    }
}

impl Leftovers {
    fn of(node: &Identity, recorded: Vec<RecordedRun>, lease_end: Moment) -> Self {
        Self {
            owner: process_search::cgroup_label(node),
            search: ProcessSearch::of(node, Selector::Node(recorded)),
            began: clock::now(),
            lease_end,
            next_log: None,
            service_manager: None,
        }
    }

    /// Searches once, and kills the processes that are due. Returns true if nothing is alive.
    fn kill_and_check(&mut self) -> bool {
        let Some(living) = self.find() else { return true };
        let now = clock::now();
        let has_lease_ended = now.has_surely_reached(self.lease_end);
        let kill_error = self.kill(&living, has_lease_ended).err();

        if self.next_log.is_none_or(|next| now.has_surely_reached(next)) {
            // Schedule the next log message after `LOG_EVERY`, or at the end of the old lease if
            // that comes first. The remaining processes are killed when the lease ends, and that
            // should be logged at once.
            let later = now.after(process_search::LOG_EVERY);
            self.next_log =
                Some(if has_lease_ended { later } else { later.earliest(self.lease_end) });

            wake(&living.found.supervisors);

            let names = living.names();
            log_progress(&living, &names, kill_error, has_lease_ended);
            self.extend_start_timeout(&names);
        }

        false
    }

    /// Asks systemd for more time to start, because the processes `names` are still alive.
    fn extend_start_timeout(&mut self, names: &str) {
        let connect = || ServiceManager::from_environment(|name| std::env::var_os(name));
        let manager = self.service_manager.get_or_insert_with(connect);
        manager.waiting(&format!("waiting for the end of {names}"), START_EXTENSION);
    }

    /// Returns the living leftovers, or `None` if two searches in a row find nothing.
    fn find(&mut self) -> Option<Living> {
        // Search twice, because a single search can miss a process that keeps forking and exiting.
        for _ in 0..2 {
            let living = self.living();
            if !living.is_nothing() {
                return Some(living);
            }
        }
        None
    }

    /// Returns the time to wait before the next check.
    fn pause(&self) -> Duration {
        let is_stuck = clock::now().has_surely_reached(self.began.after(STUCK_AFTER));
        if is_stuck {
            return process_search::CHECK_STUCK_EVERY;
        }

        // Check often at first, because a failover may be waiting for the result.
        (clock::now().waited_since(self.began) / 2).min(process_search::CHECK_EVERY)
    }

    /// Searches once for processes and control groups.
    fn living(&mut self) -> Living {
        let groups = Cgroup::populated(&self.owner);
        match find_processes(&mut self.search) {
            Ok(found) => Living { found, groups, scan_error: None },
            Err(error) => Living { scan_error: Some(error), ..Living::default() },
        }
    }

    /// Kills the processes and control groups that have no supervisor. Once the old lease has
    /// ended, kills the supervised ones too.
    fn kill(&mut self, living: &Living, has_lease_ended: bool) -> io::Result<()> {
        let groups = living.groups.iter().filter(|found| has_lease_ended || found.is_left_behind());

        // The first round of killing uses the search result in `living`. Later rounds search again.
        let mut first_round = Some(due_for_killing(&living.found, has_lease_ended));
        self.search.kill(groups.map(|found| &found.group), |search| {
            if let Some(processes) = first_round.take() {
                return processes;
            }
            match find_processes(search) {
                Ok(found) => due_for_killing(&found, has_lease_ended),
                // Ignore a failed search here. The next check reports the error.
                Err(_) => Vec::new(),
            }
        })
    }
}

/// Returns the orphaned processes, and also the supervised ones once the old lease has ended.
fn due_for_killing(found: &Found, has_lease_ended: bool) -> Vec<Process> {
    let mut due = found.orphaned.clone();
    if has_lease_ended {
        due.extend(&found.supervised);
    }
    due
}

/// Searches for leftover processes. The search can list a process as both orphaned and supervised.
/// Such a process is kept only as supervised, because its supervisor may still stop it in an
/// orderly way.
fn find_processes(search: &mut ProcessSearch) -> io::Result<Found> {
    let mut found = search.find()?;
    found.orphaned.retain(|orphan| !found.supervised.iter().any(|other| other.is(orphan)));
    Ok(found)
}

/// Logs why the daemon's start is delayed. `names` lists the processes and groups in `living`.
fn log_progress(
    living: &Living,
    names: &str,
    kill_error: Option<io::Error>,
    has_lease_ended: bool,
) {
    match kill_error {
        Some(error) => log::error!(
            "cannot kill processes that an earlier daemon left running as master: {names} \
             ({error}): kill them by hand; this node will not vote or become master until they \
             have exited"
        ),
        // Only unreadable processes or a search error remain. Both are logged below.
        None if !living.has_any() => {}
        None if has_lease_ended || !living.found.orphaned.is_empty() => {
            log::warn!("killing processes that an earlier daemon left running as master: {names}");
        }
        None => log::info!(
            "waiting for their supervisor to stop the processes that an earlier daemon left \
             running as master: \
             {names}"
        ),
    }

    if !living.found.unread.is_empty() {
        log::error!(
            "{} processes are blocked in the kernel and may have run as master, such as {}: this \
             node will not vote or become master until they continue or exit",
            living.found.unread.len(),
            describe_unread(&living.found.unread[0])
        );
    }

    if let Some(error) = &living.scan_error {
        log::error!("cannot list the processes of this machine: {error}; trying again");
    }
}

/// Sends SIGCONT to `supervisors`. A supervisor that was stopped then notices that its lease has
/// expired, and ends its program.
fn wake(supervisors: &[i32]) {
    for pid in supervisors {
        // Skip a supervisor whose /proc entry cannot be read. It has probably exited, and if it is
        // still alive, the next round finds it again.
        let Ok(Some(process)) = Process::read(*pid) else { continue };
        if let Err(error) = PidFd::of(&process).and_then(|pidfd| pidfd.signal(ProcessSignal::CONT))
        {
            log::debug!("cannot send SIGCONT to process {pid}: {error}");
        }
    }
}
