//! Transfers service files between nodes for `quorate service pull`.
//!
//! ```text
//! service pull ──► daemon ──► daemon of another node ──► its service runner
//! ```
//!
//! The service runner supplies a file's text, because it knows which text is in effect, and because
//! the daemon's user may be unable to read the file. A daemon never writes a service file. The
//! files may contain secrets, so they are sent only to voters.

use std::sync::PoisonError;
use std::time::Duration;

use quorate_protocol::membership::MemberRole;
use quorate_settings::main_service::{self, MainDefinition};
use quorate_settings::masks;
use quorate_system::thread::lock;
use quorate_wire::peer_link::{PeerAnswer, PeerServiceRequest};
use quorate_wire::services::{FileAnswer, FileNames, FileQuery, NodeServices, RunnerOrder};

use super::{NO_RUNNER, ORDERS_MAX, Services, State, comparison};
use crate::peer_requests::ANSWER_LIMIT;

/// How long the service runner may take to return the text of a service file.
const TEXT_WITHIN: Duration = Duration::from_secs(3);

impl Services {
    /// Forwards a local client's `query` to `node`, and returns the answer.
    pub(crate) fn fetch(&self, node: &str, query: FileQuery) -> Result<FileAnswer, String> {
        // A service file may have changed on this node without the master knowing yet. Report the
        // change first, so that the master's answer to the query takes it into account.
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
        Err(answer.into_failure())
    }

    /// Answers the `query` of `peer` about this node's service files.
    pub(super) fn share(&self, peer: &str, query: FileQuery) -> Result<FileAnswer, String> {
        let node = self.driver.name();
        let config = self.driver.committed().config;
        let is_voter =
            config.members.all().any(|it| it.id.as_str() == peer && it.role == MemberRole::Voter);
        if !is_voter {
            return Err(format!("{node} sends service files only to nodes that can become master"));
        }

        let own = self.own_services();
        match query {
            FileQuery::Names => Ok(FileAnswer::Names(self.names(&own))),
            FileQuery::Text(name) if self.main_named(&name).is_some() => {
                Err(format!("on {node}, the command line defines {name}, and that is never sent"))
            }
            FileQuery::Text(name) if own.services.contains_key(&name) => {
                let text = self.text_in_force(&name).map_err(|why| format!("on {node}, {why}"))?;
                log::info!("sending the file of service {name} to {peer}");
                Ok(FileAnswer::Text(text))
            }
            FileQuery::Text(_) => Err(format!("{node} does not have this service")),
        }
    }

    /// Returns the secrets in the service files that are in effect on this node.
    pub(crate) fn secrets(&self) -> Result<Vec<String>, String> {
        let mut secrets = Vec::new();
        for name in self.own_services().services.keys() {
            let text = match self.main_named(name) {
                Some(main) => main.text.clone(),
                None => self.text_in_force(name).map_err(|why| format!("service {name}: {why}"))?,
            };
            let found = masks::in_service(&text)
                .ok_or_else(|| format!("the file of service {name} cannot be parsed"))?;
            secrets.extend(found);
        }
        Ok(secrets)
    }

    /// Returns the definition of the service `name` if it comes from the command line.
    pub(super) fn main_named(&self, name: &str) -> Option<&MainDefinition> {
        if name == main_service::NAME { self.main.as_ref() } else { None }
    }

    /// Builds the answer to `FileQuery::Names`. `own` holds this node's current services.
    fn names(&self, own: &NodeServices) -> FileNames {
        let record = self.record_with(own, &self.driver.committed());
        let wanted = record.wanted_digests();

        // `has_wanted` tests whether a node has the version of a service file that all nodes should
        // have. If no such version is recorded, any valid file counts.
        let has_wanted = |node: &NodeServices, name: &str| {
            let Some(service) = node.services.get(name) else { return false };
            service.digest.is_some() && wanted.get(name).is_none_or(|it| *it == service.digest)
        };

        // For each service, list the nodes from which the wanted definition can be pulled.
        let sources_of = |name: &String| {
            let nodes = record.nodes.iter().filter(|(_, node)| has_wanted(node, name));
            (name.clone(), nodes.map(|(id, _)| id.clone()).collect())
        };
        let sources = wanted.keys().map(sources_of).collect();

        let in_force = own.services.keys().filter(|it| has_wanted(own, it)).cloned().collect();

        // For each service that is outdated on this node, find the node on which an operator
        // changed the file (`tried_on`), if that is recorded.
        let trial_of =
            |name: &String| Some((name.clone(), record.wanted.get(name)?.tried_on.clone()?));
        let outdated = own.services.iter().filter(|(name, it)| record.is_outdated(name, it));
        let tried_on = outdated.filter_map(|(name, _)| trial_of(name)).collect();

        FileNames { in_force, required: record.required, wanted, sources, tried_on }
    }

    /// Requests the text of the loaded service file `name` from the service runner, and waits for
    /// the answer.
    fn text_in_force(&self, name: &str) -> Result<String, String> {
        // Each request has a number, so that a late answer to an earlier request is ignored.
        let mut number = lock(&self.runner_requests);
        *number += 1;

        let mut state = self.lock();
        if state.last_report.is_none() {
            return Err(NO_RUNNER.into());
        }

        // If the queue is full, the order is dropped, and the wait below times out.
        if state.orders.len() < ORDERS_MAX {
            state.orders.push(RunnerOrder::SendText { number: *number, name: name.to_owned() });
            self.session_waker.wake();
        }

        let is_pending = |state: &mut State| {
            state.text_answer.as_ref().is_none_or(|(answered, _)| *answered != *number)
        };
        let waited = self.reported.wait_timeout_while(state, TEXT_WITHIN, is_pending);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        match state.text_answer.take() {
            Some((answered, text)) if answered == *number => text,
            Some(_) | None => Err("the service runner is not responding".into()),
        }
    }
}
