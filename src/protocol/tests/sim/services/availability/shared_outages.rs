//! Checks that nodes become eligible to be master again after a shared outage.
//!
//! An outage is shared if a service fails on several masters in turn and then recovers without a
//! move. The cause was then common to all nodes, so the nodes that were tried must not stay marked
//! as failed.

use super::REACTION;
use super::history::{History, RECOVERY};
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::services::daemon::Daemon;
use crate::tests::sim::services::defects::{WORKLOADS, Workload};
use crate::tests::sim::services::host::Host;
use crate::tests::sim::services::world::{Bus, NODES};
use crate::types::Term;

/// Recognizes outages whose cause was common to all nodes, in order to check that no node stays
/// marked as failed afterwards.
#[derive(Default)]
pub(super) struct SharedOutages {
    /// For each service and node: the current master's term, if the service failed first on that
    /// node and then on this master. If the service recovers within that term, the failures had a
    /// common cause, and the node must not stay marked as failed.
    failed_afterwards: [[Option<Term>; NODES]; WORKLOADS],
    /// For each service and node: whether the node may already have been excused once. A node is
    /// excused, which means that it does not stay marked as failed, if the cause of its failure was
    /// common to all nodes. After a second failure, it may stay marked.
    was_excused: [[bool; NODES]; WORKLOADS],
    /// For each service: the last time at which it was not working on a master.
    last_down: [TrueTime; WORKLOADS],
}

impl SharedOutages {
    /// Checks the followers after a service has recovered from an outage whose cause was common to
    /// all nodes. None of them may still be marked as failed because of that outage.
    pub(super) fn check(
        &mut self,
        history: &History,
        hosts: &[Host],
        bus: &mut Bus,
    ) -> Result<(), &'static str> {
        let master = &hosts[history.master];
        for service in history.workloads().filter(|workload| workload.is_service()) {
            let index = service as usize;
            if !history.is_serving || !master.runs(service) || master.fails_health(service) {
                self.last_down[index] = history.now;
            }

            // The first time that a service fails on a node for a cause common to all nodes, the
            // node is excused: it does not stay marked as failed. This works only once. If the
            // master may have had such a failure in a past outage, assume that it has used up its
            // excuse.
            let seen = history.of(service);
            self.was_excused[index][master.index] |=
                seen.may_be_shared[master.index] && seen.shortest_outage.is_none();

            let has_recovered = history.now.since(self.last_down[index]) > RECOVERY + REACTION;
            // `web` may fail merely because the disk service is still starting. Such a failure is
            // ignored below.
            let awaits_disk =
                service == Workload::Web && history.now.since(history.last_without_disk) < REACTION;

            for follower in hosts.iter().filter(|host| host.index != master.index) {
                let failed_afterwards = &mut self.failed_afterwards[index][follower.index];
                if !awaits_disk && fails_after(service, master, follower, history) {
                    *failed_afterwards = Some(history.term);
                }

                // Only a service that recovers by itself shows that its failures had a cause common
                // to all nodes. If mastership has moved or a node has restarted, that may be what
                // repaired the service, so forget the outage.
                if *failed_afterwards != Some(history.term) || !history.is_steady() {
                    *failed_afterwards = None;
                }
                if !has_recovered || failed_afterwards.is_none() {
                    continue;
                }

                // The service has recovered on the same master, so the cause of its failures was
                // common to all nodes. The follower on which it failed earlier must then not stay
                // marked as failed. Clear `failed_afterwards`, so that this is checked only once.
                *failed_afterwards = None;
                bus.count("a shared outage");
                if is_marked(service, follower) && !self.was_excused[index][follower.index] {
                    return Err("a node stays not eligible after an outage that was shared");
                }
            }
        }
        Ok(())
    }
}

/// Returns whether `service` is failing on `master`, and has failed on `follower` earlier in the
/// same outage. Both nodes must have the current service file.
fn fails_after(service: Workload, master: &Host, follower: &Host, history: &History) -> bool {
    let seen = history.of(service);
    let has_lasted = |since: TrueTime| history.now.since(since) > REACTION;
    let has_current_file =
        |host: &Host| !host.daemon_files.is_outdated && has_lasted(host.changed_at);

    history.is_serving
        && seen.failing_since.is_some_and(has_lasted)
        && seen
            .shortest_outage
            .is_some_and(|outage| history.has_failed(service, follower.index, outage))
        && has_current_file(master)
        && has_current_file(follower)
}

/// Returns whether `quorate service list` would show `host` as not eligible because of an earlier
/// failure of `service`.
fn is_marked(service: Workload, host: &Host) -> bool {
    let Some(report) = host.daemon.as_ref().and_then(Daemon::report) else { return false };
    report
        .services
        .iter()
        .any(|(name, state)| Workload::of_service(name) == service && state.has_failed_run)
}
