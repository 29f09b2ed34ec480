//! Applies the service runner's reports: passes the cleanup state and the fitness on to the
//! election, and logs an event for each notable change of a service.

use std::net::IpAddr;
use std::time::Duration;

use quorate_settings::duration;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_wire::codes::Code;
use quorate_wire::services::{LocalService, RunnerReport, RunnerUndo, ServiceState};

use crate::core::driver::Notice;
use crate::services::Services;

impl Services {
    /// Stores a report of the runner, and passes any changes on to the election, the network code
    /// and the event log.
    pub(super) fn apply_report(&self, report: &RunnerReport) {
        // The report supersedes all assumptions about what earlier runners have left running.
        let mut state = self.lock();
        state.abandoned_steps = None;
        state.orphans.left_running = None;
        drop(state);
        self.update_cleanup_state(report);

        let mut state = self.lock();
        let previous = state.replace_report(report);
        let was_hanging = std::mem::take(&mut state.does_runner_hang);
        drop(state);

        // Usually only the `ping` counter has changed since the previous report.
        let previous = previous.map(|previous| RunnerReport { ping: report.ping, ..previous });
        if previous.as_ref() == Some(report) && !was_hanging {
            return;
        }
        let previous = previous.unwrap_or_default();

        // Re-evaluate whether this node is fit to be master, because the report may have changed
        // that.
        self.update_objections();
        if let Some(network) = self.driver.network()
            && floating_addresses(&previous) != floating_addresses(report)
        {
            network.set_floating_addresses(floating_addresses(report));
        }
        self.report_service_events(&previous, report);

        self.reported.notify_all();
        self.comparison_waker.wake();
        self.driver.notify(Notice::Findings);
    }

    /// Records two facts from the runner's report: whether the cleanup of the services is complete,
    /// and whether the services set up anything that needs cleaning up.
    fn update_cleanup_state(&self, report: &RunnerReport) {
        self.driver.set_service_undo(report.undo.into());

        // `needs_cleanup` is meaningful only after the runner has read the service files.
        let has_read_files = report.reloads.is_some();
        if has_read_files {
            // `needs_cleanup` describes only the current service files, but steps of a replaced
            // file may still be running. `undo` covers those too: it is `Pending` with a nonzero
            // term once the runner has begun to set something up.
            let holds_resources = matches!(report.undo, RunnerUndo::Pending(1..));
            self.driver.set_services_need_cleanup(report.needs_cleanup || holds_resources);
            self.marker.set(report.needs_cleanup || report.undo != RunnerUndo::Done);
        }
    }

    /// Logs an event for each notable change of a service between two consecutive reports.
    fn report_service_events(&self, previous: &RunnerReport, current: &RunnerReport) {
        let unreported = LocalService::default();
        for (name, new) in &current.services {
            let old = previous.services.get(name).unwrap_or(&unreported);
            let events = [
                overrun_event(name, old, new),
                state_change_event(name, old, new),
                invalid_file_event(name, old, new),
                blocked_event(name, old, new),
            ];
            for event in events.into_iter().flatten() {
                self.driver.report_event(event);
            }
        }
    }
}

/// Returns the IP addresses of all services in `report`. These addresses move with mastership.
fn floating_addresses(report: &RunnerReport) -> Vec<IpAddr> {
    let addresses = report.services.values().flat_map(|service| &service.addresses);
    addresses.filter_map(|address| address.parse().ok()).collect()
}

/// Returns an event if the service has started, failed or stopped since the previous report.
fn state_change_event(name: &str, old: &LocalService, new: &LocalService) -> Option<DaemonEvent> {
    if new.state == old.state {
        return None;
    }

    let was_active =
        matches!(old.state, ServiceState::Running | ServiceState::Failed | ServiceState::Stopping);
    match new.state {
        ServiceState::Running => Some(service_event(Code::ServiceStarted, name, "is running")),
        ServiceState::Failed => {
            let failure = new.failure.as_deref().unwrap_or_default();
            Some(service_event(Code::ServiceFailed, name, &format!("has failed: {failure}")))
        }
        ServiceState::Stopped | ServiceState::Idle | ServiceState::Backup => {
            was_active.then(|| service_event(Code::ServiceStopped, name, "has stopped"))
        }
        ServiceState::Starting | ServiceState::Stopping => None,
    }
}

/// Returns an event if a planned stop has used up its time since the previous report (R298).
fn overrun_event(name: &str, old: &LocalService, new: &LocalService) -> Option<DaemonEvent> {
    if old.overrun_stop_ms.is_some() {
        return None;
    }

    let allowed = duration::show(Duration::from_millis(new.overrun_stop_ms?));
    let text = format!("did not stop within {allowed}, and is stopped by force");
    Some(service_event(Code::ServiceStopForced, name, &text))
}

/// Returns an event if the service file has an error that the previous report did not have.
fn invalid_file_event(name: &str, old: &LocalService, new: &LocalService) -> Option<DaemonEvent> {
    let mistake = new.mistake.as_ref()?;
    if old.mistake == new.mistake {
        return None;
    }

    // If a valid version of the file was loaded earlier, that version stays in effect.
    let has_definition = new.digest.is_some();
    let effect = if has_definition { "stays as it was" } else { "cannot run here" };
    Some(service_event(Code::ServiceFileInvalid, name, &format!("{effect}: {mistake}")))
}

/// Returns an event if the service has begun to make this node unfit to be master.
fn blocked_event(name: &str, old: &LocalService, new: &LocalService) -> Option<DaemonEvent> {
    let obstacle = new.obstacle.as_ref()?;

    // Report the problem only when it first appears. Skip it if it is an invalid service file or a
    // failure of the service, because those have events of their own.
    let has_own_event = new.digest.is_none() || new.failure == new.obstacle;
    if old.obstacle.is_some() || has_own_event {
        return None;
    }

    let text = format!("cannot run, so the node is not eligible: {obstacle}");
    Some(service_event(Code::ServiceBlocked, name, &text))
}

fn service_event(code: Code, name: &str, text: &str) -> DaemonEvent {
    DaemonEvent::new(code, format!("service {name} {text}"))
}
