//! Service files on their way to `quorate service pull`.
//!
//! ```text
//! service pull ──► daemon ──► daemon of the master ──► its service runner
//! ```
//!
//! The runner supplies the text, because it knows the text in force, and because the daemon's user
//! may be unable to read the file. No daemon writes a service file. The files may contain secrets,
//! so only voters receive them.

use std::sync::PoisonError;
use std::time::Duration;

use quorate_config::wire::peer_link::{PeerAnswer, PeerServiceRequest};
use quorate_config::wire::services::{FileAnswer, FileQuery, RunnerOrder, SERVICE_RECORD};
use quorate_protocol::membership::MemberRole;
use quorate_system::thread::lock;

use super::{NO_RUNNER, ORDERS_MAX, Services, State, comparison};
use crate::peer_requests::ANSWER_LIMIT;

const TEXT_WITHIN: Duration = Duration::from_secs(3);

impl Services {
    /// Passes the query of a local client on to `node`.
    pub(crate) fn fetch(&self, node: &str, query: FileQuery) -> Result<FileAnswer, String> {
        let request = PeerServiceRequest::ServiceFiles(query);
        let (answer, _) = self.peers.ask(node, (&request, &[]), ANSWER_LIMIT)?;
        if let PeerAnswer::ServiceFiles(answer) = answer {
            return Ok(answer);
        }
        // A node that knows the request reports its failures as `Unavailable`.
        if matches!(answer, PeerAnswer::Refused(_)) {
            return Err(format!("{node} needs quorate 0.10.0 or later to send service files"));
        }
        Err(answer.into_failure())
    }

    /// Answers the query of `peer`.
    pub(super) fn share(&self, peer: &str, query: FileQuery) -> Result<FileAnswer, String> {
        let (node, config) = (self.driver.name(), self.driver.committed().config);
        if !config.members.all().any(|it| it.id.as_str() == peer && it.role == MemberRole::Voter) {
            return Err(format!("{node} sends service files only to nodes that can become master"));
        }
        let own = self.own_services();
        match query {
            FileQuery::Names => {
                let record = self.driver.record(SERVICE_RECORD).unwrap_or_default();
                let record = comparison::merged(record, node.as_str(), &own, &config.members);
                let valid = own.services.into_iter().filter(|(_, it)| it.digest.is_some());
                let in_force = valid.map(|(name, _)| name).collect();
                Ok(FileAnswer::Names { in_force, required: record.required })
            }
            FileQuery::Text(name) if own.services.contains_key(&name) => {
                let text = self.text_in_force(&name).map_err(|why| format!("on {node}, {why}"))?;
                log::info!("sending the file of service {name} to {peer}");
                Ok(FileAnswer::Text(text))
            }
            FileQuery::Text(_) => Err(format!("{node} does not have this service")),
        }
    }

    fn text_in_force(&self, name: &str) -> Result<String, String> {
        let mut number = lock(&self.text_requests);
        *number += 1;
        let mut state = self.lock();
        // A runner of 0.9 would disconnect at this order, and stop its services.
        if state.runner.as_ref().ok_or(NO_RUNNER)?.ping.is_none() {
            return Err("the service runner needs quorate 0.10.0 or later".into());
        }
        if state.orders.len() < ORDERS_MAX {
            state.orders.push(RunnerOrder::SendText { number: *number, name: name.to_owned() });
            self.session_waker.wake();
        }
        let is_pending = |state: &mut State| state.text.as_ref().is_none_or(|it| it.0 != *number);
        let waited = self.reported.wait_timeout_while(state, TEXT_WITHIN, is_pending);
        let text = waited.unwrap_or_else(PoisonError::into_inner).0.text.take();
        text.filter(|it| it.0 == *number).ok_or("the service runner is not responding")?.1
    }
}
