//! Handles a client's request to move mastership, by a transfer or a step-down.

use std::time::Duration;

use quorate_protocol::effects::ClientRequest;
use quorate_protocol::status::MasterSource;
use quorate_system::clock::pause;
use quorate_system::poll::Deadline;
use quorate_wire::control::Response;
use quorate_wire::words::HandoverOutcome;

use super::{Control, report};

/// The interval at which a handover request polls for the first heartbeat of the new master.
const HEARTBEAT_POLL: Duration = Duration::from_millis(5);

impl Control {
    /// Submits a transfer or a step-down, and waits for its outcome.
    pub(super) fn hand_over(&self, client_request: ClientRequest) -> Response {
        // Refuse a transfer while the elected master is still waiting for a former master to clean
        // up or be fenced. A forced transfer (`ForceTransfer`) skips this check.
        if matches!(client_request, ClientRequest::Transfer { .. })
            && let Some(refusal) = report::waits_for_holder(&self.driver.view())
        {
            return Response::Handover(refusal);
        }

        let to = match &client_request {
            ClientRequest::Transfer { to } => to.clone(),
            ClientRequest::ForceTransfer { to } => Some(to.clone()),
            ClientRequest::StepDown { .. }
            | ClientRequest::Online { .. }
            | ClientRequest::Attach { .. }
            | ClientRequest::Propose { .. } => None,
        };

        let report = report::handover(self.driver.outcome_of(client_request).as_ref(), to.as_ref());
        if report.outcome == HandoverOutcome::HandedOver {
            self.await_heartbeat_of_master();
        }
        Response::Handover(report::with_outlook(report, &self.driver.view()))
    }

    /// Waits briefly for the first heartbeat of the new master, if this node so far knows of that
    /// master only from a peer.
    ///
    /// The heartbeat says whether mastership will soon return to a preferred node (a failback),
    /// which the response to the client should mention. The wait is limited, because no heartbeat
    /// arrives without a direct link to the master.
    fn await_heartbeat_of_master(&self) {
        let deadline = Deadline::after(self.driver.committed().config.timing.heartbeat() * 2);
        let is_known_only_from_peer = || {
            let master = self.driver.status().master;
            master.is_some_and(|it| matches!(it.master_source, MasterSource::ToldBy(_)))
        };
        while is_known_only_from_peer() && !deadline.has_passed() {
            pause(HEARTBEAT_POLL);
        }
    }
}
