//! The runner's two connections to the daemon. See
//! [`quorate_config::wire::services`] and [`quorate_config::wire::run_session`].

use std::io;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use log::Level;
use quorate_config::wire::control::{Request, Response};
use quorate_config::wire::control_frame::{self, ControlFrameError};
use quorate_config::wire::json::milliseconds;
use quorate_config::wire::run_session::{KeptRun, RunWhile, SpanReport};
use quorate_config::wire::services::{
    Holdings, RunnerMessage, RunnerOrder, RunnerReport, ServiceRequest,
};
use quorate_protocol::runner::effects::{DaemonOrder, Input};
use quorate_protocol::runner::lease::Limits;
use quorate_protocol::types::Moment;
use quorate_supervisor::handle::is_by_our_clocks;
use quorate_system::clock;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::time::Timespec;
use serde::Serialize;

use crate::events::logger::repeated;

/// A frame that has begun must be complete within this time. The runner does nothing meanwhile.
const FRAME_WITHIN: Duration = Duration::from_millis(100);
const RETRY_MIN: Duration = Duration::from_millis(10);
const RETRY_MAX: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(super) struct DaemonLink {
    socket: PathBuf,
    pub(super) orders: Option<UnixStream>,
    pub(super) hold: Option<UnixStream>,
    /// Set from the loss of the connections until the state machine is told.
    is_lost: bool,
    lost_at: Moment,
    /// What was last announced on `hold`.
    announcement: Option<KeptRun>,
    /// The last report to the present daemon.
    report: Option<RunnerReport>,
    holdings: Option<Holdings>,
    pub(super) next_attempt: Option<Moment>,
}

impl DaemonLink {
    pub(super) fn new(socket: PathBuf) -> Self {
        let now = clock::now();
        let orders = None;
        let hold = None;
        let announcement = None;
        let next_attempt = Some(now);
        let report = None;
        let holdings = None;
        let is_lost = false;
        let lost_at = now;
        Self {
            socket,
            orders,
            hold,
            is_lost,
            lost_at,
            announcement,
            report,
            holdings,
            next_attempt,
        }
    }

    /// Connects if it is time. The caller waits until the last lease is over: the next daemon takes
    /// the return of its client as proof of that (R80).
    pub(super) fn connect(&mut self, now: Moment) {
        if self.next_attempt.take_if(|at| now.may_have_reached(*at)).is_none() {
            return;
        }
        match self.open(&Request::Service { request: ServiceRequest::Attach }) {
            Ok(stream) => self.orders = Some(stream),
            Err(error) => {
                repeated(
                    Level::Info,
                    format!("waiting for the daemon at {}: {error}", self.socket.display()),
                );
                self.retry(now);
            }
        }
    }

    /// Whether the connections were lost since the last call.
    pub(super) fn take_loss(&mut self) -> bool {
        std::mem::take(&mut self.is_lost)
    }

    pub(super) fn execute(&mut self, order: DaemonOrder) {
        match order {
            DaemonOrder::EndLease { term } => self.send_on_hold(&Request::Gone { term }),
            DaemonOrder::Hold if self.orders.is_none() => {}
            DaemonOrder::Hold => {
                match self.open(&Request::Hold { gathers: true, role: RunWhile::Master }) {
                    Ok(stream) => (self.hold, self.announcement) = (Some(stream), None),
                    Err(error) => self.disconnect(&error),
                }
            }
            DaemonOrder::AnnounceGrace(grace) => {
                let grace_ms = grace.map(milliseconds);
                let kept = KeptRun { grace_ms, is_service_runner: true, ..KeptRun::default() };
                self.announcement = Some(kept);
                self.announce();
            }
            DaemonOrder::Report(report) => {
                self.report = self.orders.is_some().then_some(report);
                self.send_report();
            }
        }
    }

    /// Sends a change at once. It is part of the report, because a daemon of 0.10 disconnects at any
    /// other kind of message.
    pub(super) fn set_holdings(&mut self, holdings: Holdings) {
        if self.holdings.as_ref() != Some(&holdings) {
            self.holdings = Some(holdings);
            self.send_report();
        }
    }

    fn send_report(&mut self) {
        if let Some(report) = self.report.clone() {
            let holdings = self.holdings.clone();
            self.send(&RunnerMessage::Report(RunnerReport { holdings, ..report }));
        }
    }

    /// Sends the announcement, which also makes the daemon look for new supervisors.
    pub(super) fn announce(&mut self) {
        if let Some(kept) = self.announcement.clone() {
            self.send_on_hold(&Request::Kept(kept));
        }
    }

    fn open(&self, request: &Request) -> io::Result<UnixStream> {
        let mut stream = UnixStream::connect(&self.socket)?;
        stream.set_read_timeout(Some(FRAME_WITHIN))?;
        stream.set_write_timeout(Some(FRAME_WITHIN))?;
        control_frame::write(&mut stream, request).map_err(io::Error::other)?;
        Ok(stream)
    }

    /// Reads one message of a connection that is readable.
    pub(super) fn receive_order(&mut self) -> Option<RunnerOrder> {
        match control_frame::read(self.orders.as_mut()?) {
            Ok(Response::Runner { order }) => return Some(order),
            Ok(Response::Error(refusal)) => self.disconnect(&refusal.message),
            Ok(_) => {}
            Err(error) => self.disconnect(&error),
        }
        None
    }

    /// Reads one message about the lease, if one has arrived.
    pub(super) fn receive_lease(&mut self) -> Option<Input> {
        let mut hold = [PollFd::from_borrowed_fd(self.hold.as_ref()?.as_fd(), PollFlags::IN)];
        // After a failure, mostly EINTR, the next round reads the message.
        poll(&mut hold, Some(&Timespec::default())).ok().filter(|ready| *ready > 0)?;
        let limits = |span: SpanReport| Limits { until: span.until.into(), kill: span.kill.into() };
        match control_frame::read(self.hold.as_mut()?) {
            Ok(Response::Granted(grant)) if !is_by_our_clocks(&grant) => {
                self.disconnect(&"it has other clocks than the service runner (a time namespace?)");
            }
            Ok(Response::Granted(grant)) => {
                return Some(Input::Granted { term: grant.span.term, limits: limits(grant.span) });
            }
            Ok(Response::Extended(span)) => {
                return Some(Input::Extended { term: span.term, limits: limits(span) });
            }
            Ok(Response::Stop { term, kill }) => {
                return Some(Input::Stop { term, kill: kill.into() });
            }
            Ok(Response::Error(refusal)) => self.disconnect(&refusal.message),
            Ok(_) => {}
            Err(error) => self.disconnect(&error),
        }
        None
    }

    pub(super) fn send(&mut self, message: &RunnerMessage) {
        if let Err(error) = write(&mut self.orders, message) {
            self.disconnect(&error);
        }
    }

    fn send_on_hold(&mut self, request: &Request) {
        if let Err(error) = write(&mut self.hold, request) {
            self.disconnect(&error);
        }
    }

    fn disconnect(&mut self, why: &dyn std::fmt::Display) {
        repeated(Level::Warn, format!("the service runner has lost the daemon: {why}"));
        let now = clock::now();
        (self.orders, self.hold, self.report, self.is_lost) = (None, None, None, true);
        if now.waited_since(self.lost_at) > RETRY_MAX * 20 {
            self.lost_at = now;
        }
        self.retry(now);
    }

    fn retry(&mut self, now: Moment) {
        self.next_attempt =
            Some(now.after((now.waited_since(self.lost_at) / 10).clamp(RETRY_MIN, RETRY_MAX)));
    }
}

fn write(
    stream: &mut Option<UnixStream>,
    message: &impl Serialize,
) -> Result<(), ControlFrameError> {
    stream.as_mut().map_or(Ok(()), |stream| control_frame::write(stream, message))
}
