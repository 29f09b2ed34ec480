//! Service files on their way to `quorate service pull`.
//!
//! ```text
//! service pull ──► daemon ──► daemon of another node ──► its service runner
//! ```
//!
//! The runner supplies the text, because it knows the text in force, and because the daemon's user
//! may be unable to read the file. No daemon writes a service file. The files may contain secrets,
//! so only voters receive them.

use std::sync::PoisonError;
use std::time::Duration;

use quorate_config::settings::masks;
use quorate_config::wire::peer_link::{PeerAnswer, PeerServiceRequest};
use quorate_config::wire::services::{FileAnswer, FileNames, FileQuery, NodeServices, RunnerOrder};
use quorate_protocol::membership::MemberRole;
use quorate_system::thread::lock;

use super::{NO_RUNNER, ORDERS_MAX, Services, State, comparison};
use crate::peer_requests::ANSWER_LIMIT;

const TEXT_WITHIN: Duration = Duration::from_secs(3);

impl Services {
    /// Passes the query of a local client on to `node`.
    pub(crate) fn fetch(&self, node: &str, query: FileQuery) -> Result<FileAnswer, String> {
        // The master's answer has to include a change that was just made on this node.
        let committed = self.driver.committed();
        let wanted = self.record_with(&self.own_services(), &committed).wanted_digests();
        if query == FileQuery::Names && wanted != self.record_in(&committed).wanted_digests() {
            comparison::send_report(self, None)?;
        }
        let request = PeerServiceRequest::ServiceFiles(query);
        let (answer, _) = self.peers.ask(node, &request, &[], ANSWER_LIMIT)?;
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
        let node = self.driver.name();
        let config = self.driver.committed().config;
        if !config.members.all().any(|it| it.id.as_str() == peer && it.role == MemberRole::Voter) {
            return Err(format!("{node} sends service files only to nodes that can become master"));
        }
        let own = self.own_services();
        match query {
            FileQuery::Names => Ok(FileAnswer::Names(self.names(&own))),
            FileQuery::Text(name) if own.services.contains_key(&name) => {
                let text = self.text_in_force(&name).map_err(|why| format!("on {node}, {why}"))?;
                log::info!("sending the file of service {name} to {peer}");
                Ok(FileAnswer::Text(text))
            }
            FileQuery::Text(_) => Err(format!("{node} does not have this service")),
        }
    }

    /// The secrets in the service files that are in force on this node.
    pub(crate) fn secrets(&self) -> Result<Vec<String>, String> {
        let mut secrets = Vec::new();
        for name in self.own_services().services.keys() {
            let text = self.text_in_force(name).map_err(|why| format!("service {name}: {why}"))?;
            let found = masks::in_service(&text)
                .ok_or_else(|| format!("the file of service {name} cannot be parsed"))?;
            secrets.extend(found);
        }
        Ok(secrets)
    }

    fn names(&self, own: &NodeServices) -> FileNames {
        let record = self.record_with(own, &self.driver.committed());
        let wanted = record.wanted_digests();
        let has_wanted = |node: &NodeServices, name: &str| {
            let digest = node.services.get(name).map(|it| &it.digest).filter(|it| it.is_some());
            digest.is_some_and(|digest| wanted.get(name).is_none_or(|it| it == digest))
        };
        let sources_of = |name: &String| {
            let nodes = record.nodes.iter().filter(|(_, node)| has_wanted(node, name));
            (name.clone(), nodes.map(|(id, _)| id.clone()).collect())
        };
        let sources = wanted.keys().map(sources_of).collect();
        let in_force = own.services.keys().filter(|it| has_wanted(own, it)).cloned().collect();
        let trial_of =
            |name: &String| Some((name.clone(), record.wanted.get(name)?.tried_on.clone()?));
        let outdated = own.services.iter().filter(|(name, it)| record.is_outdated(name, it));
        let tried_on = outdated.filter_map(|(name, _)| trial_of(name)).collect();
        FileNames { in_force, required: record.required, wanted, sources, tried_on }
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
