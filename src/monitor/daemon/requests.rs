//! Handles the monitoring requests of clients, and sends requests to other nodes. The receiving
//! node handles those requests in the module `answers`. Everything here runs on the caller's
//! thread.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, bounded};
use quorate_alerting::command::{CommandRefusal, MonitorCommand};
use quorate_alerting::config::MonitorConfig;
use quorate_alerting::observation::{ProbeOutcome, ProbeResult};
use quorate_alerting::probing::reports::ObservationBatch;
use quorate_node::peer_requests::ANSWER_LIMIT;
use quorate_probe::settings::secret::Secret;
use quorate_protocol::text::Name;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::{YamlText, masks};
use quorate_system::clock::pause;
use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};
use quorate_wire::monitoring::ObstacleReport;

use crate::daemon::event_loop::LoopInput;
use crate::daemon::link::{LinkAnswer, LinkRequest};
use crate::daemon::obstacles;
use crate::daemon::self_watch::small_nodes;
use crate::daemon::service::Monitor;
use crate::settings::secret_files::SecretOwner;
use crate::settings::{self, Check, Monitoring};

/// How long a command is retried. This is longer than a failover takes.
const COMMAND_LIMIT: Duration = Duration::from_secs(15);
const COMMAND_RETRY_PAUSE: Duration = Duration::from_millis(200);
/// After the master has confirmed a command, how long to wait for the commit to reach this node.
const COMMIT_NEWS_LIMIT: Duration = Duration::from_secs(1);
/// How long a stopping master waits for messages that are still being sent.
const DRAIN_LIMIT: Duration = Duration::from_secs(2);

/// Why a command was not recorded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CommandError {
    /// The command was rejected. A retry would not help.
    Refused(String),
    /// No master confirmed the command in time. It may be retried.
    Unavailable(String),
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Refused(why) | Self::Unavailable(why)) = self;
        f.write_str(why)
    }
}

impl Monitor {
    /// Asks the master to apply `command` to the incident record, and waits until this node has
    /// learned of the commit. Retries during a failover.
    pub fn command(&self, command: MonitorCommand) -> Result<(), CommandError> {
        // Unlike `committed`, `newest_state` also considers a newer copy that a peer has relayed.
        let shown = self.newest_state();
        let none = MonitorConfig::default();
        let config = shown.settings.as_ref().map_or(&none, |(settings, _)| &settings.config);

        // `validate` checks that the names in the command exist in cluster.yaml. Services are not
        // listed in that file, so a command about a service is not validated.
        if !self.is_about_service(&command) {
            command.validate(config).map_err(|it| CommandError::Refused(it.to_string()))?;
        }
        // A command changes the incident record, which exists only if something is monitored.
        if !config.keeps_record() {
            return Err(CommandError::Refused(
                "cluster.yaml has no checks or watched nodes".into(),
            ));
        }

        // Retry until a master records or rejects the command.
        let deadline = Deadline::after(COMMAND_LIMIT);
        loop {
            let limit = deadline.left().min(ANSWER_LIMIT);
            let answer = match self.relaying_peer() {
                Some(peer) => self.ask(&peer, &LinkRequest::Forward(command.clone()), &[], limit),
                None => self.ask_master(&LinkRequest::Command(command.clone()), limit),
            };

            let why = match answer {
                Ok((LinkAnswer::Recorded(position), _)) => {
                    self.await_position(position, COMMIT_NEWS_LIMIT);
                    return Ok(());
                }
                Ok((LinkAnswer::Refused(why), _)) => return Err(CommandError::Refused(why)),
                other => failure_of(other),
            };

            if deadline.left() <= COMMAND_RETRY_PAUSE {
                return Err(CommandError::Unavailable(why));
            }
            pause(COMMAND_RETRY_PAUSE);
        }
    }

    /// Probes a check from all of its nodes at once. If `body` is given, the check is taken from
    /// that text instead of the committed cluster.yaml. A node that does not respond gets an error
    /// as its result.
    pub(crate) fn probe_now(
        self: &Arc<Self>,
        body: Option<&str>,
        check: &str,
        author: &str,
    ) -> Result<Vec<(Name, ProbeResult)>, String> {
        let body = self.body_to_test(body)?;
        let settings = self.settings_with(&body, check)?;
        let found = settings.check(check).expect("these settings have the check");
        log_secret_files(&settings, found, author);

        // Leave out the nodes that run the small build, which cannot probe.
        let mut config = settings.config.clone();
        config.exclude(&small_nodes(&self.driver));
        let policy = &config.checks[check];
        let limit = policy.timeout + ANSWER_LIMIT;

        // Start all requests before waiting for any response.
        let start = |node: &Name| {
            let monitor = Arc::clone(self);
            let node = node.clone();
            let body = Arc::clone(&body);
            let request = LinkRequest::Probe(check.into());
            spawn("probe", move || monitor.ask(&node, &request, body.as_bytes(), limit))
        };
        let threads: Vec<_> = policy.nodes.iter().map(start).collect();

        let results = threads.into_iter().map(|thread| {
            let thread = thread.map_err(|error| format!("cannot send the request: {error}"));
            match thread.and_then(|it| it.join().expect("a thread that panics ends the process")) {
                Ok((LinkAnswer::Probed(result), _)) => result.bounded(),
                other => ProbeResult::new(ProbeOutcome::Error, failure_of(other)).bounded(),
            }
        });
        Ok(policy.nodes.iter().cloned().zip(results).collect())
    }

    /// Returns the `unsaved` cluster.yaml from a client with its secrets restored, or else the
    /// committed one.
    pub(super) fn body_to_test(&self, unsaved: Option<&str>) -> Result<Arc<str>, String> {
        let committed = self.committed();
        let known = &ClusterDocument::of(&committed.document).source;
        let Some(unsaved) = unsaved else { return Ok(Arc::clone(known.text())) };

        let restored = YamlText::read(unsaved, "cluster.yaml")
            .and_then(|text| masks::restored(&text, known, "cluster.yaml"))
            .map_err(|problem| problem.to_string())?;
        Ok(Arc::clone(restored.text()))
    }

    /// Returns an obstacle for each secret file that this node needs and cannot read.
    pub(crate) fn missing_secrets(&self) -> Vec<ObstacleReport> {
        if !self.driver.committed().config.is_monitoring {
            return Vec::new();
        }
        let committed = self.committed();
        let Some(settings) = committed.monitoring() else { return Vec::new() };
        let document = &committed.document;
        let files = settings.files_needed_by(&self.node, &document.config.members);
        obstacles::of_secrets(&files, &self.node, &self.delivery_context)
    }

    /// Returns the secrets from the files that cluster.yaml refers to. Fails if this node cannot
    /// read a file that it needs.
    pub(crate) fn read_secret_files(&self) -> Result<Vec<String>, String> {
        let committed = self.committed();
        let Some(settings) = committed.monitoring() else { return Ok(Vec::new()) };
        let needed = settings.files_needed_by(&self.node, &committed.document.config.members);

        let mut secrets = Vec::new();
        for file in settings.secret_files_of(|_| true) {
            match self.delivery_context.reveal(&Secret::File(file.path.clone())) {
                Ok(contents) => secrets.extend(masks::in_secret_file(&contents)),
                Err(why) if needed.iter().any(|it| it.path == file.path) => return Err(why),
                // This node cannot read the file, but does not need it: the file is used only by
                // something that is paused, or by a check that other nodes probe. So just log the
                // error.
                Err(why) => log::debug!("{why}"),
            }
        }
        Ok(secrets)
    }

    /// Sends `request` to the uptime history of `node`, and returns the response.
    pub(crate) fn ask_history(&self, node: &str, request: &[u8]) -> Result<Vec<u8>, String> {
        match self.ask(node, &LinkRequest::History, request, ANSWER_LIMIT) {
            Ok((LinkAnswer::History, bytes)) => Ok(bytes),
            other => Err(failure_of(other)),
        }
    }

    /// Waits briefly until the outcome of every message in progress is committed. The daemon calls
    /// this before it stops, so that the next master does not send these messages again (N2).
    pub(super) fn await_outcomes(&self) {
        let (waiter, done) = bounded(1);
        self.try_send_input(LoopInput::Drain(waiter));
        if done.recv_timeout(DRAIN_LIMIT) == Err(RecvTimeoutError::Timeout) {
            log::warn!("a contact has not answered yet: the next master may repeat its message");
        }
    }

    /// Returns whether the default contacts are alerted about problems of the cluster itself.
    pub(crate) fn watches_nodes(&self) -> bool {
        if !self.driver.committed().config.is_monitoring {
            return false;
        }

        let committed = self.committed();
        let watch = &committed.config().watch;
        // `covers_cluster` adds the condition that there is a default contact. It is not enough by
        // itself, because it is also true if only failovers are reported.
        (watch.nodes.is_some() || watch.quorum.is_some()) && watch.covers_cluster()
    }

    /// Returns whether `command` acknowledges or silences a service.
    pub(crate) fn is_about_service(&self, command: &MonitorCommand) -> bool {
        command.names_service(&self.watch.roster())
    }

    /// Stores the probe results of `node`. Returns the checks whose outcome has changed.
    pub(super) fn receive(
        &self,
        node: &Name,
        batch: ObservationBatch,
    ) -> Vec<(Name, ProbeOutcome)> {
        let now = self.now().local;
        if let Some(sample) = batch.clock {
            self.clock().receive(node, sample, now);
        }

        let checks: Vec<_> = batch.observations.iter().map(|(check, _)| check.clone()).collect();
        let mut reports = self.reports();
        let changes = Arc::make_mut(&mut reports).receive(node, batch, now);

        let mut recent_probes = lock(&self.recent_probes);
        for check in &checks {
            recent_probes.update(check, &reports);
        }
        changes
    }

    pub(super) fn ask_master(
        &self,
        request: &LinkRequest,
        limit: Duration,
    ) -> Result<(LinkAnswer, Vec<u8>), String> {
        self.ask(&self.peers.master()?, request, &[], limit)
    }

    /// Returns the peer through which this node reaches the master, or `None` if it uses no relay.
    ///
    /// The relay is used if the master's direct confirmations are missing or overdue, and the
    /// confirmation that came with the peer's copy is still current. A confirmation is *overdue*
    /// after two heartbeat intervals, but stays *current* somewhat longer. So this node can switch
    /// to the relay before its direct confirmation expires.
    pub(super) fn relaying_peer(&self) -> Option<Name> {
        let now = self.now().local;
        let is_direct = self.own_confirmation(now).is_some_and(|own| !own.is_overdue(now));
        let relayed = lock(&self.relayed);
        let copy = relayed.as_ref()?;
        (!is_direct && copy.confirmation.is_current(now)).then(|| copy.peer.clone())
    }

    /// Sends `request` with the payload `bytes` to `node`, which may be this node, and returns the
    /// response with its payload.
    pub(super) fn ask(
        &self,
        node: &str,
        request: &LinkRequest,
        bytes: &[u8],
        limit: Duration,
    ) -> Result<(LinkAnswer, Vec<u8>), String> {
        // If `node` is this node, call the handler directly. This also preserves the measurements
        // in a probe result, which are not sent over the network.
        if *node == *self.node {
            return Ok(self
                .answer(self.driver.name(), request.clone(), bytes)
                .expect("it is a question"));
        }
        self.peers.ask(node, request, bytes, limit)
    }

    /// Sends `request` to `node`, with `peer` as a relay.
    pub(super) fn ask_via(
        &self,
        peer: &str,
        node: &str,
        request: &LinkRequest,
        limit: Duration,
    ) -> Result<(LinkAnswer, Vec<u8>), String> {
        let request = LinkRequest::Via { to: node.into(), request: Box::new(request.clone()) };
        self.ask(peer, &request, &[], limit)
    }

    /// Returns the monitoring settings of the cluster.yaml `body`. Fails unless they have a check
    /// named `check` that can be probed.
    pub(super) fn settings_with(&self, body: &str, check: &str) -> Result<Arc<Monitoring>, String> {
        let committed = self.committed();
        let settings = if *committed.document.body == *body {
            committed.monitoring().cloned()
        } else {
            settings::parse(body).map_err(|problem| problem.to_string())?.map(Arc::new)
        };

        let no_such_check = || CommandRefusal::NoSuchCheck(check.into()).to_string();
        let settings = settings.ok_or_else(no_such_check)?;
        if settings.check(check).ok_or_else(no_such_check)?.probe.is_none() {
            return Err(format!("`{check}` is not probed: it waits for `quorate beat`"));
        }
        Ok(settings)
    }
}

/// Logs which secret files an on-demand probe reads, as an audit trail (N16). A client can request
/// the probe of a check that is not saved in cluster.yaml. Such a check can send any secret file to
/// any target, and would otherwise leave no trace.
pub(super) fn log_secret_files(settings: &Monitoring, check: &Check, author: &str) {
    let files = settings.files_named_by(&SecretOwner::Check(check.name.clone()));
    if !files.is_empty() {
        let name = &check.name;
        let target = check.target();
        log::warn!("{author} requests a probe of {name} at {target}, which reads {files:?}");
    }
}

/// Returns the error message for a request that failed or got an unexpected response.
pub(super) fn failure_of(answer: Result<(LinkAnswer, Vec<u8>), String>) -> String {
    answer.map_or_else(|why| why, |(answer, _)| answer.into_failure())
}
