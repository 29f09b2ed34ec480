//! The service runner's two connections to the daemon's control socket.
//!
//! One connection carries the daemon's orders and the runner's reports; see
//! [`quorate_wire::services`]. The other carries the master's lease; see
//! [`quorate_wire::run_session`]. If either fails, both are closed.
//!
//! | state | `orders` | `hold` | `next_attempt` | entered by |
//! |---|---|---|---|---|
//! | disconnected | `None` | `None` | `Some` | `new`, `disconnect`, or a failed `connect` |
//! | connected | `Some` | `None` | `None` | `connect` |
//! | ready for the lease | `Some` | `Some` | `None` | `DaemonOrder::Hold` |
//!
//! A runner that is exiting clears `next_attempt` while it is disconnected, and so never
//! reconnects. A message for a connection that is not open is dropped silently.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use log::Level;
use quorate_protocol::runner::effects::{DaemonOrder, Input};
use quorate_protocol::runner::lease::Limits;
use quorate_protocol::types::Moment;
use quorate_supervisor::handle::is_by_our_clocks;
use quorate_system::clock;
use quorate_system::logger::repeated;
use quorate_system::peer_credentials::Credentials;
use quorate_system::trusted_path::{Owners, volume};
use quorate_wire::control::{Request, Response};
use quorate_wire::control_frame::{self, ControlFrameError};
use quorate_wire::json::milliseconds;
use quorate_wire::run_session::{KeptRun, RunWhile, SpanReport};
use quorate_wire::services::{Holdings, RunnerMessage, RunnerOrder, RunnerReport, ServiceRequest};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::geteuid;
use rustix::time::Timespec;
use serde::Serialize;

/// The time limit for reading or writing one frame. It is short, because the runner is blocked in
/// the meantime.
const FRAME_WITHIN: Duration = Duration::from_millis(100);
/// The shortest delay between two connection attempts.
const RETRY_MIN: Duration = Duration::from_millis(10);
/// The longest delay between two connection attempts.
const RETRY_MAX: Duration = Duration::from_millis(250);
/// The minimum time between two resets of the reconnection backoff. Without this limit, a daemon
/// that keeps dropping the connection would always be retried at the fastest rate.
const NEW_SERIES_AFTER: Duration = RETRY_MAX.saturating_mul(20);

/// The runner's two connections to the daemon: one for orders and reports, and one for the lease.
#[derive(Debug)]
pub(super) struct DaemonLink {
    /// The path of the daemon's control socket.
    socket: PathBuf,
    /// The connection for the daemon's orders and the runner's reports.
    pub(super) orders: Option<UnixStream>,
    /// The connection over which the daemon grants, extends and ends the lease.
    pub(super) hold: Option<UnixStream>,
    /// Whether the daemon has answered on `hold`. Just before that, it lists the children of this
    /// process as unrelated to any program, so no supervisor of a program may exist earlier.
    pub(super) is_registered: bool,
    /// Whether the connections were lost and the state machine has not been notified yet.
    /// `disconnect` sets this flag, and `take_loss` clears it. A failed `connect` does not set it.
    is_lost: bool,
    /// When the current series of connection failures began. The retry delay grows with the time
    /// since then.
    lost_at: Moment,
    /// The last message that told the daemon how long a planned stop may take. It is sent on the
    /// lease connection, `hold`, and is kept so that `announce` can repeat it. Opening a new lease
    /// connection clears it.
    announcement: Option<KeptRun>,
    /// The last report that was sent to the currently connected daemon. It is kept so that
    /// `set_holdings` can send it again. While it is `None`, new holdings wait for the next report.
    report: Option<RunnerReport>,
    /// The resources that would have to be cleaned up if the runner died. They are sent as part of
    /// every report. Unlike `report`, they survive a disconnection, because they describe this
    /// machine and not what a daemon knows.
    holdings: Option<Holdings>,
    /// When to try to connect next, or `None` if no attempt is planned.
    pub(super) next_attempt: Option<Moment>,
}

impl DaemonLink {
    pub(super) fn new(socket: PathBuf) -> Self {
        let now = clock::now();
        Self {
            socket,
            orders: None,
            hold: None,
            is_registered: false,
            is_lost: false,
            lost_at: now,
            announcement: None,
            report: None,
            holdings: None,
            next_attempt: Some(now),
        }
    }

    /// Connects to the daemon if an attempt is due.
    ///
    /// Do not call this while the runner still holds a lease from an earlier daemon. When the
    /// runner connects, the new daemon assumes that the old lease is over (R80).
    pub(super) fn connect(&mut self, now: Moment) {
        let is_due = self.next_attempt.is_some_and(|at| now.may_have_reached(at));
        if !is_due {
            return;
        }
        self.next_attempt = None;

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

    /// Returns whether the connections were lost since the last call.
    pub(super) fn take_loss(&mut self) -> bool {
        std::mem::take(&mut self.is_lost)
    }

    /// Executes an order of the state machine that concerns the daemon.
    pub(super) fn execute(&mut self, order: DaemonOrder) {
        match order {
            DaemonOrder::EndLease { term } => self.send_on_hold(&Request::Gone { term }),
            // `Hold` opens the connection over which the daemon grants the lease. Ignore it until
            // the main connection to the daemon (`orders`) is open.
            DaemonOrder::Hold if self.orders.is_none() => {}
            DaemonOrder::Hold => {
                // Open the connection for the lease. `gathers: true` tells the daemon that this
                // process is a child subreaper, which means that even orphaned processes of the
                // services remain its descendants.
                match self.open(&Request::Hold { gathers: true, role: RunWhile::Master }) {
                    Ok(stream) => {
                        self.hold = Some(stream);
                        self.announcement = None;
                    }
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
                // Drop the report if no daemon is connected. It must not be kept for the next
                // daemon.
                self.report = if self.orders.is_some() { Some(report) } else { None };
                self.send_report();
            }
        }
    }

    /// Sets `holdings`, the resources that would have to be cleaned up if the runner died. Sends a
    /// report immediately if they have changed.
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

    /// Makes the daemon look for new supervisor processes. The daemon does that whenever it is told
    /// how long a planned stop may take, so this repeats the last such message (`announcement`).
    pub(super) fn announce(&mut self) {
        if let Some(kept) = self.announcement.clone() {
            self.send_on_hold(&Request::Kept(kept));
        }
    }

    /// Opens a connection to the daemon, and sends `request` as its first frame.
    fn open(&self, request: &Request) -> io::Result<UnixStream> {
        let mut stream = UnixStream::connect(&self.socket)?;
        refuse_impostor(&stream, &self.socket)?;
        stream.set_read_timeout(Some(FRAME_WITHIN))?;
        stream.set_write_timeout(Some(FRAME_WITHIN))?;
        control_frame::write(&mut stream, request).map_err(io::Error::other)?;
        Ok(stream)
    }

    /// Reads one order from the daemon. The `orders` connection must be readable.
    pub(super) fn receive_order(&mut self) -> Option<RunnerOrder> {
        match control_frame::read_response(self.orders.as_mut()?) {
            Ok(Response::Runner { order }) => return Some(order),
            Ok(Response::Error(refusal)) => self.disconnect(&refusal.message),
            // Other responses do not concern the runner.
            Ok(_) => {}
            Err(error) => self.disconnect(&error),
        }
        None
    }

    /// Reads one message about the lease, if one has arrived. Does not wait for a message.
    pub(super) fn receive_lease(&mut self) -> Option<Input> {
        let mut hold = [PollFd::from_borrowed_fd(self.hold.as_ref()?.as_fd(), PollFlags::IN)];
        // If the poll fails, usually with `EINTR`, the message is read in the next round.
        let ready_count = poll(&mut hold, Some(&Timespec::default())).ok()?;
        if ready_count == 0 {
            return None;
        }

        let limits = |span: SpanReport| Limits { until: span.until.into(), kill: span.kill.into() };
        // After an error, `disconnect` takes this back.
        self.is_registered = true;
        match control_frame::read_response(self.hold.as_mut()?) {
            // The deadlines of a lease are meaningless unless both processes read the same clocks.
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

    /// Closes both connections, and schedules the next connection attempt.
    fn disconnect(&mut self, why: &dyn std::fmt::Display) {
        // A daemon that stops in good order removes its socket first.
        let level = if self.socket.exists() { Level::Warn } else { Level::Debug };
        repeated(level, format!("the service runner has lost the daemon: {why}"));
        let now = clock::now();
        self.orders = None;
        self.hold = None;
        self.is_registered = false;
        self.report = None;
        self.is_lost = true;

        // The reconnection delay grows with the time since `lost_at`, so setting that field resets
        // the delay. Do that at most once per `NEW_SERIES_AFTER`, so that a daemon which keeps
        // disconnecting is not always retried at the fastest rate.
        if now.waited_since(self.lost_at) > NEW_SERIES_AFTER {
            self.lost_at = now;
        }
        self.retry(now);
    }

    /// Schedules the next connection attempt. The delay is a tenth of the time since the connection
    /// was lost, within fixed bounds.
    fn retry(&mut self, now: Moment) {
        let delay = (now.waited_since(self.lost_at) / 10).clamp(RETRY_MIN, RETRY_MAX);
        self.next_attempt = Some(now.after(delay));
    }
}

/// Fails if `socket` lies on a volume that others can change, and one of them listens there. Such a
/// server could grant leases, and so make the services run (R303).
fn refuse_impostor(stream: &UnixStream, socket: &Path) -> io::Result<()> {
    let server = Credentials::of_peer(stream)?.user;
    if server == 0 || server == geteuid().as_raw() {
        return Ok(());
    }

    // A daemon without privileges may own a mounted directory for its socket.
    match volume::shared_top_of(socket, Owners::of_this_process()) {
        Some(top) if top.metadata()?.uid() != server => {
            Err(io::Error::other(format!("user {server} listens there")))
        }
        Some(_) | None => Ok(()),
    }
}

/// Writes `message` to `stream`. Does nothing if the connection is not open.
fn write(
    stream: &mut Option<UnixStream>,
    message: &impl Serialize,
) -> Result<(), ControlFrameError> {
    stream.as_mut().map_or(Ok(()), |stream| control_frame::write(stream, message))
}
