//! Methods and functions that only the lab needs, for the types of `tests/support`.

use std::net::SocketAddr;

use quorate_alerting::observation::ProbeOutcome;
use quorate_config::wire::services::{ServiceReport, ServiceState};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::lab::support::linearizability::{Edit, Outcome, Record};
use crate::lab::support::probes::Probed;
use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::fault_injection::Frail;
use crate::support::installing::Image;
use crate::support::polling::{child_of, eventually};
use crate::support::run_cluster::keeper_of;
use crate::support::services::ServiceCluster;
use crate::support::shop::Shop;
use crate::support::stub_server::StubServer;

impl Cluster {
    /// From now on asks the nodes as often as possible: for states that last only a moment.
    pub(crate) fn watch_closely(&self) {
        let watch = self.watch.as_ref().expect("the cluster was started");
        watch.seen.0.lock().unwrap().is_close = true;
    }
}

impl Frail {
    /// Founds `count` nodes with that timing; nothing is started yet.
    pub(crate) fn timed(count: usize, timing: &str) -> Option<Self> {
        Self::made(count, |prefixes| {
            ClusterBuilder::of(count).prefixes(prefixes).timing(timing).found()
        })
    }
}

impl Image {
    /// Whose script another shell reads, or another user runs.
    pub(crate) fn by(prefix: &[&str]) -> Self {
        let prefix = prefix.iter().map(|word| (*word).to_owned()).collect();
        Self { prefix, ..Self::new() }
    }
}

impl Probed {
    #[track_caller]
    pub(crate) fn warning(self, reason: &str) -> Self {
        self.is(ProbeOutcome::Warning, reason)
    }
}

impl Record {
    /// How many of its edits are known to be committed.
    pub(crate) fn commits(&self) -> usize {
        let is_committed = |edit: &&Edit| matches!(edit.outcome, Outcome::Committed(_));
        self.edits.iter().filter(is_committed).count()
    }
}

impl ServiceCluster {
    pub(crate) fn runner(&self, index: usize) -> Pid {
        child_of(self.node(index).pid(), "service-runner")
    }

    pub(crate) fn await_running_on(&self, index: usize) {
        let is_there = |it: &ServiceReport| {
            it.state == ServiceState::Running && it.node.as_deref() == Some(self.name(index))
        };
        self.until(index, "web runs on the node", is_there);
    }
}

impl Shop {
    /// Waits until the webhook has one message with that state about `subject`.
    pub(crate) fn await_message(&self, subject: &str, state: &str) {
        let count = eventually(&format!("the webhook is told that {subject} is {state}"), || {
            let messages = &self.state.lock().unwrap().messages;
            let is_it = |it: &&(String, Value)| it.1["check"] == subject && it.1["state"] == state;
            Some(messages.iter().filter(is_it).count()).filter(|count| *count > 0)
        });
        assert_eq!(count, 1);
    }
}

impl<T> StubServer<T> {
    /// Keeps it serving until the tests end.
    pub(crate) fn detach(self) -> SocketAddr {
        Box::leak(Box::new(self)).address.parse().unwrap()
    }
}

/// Sends SIGSTOP to a client and its supervisor, and returns both.
pub(crate) fn freeze_run(client: Pid) -> [Pid; 2] {
    let both = [client, keeper_of(client)];
    both.iter().for_each(|pid| kill_process(*pid, Signal::STOP).unwrap());
    both
}
