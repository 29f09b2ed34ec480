//! The connection of the service runner: sends it the situation, and acts on its reports.

use std::io;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Sender, bounded, select};
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::Response;
use quorate_config::wire::control_frame::{self, ControlFrameError};
use quorate_config::wire::json::milliseconds;
use quorate_config::wire::services::{
    Holdings, LocalService, RunnerMessage, RunnerOrder, RunnerReport, RunnerUndo, ServiceState,
    Situation,
};
use quorate_protocol::effects::Input;
use quorate_protocol::fitness::Unfitness;
use quorate_protocol::runner::messages::MaintenanceKind;
use quorate_protocol::status::Status;
use quorate_protocol::timing::Timing;
use quorate_protocol::types::Term;
use quorate_protocol::undo::UndoState;
use quorate_system::peer_credentials::Credentials;
use quorate_system::poll::{Deadline, Interest, wait_with_waker};
use quorate_system::thread::spawn;

use super::Services;
use crate::core::driver::Notice;
use crate::core::objections::ObjectionSource;
use crate::events::DaemonEvent;
use crate::input_sink::InputSink;
use crate::workload::backup_session::followed;
use crate::workload::connection::{Limited, send};

/// A lease must have this much left after two heartbeats: a lifetime of one second, and the second
/// by which the kernel may be late.
const LIFETIME_ROOM: Duration = Duration::from_millis(2200);
/// The interval between checks whether a handover is decided. Not every outcome has an event.
const HANDOVER_CHECK_EVERY: Duration = Duration::from_millis(50);

/// How long a lease lasts beyond its kill deadline; none if the lifetime of an address does not fit
/// into every lease.
pub(super) fn lease_tail(timing: &Timing) -> Option<Duration> {
    let lease = timing.lease_length(timing.shortest_promise());
    (lease >= LIFETIME_ROOM + timing.heartbeat() * 2).then(|| timing.kill() + timing.margin())
}

/// The master that is handing over, with its term. Its services may run for a long time yet, while a
/// job finishes or they stop, and may need the steps of `backup` on the other nodes (R181).
fn stopping_master(status: &Status) -> Option<(Term, String)> {
    let master = status.stopping_master.as_ref().filter(|master| **master != status.node)?;
    (status.quorum_have >= status.quorum_need).then(|| (status.term, master.to_string()))
}

/// Whether a client is root or the daemon's user, and not merely in the group of the socket.
pub(crate) fn is_privileged(client: Credentials) -> bool {
    client.user == 0 || client.user == rustix::process::geteuid().as_raw()
}

impl Services {
    /// Serves the runner until it disconnects. The error is why this client cannot be the runner.
    pub(crate) fn attach(self: &Arc<Self>, stream: &UnixStream) -> Result<(), String> {
        if !is_privileged(Credentials::of_peer(stream).map_err(|error| error.to_string())?) {
            return Err("only root and the daemon's user may run services".into());
        }
        if std::mem::replace(&mut self.lock().is_attached, true) {
            return Err("another service runner is connected to this daemon".into());
        }
        let mut sampler = None;
        let awaited = self.await_handover(stream).map_err(ControlFrameError::Stream);
        let mut left = None;
        if let Err(error) = awaited.and_then(|()| self.serve(stream, &mut sampler)) {
            log::info!("the service runner has disconnected: {error}");
            left = self.last_holdings(stream, error);
        }
        self.follow_position(None, &mut sampler);
        self.list_files();
        let mut state = self.lock();
        (state.is_attached, state.runner, state.lenient_until) = (false, None, None);
        state.orders.clear();
        state.orphans.left = left.or(state.orphans.left.take());
        self.settle_orphans(&mut state);
        drop(state);
        self.object();
        self.comparison_waker.wake();
        self.driver.notify(Notice::Findings);
        Ok(())
    }

    /// What the runner has listed in its very last report, if that is known. The connection may have
    /// failed with `error` before all that the runner had sent was read.
    fn last_holdings(&self, stream: &UnixStream, mut error: ControlFrameError) -> Option<Holdings> {
        use io::ErrorKind::{BrokenPipe, ConnectionReset};
        stream.shutdown(Shutdown::Both).ok()?;
        while matches!(&error, ControlFrameError::Stream(it) if matches!(it.kind(), BrokenPipe | ConnectionReset))
        {
            error = loop {
                match control_frame::read(&mut Limited::new(stream)) {
                    Ok(RunnerMessage::Report(report)) => self.take_report(&report),
                    Ok(RunnerMessage::Position { .. } | RunnerMessage::Text { .. }) => {}
                    Err(error) => break error,
                }
            };
        }
        if !matches!(error, ControlFrameError::Closed) {
            return None;
        }
        self.lock().runner.as_ref()?.holdings.clone()
    }

    /// Delays a new runner until the handover that the last runner has caused is decided (R139).
    ///
    /// A new runner counts as not cleaned up until it has read its files and stopped their units
    /// (R134). Such a report would call the handover off, although the runner that held the lease
    /// has stopped everything. A runner without a situation starts nothing.
    fn await_handover(&self, stream: &UnixStream) -> io::Result<()> {
        let unfitness = self.health.objections().unfitness_by(ObjectionSource::ServiceRunner);
        let (_, undo) = self.driver.undo_states();
        if unfitness != Some(Unfitness::Leaving) || undo != UndoState::Done {
            return Ok(());
        }
        // One plan waits no longer than this, but the master may plan again and again.
        let planned_by = Deadline::after(self.driver.committed().config.timing.heartbeat() * 2);
        let is_undecided = || {
            self.driver.plans_handover() && !planned_by.has_passed()
                || self.driver.status().stopping_master.as_ref() == Some(self.driver.name())
        };
        if is_undecided() {
            log::info!("a new service runner waits for the end of the handover");
        }
        while is_undecided() {
            let again = Some(Deadline::after(HANDOVER_CHECK_EVERY));
            if wait_with_waker(stream, Interest::Ending, &self.session_waker, again)?.socket {
                break;
            }
        }
        Ok(())
    }

    fn serve(
        self: &Arc<Self>,
        stream: &UnixStream,
        sampler: &mut Option<Sampler>,
    ) -> Result<(), ControlFrameError> {
        let mut sent = None;
        loop {
            let situation = self.situation();
            let news = (sent.as_ref() != Some(&situation))
                .then(|| RunnerOrder::Situation(Box::new(situation.clone())));
            sent = Some(situation);
            let orders = std::mem::take(&mut self.lock().orders);
            for order in news.into_iter().chain(orders) {
                send(stream, &Response::Runner { order })?;
            }
            let woken = wait_with_waker(stream, Interest::Reading, &self.session_waker, None);
            if !woken.map_err(ControlFrameError::Stream)?.socket {
                continue;
            }
            match control_frame::read(&mut Limited::new(stream))? {
                RunnerMessage::Report(report) => {
                    self.follow_position(report.position.as_deref(), sampler);
                    self.take_report(&report);
                }
                RunnerMessage::Position { began, value } if sampler.is_some() => {
                    self.health.freshness().record_result(value);
                    self.driver.deliver(Input::Sampled { began: began.into() });
                }
                RunnerMessage::Position { .. } => {}
                RunnerMessage::Text { number, text } => {
                    self.lock().text = Some((number, text));
                    self.reported.notify_all();
                }
            }
        }
    }

    fn situation(&self) -> Situation {
        let status = self.driver.status();
        let committed = self.driver.committed();
        let members =
            committed.config.members.all().map(|it| (it.id.to_string(), it.address.to_string()));
        let stopped = self.stopped_or_removed(&committed);
        let recorded_term = self.driver.recorded_term().map_or(0, |term| term.0);
        let confirmation = self.driver.confirmation();
        let shared_failures = self.driver.shared_failures();
        let job_wait_ms = self.driver.job_wait().map(milliseconds);
        let maintenance =
            committed.config.maintenance.as_ref().map(|it| {
                if it.stops { MaintenanceKind::Stopped } else { MaintenanceKind::Paused }
            });
        let state = self.lock();
        Situation {
            node: status.node.to_string(),
            cluster: status.cluster_name.to_string(),
            cluster_id: status.cluster.to_string(),
            members: members.collect(),
            follows: followed(&status)
                .or_else(|| stopping_master(&status))
                .map(|(term, master)| (term.0, master)),
            stopped,
            lease_tail_ms: lease_tail(&committed.config.timing).map(milliseconds),
            reloads: state.reloads,
            ping: state.ping.0,
            undo: state.runner.as_ref().map(|it| it.undo).unwrap_or_default(),
            recorded_term: Some(recorded_term),
            confirmation,
            expects_record: self.marker.is_set(),
            job_wait_ms,
            maintenance,
            shared_failures,
        }
    }

    fn take_report(&self, report: &RunnerReport) {
        let mut state = self.lock();
        (state.abandoned, state.orphans.left) = (None, None);
        drop(state);
        self.driver.set_service_undo(report.undo.into());
        if report.reloads.is_some() {
            // A runner of 0.9 reports only what it has begun to set up.
            let is_holding = matches!(report.undo, RunnerUndo::Pending(1..));
            self.driver.set_services_need_cleanup(report.needs_cleanup || is_holding);
            self.marker.set(report.needs_cleanup || report.undo != RunnerUndo::Done);
        }
        let old = self.lock().replace_report(report);
        let old = old.map(|old| RunnerReport { ping: report.ping, ..old });
        // A mere sign of life changes nothing that the election or the record has to know.
        if old.as_ref() == Some(report) {
            return;
        }
        let old = old.unwrap_or_default();
        self.object();
        let addresses = |report: &RunnerReport| -> Vec<std::net::IpAddr> {
            report
                .services
                .values()
                .flat_map(|it| &it.addresses)
                .filter_map(|it| it.parse().ok())
                .collect()
        };
        if let Some(network) = self.driver.network()
            && addresses(&old) != addresses(report)
        {
            network.set_floating_addresses(addresses(report));
        }
        let none = LocalService::default();
        for (name, new) in &report.services {
            events(name, old.services.get(name).unwrap_or(&none), new)
                .for_each(|it| self.driver.report_event(it));
        }
        self.reported.notify_all();
        self.comparison_waker.wake();
        self.driver.notify(Notice::Findings);
    }

    /// Makes the `position` of the service `name` that of this node, or ends that.
    fn follow_position(self: &Arc<Self>, name: Option<&str>, sampler: &mut Option<Sampler>) {
        let name = if self.has_own_position { None } else { name };
        if sampler.as_ref().map(|it| it.service.as_str()) == name {
            return;
        }
        let complain =
            |error: &io::Error| log::error!("cannot start a thread for the position: {error}");
        *sampler = name.and_then(|name| Sampler::start(self, name).inspect_err(complain).ok());
        self.health
            .freshness()
            .set_command(sampler.as_ref().map(|it| format!("service {}", it.service)));
        self.driver.set_position_command(sampler.is_some());
    }
}

/// Passes the election's requests for a sample on to the runner, until it is dropped.
struct Sampler {
    service: String,
    _end: Sender<()>,
}

impl Sampler {
    fn start(services: &Arc<Services>, name: &str) -> io::Result<Self> {
        let (end, ended) = bounded::<()>(0);
        let services = Arc::clone(services);
        let requests = services.driver.sample_requests();
        spawn("position", move || {
            loop {
                select! {
                    recv(requests) -> _ => {}
                    recv(ended) -> _ => return,
                }
                let mut state = services.lock();
                if !state.orders.contains(&RunnerOrder::Sample) {
                    state.orders.push(RunnerOrder::Sample);
                }
                services.session_waker.wake();
            }
        })?;
        Ok(Self { service: name.to_owned(), _end: end })
    }
}

fn events(name: &str, old: &LocalService, new: &LocalService) -> impl Iterator<Item = DaemonEvent> {
    let event = |code, what: &str| DaemonEvent::new(code, format!("service {name} {what}"));
    let was_active =
        matches!(old.state, ServiceState::Running | ServiceState::Failed | ServiceState::Stopping);
    let state = match new.state {
        state if state == old.state => None,
        ServiceState::Running => Some(event(Code::ServiceStarted, "is running")),
        ServiceState::Failed => Some(event(
            Code::ServiceFailed,
            &format!("has failed: {}", new.failure.as_deref().unwrap_or_default()),
        )),
        ServiceState::Stopped | ServiceState::Idle | ServiceState::Backup => {
            was_active.then(|| event(Code::ServiceStopped, "has stopped"))
        }
        ServiceState::Starting | ServiceState::Stopping => None,
    };
    let mistake = new.mistake.as_ref().filter(|it| old.mistake.as_ref() != Some(*it));
    let effect = if new.digest.is_some() { "stays as it was" } else { "cannot run here" };
    let mistake = mistake.map(|it| event(Code::ServiceFileInvalid, &format!("{effect}: {it}")));
    let obstacle = new.obstacle.as_ref().filter(|it| {
        old.obstacle.is_none() && new.digest.is_some() && new.failure.as_ref() != Some(*it)
    });
    let obstacle = obstacle.map(|it| {
        event(Code::ServiceBlocked, &format!("cannot run, so the node is not eligible: {it}"))
    });
    [state, mistake, obstacle].into_iter().flatten()
}
