//! Additional methods and functions for the types of `tests/support` that only the lab tests need.

use std::net::SocketAddr;

use quorate_alerting::observation::ProbeOutcome;
use quorate_wire::services::{ServiceReport, ServiceState};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::lab::support::linearizability::{Edit, Outcome, Record};
use crate::lab::support::probes::Probed;
use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::fault_injection::FaultyCluster;
use crate::support::installing::Image;
use crate::support::polling::{child_of, eventually};
use crate::support::run_cluster::keeper_of;
use crate::support::services::ServiceCluster;
use crate::support::shop::Shop;
use crate::support::stub_server::StubServer;

impl Cluster {
    /// Makes the cluster poll its nodes as often as possible, so that a test can observe
    /// short-lived states.
    pub(crate) fn watch_closely(&self) {
        let watch = self.watch.as_ref().expect("the cluster was started");
        let (seen, _changed) = &*watch.seen;
        seen.lock().unwrap().is_close = true;
    }
}

impl FaultyCluster {
    /// Initializes `count` nodes with the given `timing` setting, without starting them.
    pub(crate) fn timed(count: usize, timing: &str) -> Option<Self> {
        Self::made(count, |prefixes| {
            ClusterBuilder::of(count).prefixes(prefixes).timing(timing).found()
        })
    }
}

impl Image {
    /// Creates an image whose install script is started through the command `prefix`, for example
    /// to use another shell or another user.
    pub(crate) fn by(prefix: &[&str]) -> Self {
        let prefix = prefix.iter().map(|word| (*word).to_owned()).collect();
        Self { prefix, ..Self::new() }
    }
}

impl Probed {
    /// Asserts that the probe ended with a warning whose reason contains `reason`.
    #[track_caller]
    pub(crate) fn warning(self, reason: &str) -> Self {
        self.is(ProbeOutcome::Warning, reason)
    }
}

impl Record {
    /// Returns how many of the recorded edits are known to be committed.
    pub(crate) fn commits(&self) -> usize {
        let is_committed = |edit: &&Edit| matches!(edit.outcome, Outcome::Committed(_));
        self.edits.iter().filter(is_committed).count()
    }
}

impl ServiceCluster {
    /// Returns the PID of the service runner on the node at `index`.
    pub(crate) fn runner(&self, index: usize) -> Pid {
        child_of(self.node(index).pid(), "service-runner")
    }

    /// Waits until the node at `index` reports that it runs the service `web`.
    pub(crate) fn await_running_on(&self, index: usize) {
        let is_there = |service: &ServiceReport| {
            service.state == ServiceState::Running
                && service.node.as_deref() == Some(self.name(index))
        };
        self.until(index, "web runs on the node", is_there);
    }
}

impl Shop {
    /// Waits until the webhook has received a message that the check `subject` is in `state`.
    /// Asserts that there is exactly one such message.
    pub(crate) fn await_message(&self, subject: &str, state: &str) {
        let what = format!("the webhook has received that {subject} is {state}");
        let is_match = |body: &Value| body["check"] == subject && body["state"] == state;
        let count = eventually(&what, || {
            let messages = &self.state.lock().unwrap().messages;
            let count = messages.iter().filter(|(_, body)| is_match(body)).count();
            (count > 0).then_some(count)
        });
        assert_eq!(count, 1);
    }
}

impl<T> StubServer<T> {
    /// Leaks the server, so that it keeps running until the test process exits. Returns its
    /// address.
    pub(crate) fn detach(self) -> SocketAddr {
        Box::leak(Box::new(self)).address.parse().unwrap()
    }
}

/// Sends SIGSTOP to a `quorate run` process and to its supervisor, and returns both PIDs.
pub(crate) fn freeze_run(client: Pid) -> [Pid; 2] {
    let both = [client, keeper_of(client)];
    both.iter().for_each(|pid| kill_process(*pid, Signal::STOP).unwrap());
    both
}
