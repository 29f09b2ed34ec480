//! After an outage whose cause was shared, the nodes that were tried are ready again.

use super::REACTION;
use super::history::{History, RECOVERY};
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::services::daemon::Daemon;
use crate::tests::sim::services::defects::{WORKLOADS, Workload};
use crate::tests::sim::services::host::Host;
use crate::tests::sim::services::world::{Bus, NODES};
use crate::types::Term;

#[derive(Default)]
pub(super) struct SharedOutages {
    /// For each service and node: the term in which another master failed after that node.
    failed_afterwards: [[Option<Term>; NODES]; WORKLOADS],
    /// For each service and node: whether an earlier failure there may have counted as shared. If a
    /// failback has disproved that, the node keeps its next mark.
    was_excused: [[bool; NODES]; WORKLOADS],
    /// For each service: when it last did not work on a master.
    last_down: [TrueTime; WORKLOADS],
}

impl SharedOutages {
    pub(super) fn check(
        &mut self,
        history: &History,
        hosts: &[Host],
        bus: &mut Bus,
    ) -> Result<(), &'static str> {
        let master = &hosts[history.master];
        for service in history.workloads().filter(|it| it.is_service()) {
            let index = service as usize;
            if !history.is_serving || !master.runs(service) || master.fails_health(service) {
                self.last_down[index] = history.now;
            }
            let seen = history.of(service);
            self.was_excused[index][master.index] |=
                seen.may_be_shared[master.index] && seen.shortest_outage.is_none();

            let has_recovered = history.now.since(self.last_down[index]) > RECOVERY + REACTION;
            // A failure during the start of the disk may only mean that the service needs the disk.
            let awaits_disk =
                service == Workload::Web && history.now.since(history.last_without_disk) < REACTION;
            for follower in hosts.iter().filter(|it| it.index != master.index) {
                let term = &mut self.failed_afterwards[index][follower.index];
                if !awaits_disk && fails_after(service, master, follower, history) {
                    *term = Some(history.term);
                }
                term.take_if(|term| *term != history.term || !history.is_steady());
                if !has_recovered || term.take().is_none() {
                    continue;
                }
                bus.count("a shared outage");
                if is_marked(service, follower) && !self.was_excused[index][follower.index] {
                    return Err("a node stays not eligible after an outage that was shared");
                }
            }
        }
        Ok(())
    }
}

/// Whether `service` is failing on `master` as it has on `follower`: in the same outage, and with the
/// same file.
fn fails_after(service: Workload, master: &Host, follower: &Host, history: &History) -> bool {
    let seen = history.of(service);
    let has_lasted = |since: TrueTime| history.now.since(since) > REACTION;
    let has_current_file =
        |host: &Host| !host.daemon_files.is_outdated && has_lasted(host.changed_at);

    history.is_serving
        && seen.failing_since.is_some_and(has_lasted)
        && seen.shortest_outage.is_some_and(|it| history.has_failed(service, follower.index, it))
        && has_current_file(master)
        && has_current_file(follower)
}

/// Whether `quorate service list` would name an earlier failure of `service` as an obstacle of `host`.
fn is_marked(service: Workload, host: &Host) -> bool {
    let report = host.daemon.as_ref().and_then(Daemon::report);
    let mut services = report.into_iter().flat_map(|it| &it.services);
    services.any(|(name, it)| Workload::of_service(name) == service && it.has_failed_run)
}
