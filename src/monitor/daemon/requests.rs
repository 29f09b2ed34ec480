//! What clients and other nodes ask of monitoring. Everything here runs on the caller's thread.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::daemon::self_watch::small_nodes;
use crossbeam_channel::{RecvTimeoutError, bounded};
use quorate_alerting::command::{CommandRefusal, MonitorCommand};
use quorate_alerting::config::MonitorConfig;
use quorate_alerting::observation::{ProbeOutcome, ProbeResult};
use quorate_alerting::probing::reports::ObservationBatch;
use quorate_config::settings::masks;
use quorate_config::wire::hello::FeatureLevel;
use quorate_config::wire::monitoring::ObstacleReport;
use quorate_node::peer_requests::{ANSWER_LIMIT, NO_MASTER};
use quorate_probe::settings::secret::Secret;
use quorate_protocol::text::Name;
use quorate_protocol::types::NodeId;
use quorate_system::clock::pause;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use quorate_system::thread::spawn;

use crate::daemon::event_loop::LoopInput;
use crate::daemon::link::{LinkAnswer, LinkRequest};
use crate::daemon::service::Monitor;
use crate::daemon::{check, obstacles, periodic_sends, relay};
use crate::settings::secret_files::SecretOwner;
use crate::settings::{self, Check, Monitoring};

/// How long a command is tried: longer than a failover takes.
const COMMAND_LIMIT: Duration = Duration::from_secs(15);
const COMMAND_RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How long the news of a commit may take to reach this node.
const COMMIT_NEWS_LIMIT: Duration = Duration::from_secs(1);
/// How long a master that is told to stop waits for messages that are under way.
const DRAIN_LIMIT: Duration = Duration::from_secs(2);

/// Why a command was not recorded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CommandError {
    /// It never will be.
    Refused(String),
    /// No master has confirmed it in time. It may be repeated.
    Unavailable(String),
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Refused(why) | Self::Unavailable(why)) = self;
        f.write_str(why)
    }
}

impl Monitor {
    /// Has the master record `command`, and waits until this node knows of that.
    pub fn command(&self, command: MonitorCommand) -> Result<(), CommandError> {
        let shown = self.shown();
        let none = MonitorConfig::default();
        let config = shown.settings.as_ref().map_or(&none, |(settings, _)| &settings.config);
        if !self.is_about_service(&command) {
            command.validate(config).map_err(|it| CommandError::Refused(it.to_string()))?;
        }
        if !config.keeps_record() {
            return Err(CommandError::Refused(
                "cluster.yaml has no checks or watched nodes".into(),
            ));
        }
        if matches!(command, MonitorCommand::SilenceGroup { .. })
            && self.driver.lowest_known_level() < FeatureLevel::WARNINGS
        {
            let why = "a voter's release cannot silence a group; name each check, or upgrade";
            return Err(CommandError::Refused(why.into()));
        }
        if self.lacks_support(&command) {
            return Err(CommandError::Refused(
                "a voter's release takes no start or log line of a job; upgrade all voters".into(),
            ));
        }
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

    /// Probes a check from all of its nodes at once. `body` is a cluster.yaml to take it from, in
    /// place of the committed one. A node that does not answer has an error as its result.
    pub(crate) fn probe_now(
        self: &Arc<Self>,
        body: Option<&str>,
        check: &str,
        author: &str,
    ) -> Result<Vec<(Name, ProbeResult)>, String> {
        let known = self.committed().document.body.clone();
        let body = body.map(|body| masks::restored(body, &known).into()).unwrap_or(known);
        let settings = self.settings_with(&body, check)?;
        let found = settings.check(check).expect("these settings have the check");
        log_secret_files(&settings, found, author);
        let mut config = settings.config.clone();
        config.exclude(&small_nodes(&self.driver));
        let policy = &config.checks[check];
        let limit = policy.timeout + ANSWER_LIMIT;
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

    /// The secret files that this node needs and cannot read.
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

    /// The secrets in the files that cluster.yaml names.
    pub(crate) fn read_secret_files(&self) -> Result<Vec<String>, String> {
        let committed = self.committed();
        let Some(settings) = committed.monitoring() else { return Ok(Vec::new()) };
        let needed = settings.files_needed_by(&self.node, &committed.document.config.members);
        let mut secrets = Vec::new();
        for file in settings.secret_files_of(|_| true) {
            match self.delivery_context.reveal(&Secret::File(file.path.clone())) {
                Ok(contents) => secrets.extend(masks::in_secret_file(&contents)),
                Err(why) if needed.iter().any(|it| it.path == file.path) => return Err(why),
                // The file of a paused entry, or of another node's check, need not be here.
                Err(why) => log::debug!("{why}"),
            }
        }
        Ok(secrets)
    }

    /// Asks the uptime history of another node.
    pub(crate) fn ask_history(&self, node: &str, request: &[u8]) -> Result<Vec<u8>, String> {
        match self.ask(node, &LinkRequest::History, request, ANSWER_LIMIT) {
            Ok((LinkAnswer::History, bytes)) => Ok(bytes),
            other => Err(failure_of(other)),
        }
    }

    /// Before this daemon stops: waits briefly until the outcome of every message is committed, so
    /// that the next master repeats none (N2).
    pub(super) fn await_outcomes(&self) {
        let (waiter, done) = bounded(1);
        self.offer(LoopInput::Drain(waiter));
        if done.recv_timeout(DRAIN_LIMIT) == Err(RecvTimeoutError::Timeout) {
            log::warn!("a contact has not answered yet: the next master may repeat its message");
        }
    }

    /// Whether the default contacts are told of findings about the cluster.
    pub(crate) fn watches_nodes(&self) -> bool {
        self.driver.committed().config.is_monitoring && {
            let committed = self.committed();
            let watch = &committed.config().watch;
            watch.nodes.or(watch.quorum).is_some() && watch.covers_cluster()
        }
    }

    /// Whether `command` is the start or a log line of a job, and a voter is too old for it.
    pub(crate) fn lacks_support(&self, command: &MonitorCommand) -> bool {
        matches!(command, MonitorCommand::JobStart(_) | MonitorCommand::JobLog { .. })
            && self.driver.lowest_known_level() < FeatureLevel::WARNINGS
    }

    /// Whether `command` acknowledges or silences a service.
    pub(crate) fn is_about_service(&self, command: &MonitorCommand) -> bool {
        command.names_service(&self.watch.roster())
    }

    /// Takes the observations of a node. Returns those whose outcome has changed.
    pub(super) fn receive(
        &self,
        node: &Name,
        batch: ObservationBatch,
    ) -> Vec<(Name, ProbeOutcome)> {
        let now = self.now().local;
        batch.clock.into_iter().for_each(|sample| self.clock().receive(node, sample, now));
        Arc::make_mut(&mut self.reports()).receive(node, batch, now)
    }

    pub(super) fn ask_master(
        &self,
        request: &LinkRequest,
        limit: Duration,
    ) -> Result<(LinkAnswer, Vec<u8>), String> {
        self.ask(&self.peers.master()?, request, &[], limit)
    }

    /// The peer through which this node reaches the master, if it needs one.
    pub(super) fn relaying_peer(&self) -> Option<Name> {
        let now = self.now().local;
        let is_direct = self.own_confirmation(now).is_some_and(|own| !own.is_overdue(now));
        let relayed = lock(&self.relayed);
        let copy = relayed.as_ref().filter(|it| !is_direct && it.confirmation.is_current(now));
        copy.map(|copy| copy.peer.clone())
    }

    /// Asks a node, which may be this one.
    pub(super) fn ask(
        &self,
        node: &str,
        request: &LinkRequest,
        bytes: &[u8],
        limit: Duration,
    ) -> Result<(LinkAnswer, Vec<u8>), String> {
        // Without encoding, which would drop the measurements of a probe.
        if *node == *self.node {
            return Ok(self
                .answer(self.driver.name(), request.clone(), bytes)
                .expect("it is a question"));
        }
        self.peers.ask(node, request, bytes, limit)
    }

    /// Takes a request of `peer`, and returns the answer with its bytes if it is a question.
    pub(super) fn answer(
        &self,
        peer: &NodeId,
        request: LinkRequest,
        bytes: &[u8],
    ) -> Option<(LinkAnswer, Vec<u8>)> {
        let answer = match request {
            LinkRequest::Observations(batch) => {
                let changes = self.receive(&peer.as_str().into(), batch.bounded());
                if !changes.is_empty() {
                    self.offer(LoopInput::PeerChanged(changes));
                }
                return None;
            }
            LinkRequest::Receipt(receipt) => {
                self.offer(LoopInput::PeerSent(receipt));
                return None;
            }
            LinkRequest::Command(command) => {
                let (client, answer) = bounded(1);
                self.offer(LoopInput::Command(command, client));
                let answer = answer.recv_timeout(ANSWER_LIMIT);
                answer.unwrap_or_else(|_| LinkAnswer::Unavailable(NO_MASTER.into()))
            }
            LinkRequest::Permit { term, attempt } => self.permit(peer, term, attempt),
            LinkRequest::PeriodicSend { term, periodic, reach_within_ms } => {
                let limit = reach_within_ms.map(Duration::from_millis);
                let done = self.send_periodic(term, peer, &periodic, limit);
                done.map_or_else(LinkAnswer::Unavailable, |()| LinkAnswer::Done)
            }
            LinkRequest::Probe(name) => {
                let body = String::from_utf8_lossy(bytes);
                let settings = self.settings_with(&body, &name);
                settings.map_or_else(LinkAnswer::Refused, |settings| {
                    let check = settings.check(&name).expect("these settings have the check");
                    if peer != self.driver.name() {
                        log_secret_files(&settings, check, &format!("a client of {peer}"));
                    }
                    LinkAnswer::Probed(check::run(check, &self.probe_context()).bounded())
                })
            }
            LinkRequest::Record { position, revision } => {
                return Some(relay::answer(self, position, revision));
            }
            LinkRequest::Forward(command) => {
                let answer = self.ask_master(&LinkRequest::Command(command), ANSWER_LIMIT);
                answer.map_or_else(LinkAnswer::Unavailable, |(answer, _)| answer)
            }
            LinkRequest::Via { to, request } => self.pass_on(peer, &to, request),
            LinkRequest::PassedOn { node, request } => self.answer_passed_on(peer, &node, *request),
            LinkRequest::MissingSecrets => LinkAnswer::Obstacles(self.missing_secrets()),
            LinkRequest::Stopping => {
                self.watch.roster().note_stop(peer.as_str(), self.now().local);
                LinkAnswer::Noted
            }
            LinkRequest::Quorum(theirs) => LinkAnswer::Quorum(self.compare_alert(*theirs)),
            LinkRequest::History => {
                return Some((LinkAnswer::History, self.history().answer(bytes, self.now().wall)));
            }
        };
        Some((answer, Vec::new()))
    }

    /// Asks `node` by way of `peer`.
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

    fn pass_on(&self, from: &NodeId, to: &str, request: Box<LinkRequest>) -> LinkAnswer {
        let request = LinkRequest::PassedOn { node: from.as_str().into(), request };
        let answer = self.ask(to, &request, &[], periodic_sends::ANSWER_LIMIT);
        answer.map_or_else(LinkAnswer::Unavailable, |(answer, _)| answer)
    }

    /// Only a voter may speak for another node, and only about sending.
    fn answer_passed_on(&self, peer: &NodeId, node: &str, request: LinkRequest) -> LinkAnswer {
        let is_voter = self.other_voters().iter().any(|it| **it == *peer.as_str());
        let is_about_sending = matches!(
            request,
            LinkRequest::Permit { .. } | LinkRequest::Receipt(_) | LinkRequest::PeriodicSend { .. }
        );
        if is_voter
            && is_about_sending
            && let Some(node) = NodeId::new(node)
        {
            return self.answer(&node, request, &[]).map_or(LinkAnswer::Noted, |it| it.0);
        }
        LinkAnswer::Refused(format!("{peer} may not relay this request"))
    }

    /// The monitoring of the cluster.yaml `body`, if that has a probe of this name.
    fn settings_with(&self, body: &str, check: &str) -> Result<Arc<Monitoring>, String> {
        let committed = self.committed();
        let settings = if *committed.document.body == *body {
            committed.monitoring().cloned()
        } else {
            settings::parse(body).map_err(|problem| problem.to_string())?.map(Arc::new)
        };
        let found = settings.and_then(|it| Some((it.check(check)?.probe.is_some(), it)));
        match found.ok_or_else(|| CommandRefusal::NoSuchCheck(check.into()).to_string())? {
            (true, settings) => Ok(settings),
            (false, _) => Err(format!("`{check}` is not probed: it waits for `quorate beat`")),
        }
    }
}

/// A probe on request leaves no revision, and its client may have chosen target and files (N16).
fn log_secret_files(settings: &Monitoring, check: &Check, author: &str) {
    let files = settings.files_named_by(&SecretOwner::Check(check.name.clone()));
    if !files.is_empty() {
        let name = &check.name;
        let target = check.target();
        log::warn!("{author} requests a probe of {name} at {target}, which reads {files:?}");
    }
}

/// Why an answer is not the expected one.
pub(super) fn failure_of(answer: Result<(LinkAnswer, Vec<u8>), String>) -> String {
    answer.map_or_else(|why| why, |(answer, _)| answer.into_failure())
}
