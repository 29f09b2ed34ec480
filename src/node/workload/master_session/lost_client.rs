//! Ends the processes of a client that was allowed to run its program, and did not confirm with
//! `Gone` that they have exited. This node's term as master cannot finish until they are dead
//! (R34).
//!
//! The procedure depends on whether this daemon can see the client's processes:
//!
//! | processes | what the daemon does | the processes count as dead |
//! |---|---|---|
//! | visible | kills them | when none is left, and the client can start no more |
//! | invisible, client still connected | waits for `Gone` or a disconnect | on `Gone` |
//! | invisible, client disconnected | kills its control groups | when no group is left, and its kill deadline has passed |
//!
//! If the client was the service runner, the daemon also waits for the IP addresses of the services
//! to expire.

use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use log::Level;
use quorate_protocol::durable::Identity;
use quorate_protocol::types::Moment;
use quorate_system::cgroup::{Cgroup, PopulatedCgroup};
use quorate_system::clock;
use quorate_system::logger::repeated;
use quorate_system::poll::{Deadline, Interest, wait, wait_for_waker};

use super::{Incoming, MasterSession, SessionEnd, left_until};
use crate::core::tenants::KillDeadline;
use crate::workload::process_search;
use crate::workload::reaper::Reaper;
use crate::workload::survivors::SurvivorReport;

/// The interval between checks of a program whose processes are invisible to this daemon, for
/// example because they run in a container.
const UNSEEN_CHECK_EVERY: Duration = Duration::from_secs(1);
/// How long a service's IP address may stay on its interface after the service runner has died and
/// stopped renewing it. The address expires after 2 s, and the kernel may take up to 1 s more to
/// remove it. The rest is a margin.
const ADDRESS_OUTLIVES: Duration = Duration::from_millis(3100);
/// The interval between checks of control groups. Each check costs a few milliseconds.
const GROUPS_CHECK_EVERY: Duration = Duration::from_millis(100);

impl MasterSession {
    /// Handles a client that was allowed to run its program, and never confirmed with `Gone` that
    /// the program has exited. Kills the client's processes, and returns once they are dead.
    pub(super) fn handle_lost_client(
        &mut self,
        stream: &UnixStream,
        end: SessionEnd,
        due: KillDeadline,
    ) {
        let lost_at = clock::now();
        let Some(tracked_run) = self.tracked_run.take() else {
            // This daemon cannot track the client's processes. While the client is connected, wait
            // for it to confirm that its program has ended. Once it has disconnected, kill its
            // remaining control groups, and wait for its kill deadline.
            if end != SessionEnd::Closed {
                self.await_unseen_program(stream, end, due);
            }
            self.end_groups(due);
            self.await_addresses(lost_at);
            return;
        };

        // Mark the client as lost. From here on, the election loop (the driver) assumes that the
        // client's processes are alive, until the code below has confirmed their death. No timeout
        // ends that assumption.
        self.driver.mark_program_lost(self.id);
        if end == SessionEnd::NotReading {
            // If the client is only frozen and later resumes, it sees that the connection has
            // ended.
            stream.shutdown(Shutdown::Both).ok();
        }

        let mut reaper = Reaper::new(&tracked_run, due, &self.identity());
        let mut incoming = end.incoming();
        loop {
            // Even if no process is alive, a frozen client could wake up and start its program
            // before it reads the order to stop. Keep watching until the client's last permission
            // to start a program has expired (R34).
            let could_start =
                end != SessionEnd::Closed && !clock::now().has_surely_reached(self.may_start_until);
            let is_all_dead = reaper.kill_and_check();
            if is_all_dead && !could_start {
                break;
            }

            // Pause until the next check. An overdue client may still send `Gone` in the meantime.
            if incoming == Incoming::Open {
                incoming = self.receive_for(stream, reaper.pause());
            }
            if incoming == Incoming::Ended {
                // No wake-up is expected here. The call only serves as a pause.
                wait_for_waker(self.mailbox.waker(), Deadline::after(reaper.pause())).ok();
            }

            // Report any processes that have survived the kill, but only after this node's
            // mastership has ended. While the node is still master, they do no harm.
            let has_term_ended = self.driver.acting().term_at(clock::now()) != Some(due.term);
            if let Some(report) = reaper.survivors()
                && has_term_ended
            {
                self.survivors.report(self.id, Some(report));
            }

            if self.driver.kill_deadline(self.id).is_none() {
                // The client has sent `Gone` after all.
                return;
            }
        }

        log::info!("a client has ended in term {}, and none of its processes is left", due.term.0);
        self.await_addresses(lost_at);
        self.driver.report_processes_dead(self.id, due.term);
    }

    /// Waits until the client disconnects, or confirms with `Gone` that its processes have exited.
    /// This is for a client whose processes the daemon cannot see, and must assume to be alive.
    fn await_unseen_program(&mut self, stream: &UnixStream, end: SessionEnd, due: KillDeadline) {
        let message = format!(
            "a `quorate run` of term {} has not reported its end, and this daemon cannot see its \
             processes (in a container?): kill them by hand",
            due.term.0
        );
        log::error!("{message}; this node will not vote until they have exited");
        self.survivors.report(self.id, Some(SurvivorReport::Unconfirmed(message)));

        let mut incoming = end.incoming();
        while self.driver.kill_deadline(self.id).is_some() {
            // Once no more messages can be read, wait only for the client to hang up.
            let interest = match incoming {
                Incoming::Open => Interest::Reading,
                Incoming::Ended => Interest::Ending,
            };
            match wait(stream, interest, Deadline::after(UNSEEN_CHECK_EVERY)) {
                // A message has arrived. If it is `Gone`, the loop ends.
                Ok(true) if incoming == Incoming::Open => {
                    incoming = self.receive(stream).unwrap_or(Incoming::Ended);
                }
                // The client has hung up, or the connection has failed.
                Ok(true) | Err(_) => return,
                // Nothing has happened yet.
                Ok(false) => {}
            }
        }
    }

    /// Ends the program of a client whose processes this daemon cannot see, by killing control
    /// groups.
    ///
    /// The daemon cannot tell which group is the client's. So it kills each of this node's groups
    /// that has lost its supervisor process. Returns once no such group is left, and the client's
    /// kill deadline has passed.
    fn end_groups(&self, due: KillDeadline) {
        self.driver.mark_program_lost(self.id);
        let owner = process_search::cgroup_label(&self.identity());

        while self.driver.kill_deadline(self.id).is_some() {
            let mut groups = Cgroup::populated(&owner);
            groups.retain(PopulatedCgroup::is_left_behind);

            // Try every group, even if killing one of them fails.
            let mut kill_error = None;
            for found in &groups {
                if let Err(error) = found.group.kill() {
                    kill_error = Some(error);
                }
            }

            let now = clock::now();
            if groups.is_empty() && now.has_surely_reached(due.kill.after(due.kill_time)) {
                return;
            }

            // Report any processes that have survived the kill, but only after this node's
            // mastership has ended. While the node is still master, they do no harm.
            let has_term_ended = self.driver.acting().term_at(now) != Some(due.term);
            if has_term_ended && let Some(found) = groups.first() {
                let refusal = kill_error
                    .map(|error| format!("; cannot kill them ({error}): kill them by hand"));
                let message = format!(
                    "processes of an earlier term are still alive: {}{}",
                    found.group,
                    refusal.as_deref().unwrap_or_default()
                );
                repeated(
                    Level::Error,
                    format!("{message}; this node will not vote until they have exited"),
                );
                let report = match refusal {
                    Some(_) => SurvivorReport::KillRefused(message),
                    None => SurvivorReport::Unconfirmed(message),
                };
                self.survivors.report(self.id, Some(report));
            }

            // No wake-up is expected here. The call only serves as a pause.
            wait_for_waker(self.mailbox.waker(), Deadline::after(GROUPS_CHECK_EVERY)).ok();
        }
    }

    /// If the lost client was the service runner, waits until the kernel has removed the IP
    /// addresses of its services.
    ///
    /// That is certain once two times have passed: the end of the runner's last lease, and
    /// `ADDRESS_OUTLIVES` after the runner was lost (`lost_at`).
    fn await_addresses(&self, lost_at: Moment) {
        if !self.is_service_runner {
            return;
        }
        // If the service runner has meanwhile confirmed that it has stopped, it has no kill
        // deadline any more, and there is nothing to wait for.
        let Some(due) = self.driver.kill_deadline(self.id) else { return };

        let lease_end =
            due.kill.after(due.kill_time + self.driver.committed().config.timing.margin());
        let end = lease_end.latest(lost_at.after(ADDRESS_OUTLIVES));
        while !clock::now().has_surely_reached(end) {
            clock::pause(left_until(end).max(process_search::CHECK_EVERY));
        }
    }

    /// Receives a message, if one arrives within `span`.
    fn receive_for(&mut self, stream: &UnixStream, span: Duration) -> Incoming {
        match wait(stream, Interest::Reading, Deadline::after(span)) {
            // The stream is readable.
            Ok(true) => self.receive(stream).unwrap_or(Incoming::Ended),
            // Nothing has arrived in time.
            Ok(false) => Incoming::Open,
            Err(_) => Incoming::Ended,
        }
    }

    fn identity(&self) -> Identity {
        let status = self.driver.status();
        Identity {
            cluster: status.cluster,
            generation: status.generation,
            node: status.node.clone(),
            storage: status.storage,
        }
    }
}
