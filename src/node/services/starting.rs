//! Finds the services that this master is still bringing up, so that jobs can wait for them (R315).

use quorate_wire::services::{LocalService, ServiceState};

use super::Services;

impl Services {
    /// Returns the names of the services that should run on this node, and are neither running nor
    /// failed. The result has a meaning only while this node is master.
    pub(crate) fn starting(&self) -> Vec<String> {
        let stopped = self.stopped_or_removed(&self.driver.committed());

        let state = self.lock();
        let mut names: Vec<_> = match state.last_report.as_ref().filter(|it| it.reloads.is_some()) {
            Some(report) => {
                let starting = report.services.iter().filter(|(_, it)| is_starting(it));
                starting.map(|(name, _)| name.clone()).collect()
            }
            // The runner cannot be started, so no service will come up.
            None if state.runner_refusal.is_some() => Vec::new(),
            // No runner has read the files yet, so none of their services is known to run.
            None => state.files.iter().cloned().collect(),
        };

        names.retain(|name| !stopped.contains(name));
        names
    }
}

/// Returns whether `service`, which should run on this master, is on its way to running.
fn is_starting(service: &LocalService) -> bool {
    // A service without a valid file is never started.
    if service.digest.is_none() {
        return false;
    }

    match service.state {
        ServiceState::Failed => false,
        ServiceState::Running => service.is_unconfirmed && service.refusal.is_none(),
        // On a master, a service that should run stops only for a restart.
        ServiceState::Starting | ServiceState::Stopping => true,
        // The report is older than the election, or than `quorate service start`.
        ServiceState::Idle | ServiceState::Backup | ServiceState::Stopped => true,
    }
}
