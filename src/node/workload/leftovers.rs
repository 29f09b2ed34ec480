//! Processes that still run as master of this node although its daemon is dead. They are ended
//! before this daemon takes part in any election, and count as alive as long as the system shows
//! them.
//!
//! If the supervisors of `quorate run` are dead too, as after `pkill -9 quorate`, nothing else
//! would end the processes: they are killed at once. Living supervisors end them by their own
//! clocks. They get a SIGCONT in case they are stopped, and what is left when the old lease is over
//! is killed.

use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use crossbeam_channel::Receiver;
use quorate_protocol::durable::Identity;
use quorate_protocol::types::Moment;
use quorate_system::cgroup::{Cgroup, PopulatedCgroup};
use quorate_system::pidfd::PidFd;
use quorate_system::procfs::Process;
use quorate_system::signals::Signal;
use quorate_system::{clock, kill};
use rustix::process::Signal as ProcessSignal;

use crate::sd_notify::Supervisor;
use crate::storage::state_file::StateFile;
use crate::workload::process_search::{
    self, Found, ProcessSearch, Selector, describe, describe_unread,
};
use crate::workload::run_record::{self, Recorded, RecordedMaster, RecordedRun};

/// After this time, the processes count as stuck.
const QUICK_FOR: Duration = Duration::from_secs(10);
/// How much longer the service manager is asked to wait, each time.
const START_LATER: Duration = Duration::from_secs(60);

/// Ends what earlier daemons of `nodes`, all of which are this node, left behind, and returns when
/// none of it is alive. Aborted by a signal that ends this daemon. The result is the mastership in
/// which the last daemon ended, if it did.
pub(crate) fn end_all(
    nodes: &[Identity],
    store: &StateFile,
    socket: &Path,
    signals: &Receiver<Signal>,
) -> ControlFlow<(), Option<RecordedMaster>> {
    let directory = store.directory();
    let timing = store.last().committed.config.timing;
    // No lease that they granted lasts longer.
    let lease_end = clock::now().after(timing.dead_after() + timing.kill());
    let recorded = run_record::read(directory, socket);
    let Recorded { mut runs, master, .. } = recorded.unwrap_or_else(|why| {
        log::warn!(
            "{why}: processes that an earlier daemon left running as master can be found only by \
             their environment and control group"
        );
        Recorded::default()
    });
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
    // After an orderly end, the node has voted in a later term or has no quiet period.
    let last = store.last();
    let may_be_promised = !last.promise_high_water.is_zero();
    ControlFlow::Continue(master.filter(|master| may_be_promised && master.term == last.term.0))
}

/// Whether nothing runs as master of `node`, by control groups and environment. Kills nothing.
pub(crate) fn are_gone(node: &Identity) -> bool {
    Leftovers::of(node, Vec::new(), clock::now()).find().is_none()
}

/// The search for processes of one node.
struct Leftovers {
    /// The label of its control groups.
    owner: String,
    search: ProcessSearch,
    began: Moment,
    lease_end: Moment,
    /// When the next log line is due, and supervisors are woken again.
    next_line: Option<Moment>,
    service_manager: Option<Supervisor>,
}

/// What one check found alive.
#[derive(Default)]
struct Living {
    found: Found,
    groups: Vec<PopulatedCgroup>,
    /// Why nothing is known at all.
    trouble: Option<io::Error>,
}

impl Living {
    fn is_nothing(&self) -> bool {
        !self.has_any() && self.found.unread.is_empty() && self.trouble.is_none()
    }

    /// Whether anything that surely ran as master is alive.
    fn has_any(&self) -> bool {
        let Found { orphaned, supervised, .. } = &self.found;
        !(supervised.is_empty() && orphaned.is_empty() && self.groups.is_empty())
    }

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
            next_line: None,
            service_manager: None,
        }
    }

    /// Checks once, and acts on the result; true when nothing is alive.
    fn kill_and_check(&mut self) -> bool {
        let Some(living) = self.find() else { return true };
        let now = clock::now();
        let is_over = now.has_surely_reached(self.lease_end);
        let refused = self.kill(&living, is_over).err();
        if self.next_line.is_none_or(|next| now.has_surely_reached(next)) {
            let later = now.after(process_search::LOG_EVERY);
            self.next_line = Some(if is_over { later } else { later.earliest(self.lease_end) });
            wake(&living.found.supervisors);
            let names = living.names();
            log_progress(&living, &names, refused, is_over);
            let manager = || Supervisor::named(|name| std::env::var_os(name));
            let manager = self.service_manager.get_or_insert_with(manager);
            manager.waiting(&format!("waiting for the end of {names}"), START_LATER);
        }
        false
    }

    fn find(&mut self) -> Option<Living> {
        // A process that forks and exits all the time may be missed once.
        (0..2).map(|_| self.living()).find(|living| !living.is_nothing())
    }

    fn pause(&self) -> Duration {
        let is_new = !clock::now().has_surely_reached(self.began.after(QUICK_FOR));
        // A failover may be waiting for this.
        let soon = (clock::now().waited_since(self.began) / 2).min(process_search::CHECK_EVERY);
        if is_new { soon } else { process_search::CHECK_STUCK_EVERY }
    }

    fn living(&mut self) -> Living {
        let groups = Cgroup::populated(&self.owner);
        match find_processes(&mut self.search) {
            Ok(found) => Living { found, groups, trouble: None },
            Err(error) => Living { trouble: Some(error), ..Living::default() },
        }
    }

    /// Kills what nothing else ends, and everything once the old lease is over.
    fn kill(&mut self, living: &Living, is_over: bool) -> io::Result<()> {
        let groups = living.groups.iter().filter(|found| is_over || found.is_left_behind());
        let due = |found: &Found| -> Vec<Process> {
            let mut due = found.orphaned.clone();
            if is_over {
                due.extend(&found.supervised);
            }
            due
        };
        let mut first = Some(due(&living.found));
        self.search.kill(groups.map(|found| &found.group), |search| {
            // A search that fails is reported by the next check.
            first
                .take()
                .unwrap_or_else(|| find_processes(search).as_ref().map(due).unwrap_or_default())
        })
    }
}

/// A process that any living supervisor may still end in order does not count as orphaned.
fn find_processes(search: &mut ProcessSearch) -> io::Result<Found> {
    let mut found = search.find()?;
    found.orphaned.retain(|one| !found.supervised.iter().any(|other| other.is(one)));
    Ok(found)
}

fn log_progress(living: &Living, names: &str, refused: Option<io::Error>, is_over: bool) {
    match refused {
        Some(error) => log::error!(
            "cannot kill processes that an earlier daemon left running as master: {names} \
             ({error}): kill them by hand; this node will not vote or become master until they \
             have exited"
        ),
        // These are named below.
        None if !living.has_any() => {}
        None if is_over || !living.found.orphaned.is_empty() => {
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
    if let Some(error) = &living.trouble {
        log::error!("cannot list the processes of this machine: {error}; trying again");
    }
}

/// Continues supervisors that were stopped: they then see that their time is over.
fn wake(supervisors: &[i32]) {
    for pid in supervisors {
        let Ok(Some(process)) = Process::read(*pid) else { continue };
        if let Err(error) = PidFd::of(&process).and_then(|one| one.signal(ProcessSignal::CONT)) {
            log::debug!("cannot send SIGCONT to process {pid}: {error}");
        }
    }
}
