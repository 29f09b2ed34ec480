//! Reports the daemon's state to systemd, or to another service manager that supports the
//! sd_notify(3) protocol. Sending a message takes at most one second.
//!
//! | message | when it is sent |
//! |---|---|
//! | `STATUS=`, `EXTEND_TIMEOUT_USEC=` | while waiting for programs to stop that this node ran as master |
//! | `READY=1` | once peers and local programs can connect, even without a majority or a cluster |
//! | `STATUS=` | whenever the one-line status of this node changes |
//! | `WATCHDOG=1` | four times per watchdog timeout, while the election loop is alive (see `GET /liveness`) |
//! | `RELOADING=1` | before node.yaml is read again; `READY=1` follows, even if the file is invalid |
//! | `STOPPING=1` | at shutdown, with the maximum time that handing over mastership may take |
//!
//! Programs that the daemon starts cannot send such messages, because supervisors, hooks and probes
//! get their own environment without `NOTIFY_SOCKET`.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::RecvTimeoutError;
use quorate_protocol::status::Status;
use quorate_system::clock;
use quorate_system::thread::spawn;
use quorate_wire::words::Vocabulary;

use crate::core::driver::Driver;
use crate::http::role_check::{ProbeQuestion, ProbeSnapshot};

/// The message that reports that the daemon is ready.
const READY: &str = "READY=1";
/// How long the service manager may take to accept a message.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between status checks if no event occurs and no watchdog is configured.
const POLL_EVERY: Duration = Duration::from_mins(1);
/// How many `WATCHDOG=1` messages are sent per watchdog timeout.
const PINGS_PER_TIMEOUT: u32 = 4;

/// The service manager that started this daemon. If it does not accept notifications, all methods
/// do nothing.
#[derive(Debug)]
pub struct ServiceManager {
    socket: Option<NotifySocket>,
    /// The service manager's watchdog timeout. The daemon is killed if it sends no `WATCHDOG=1` for
    /// this long.
    watchdog: Option<Duration>,
}

#[derive(Debug)]
struct NotifySocket {
    socket: UnixDatagram,
    address: SocketAddr,
}

impl ServiceManager {
    /// Finds the service manager through the environment, which is read with `variable`. If
    /// `NOTIFY_SOCKET` is unusable, a warning is logged and no notifications are sent.
    pub fn from_environment(variable: impl Fn(&str) -> Option<OsString>) -> Self {
        let name = variable("NOTIFY_SOCKET").filter(|name| !name.is_empty());
        let socket = name.and_then(|name| match NotifySocket::to(&name) {
            Ok(socket) => Some(socket),
            Err(error) => {
                log::warn!(
                    "NOTIFY_SOCKET {}: {error}; the service manager will not be notified",
                    name.display()
                );
                None
            }
        });
        Self { socket, watchdog: watchdog(variable) }
    }

    /// Reports that the daemon is ready, and starts a thread that keeps reporting the state of
    /// `driver`.
    pub fn ready(&self, driver: &Arc<Driver>) -> io::Result<()> {
        let Some(socket) = &self.socket else { return Ok(()) };
        if let Err(error) = socket.send(READY) {
            log::warn!("cannot notify the service manager that the daemon is ready: {error}");
        }

        let socket = socket.copy()?;
        let driver = Arc::clone(driver);
        let watchdog = self.watchdog;
        spawn("notify", move || serve(&socket, &driver, watchdog)).map(drop)
    }

    /// Reports `status` as the reason why the daemon is waiting, and extends the service manager's
    /// timeout by `timeout`.
    pub fn waiting(&self, status: &str, timeout: Duration) {
        self.notify(&format!("STATUS={status}\nEXTEND_TIMEOUT_USEC={}", timeout.as_micros()));
    }

    /// Reports that the daemon is alive and waits for the nodes of `--peers`. It counts as ready,
    /// because neither a boot nor a script that starts one node after another may wait with it.
    pub(crate) fn gathering(&self, status: &str) {
        self.notify(&format!("{READY}\nWATCHDOG=1\nSTATUS={status}"));
    }

    /// Reports that node.yaml is being reloaded. The timestamp lets systemd match the message to
    /// the reload signal that it sent.
    pub(crate) fn reloading(&self) {
        self.notify(&format!("RELOADING=1\nMONOTONIC_USEC={}", clock::monotonic_us()));
    }

    /// Reports that the reload has finished, whether node.yaml was applied or rejected.
    pub(crate) fn reloaded(&self) {
        self.notify(READY);
    }

    /// Reports that the daemon is shutting down, which takes at most `timeout`.
    pub fn leaving(&self, timeout: Duration) {
        let extra = timeout.as_micros();
        self.notify(&format!("STOPPING=1\nEXTEND_TIMEOUT_USEC={extra}"));
    }

    fn notify(&self, message: &str) {
        if let Some(socket) = &self.socket {
            socket.notify(message);
        }
    }
}

/// Returns the watchdog timeout, if the environment sets one for this process.
fn watchdog(variable: impl Fn(&str) -> Option<OsString>) -> Option<Duration> {
    let number = |name| variable(name)?.to_str()?.parse::<u64>().ok();
    let is_for_this_process =
        number("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
    let timeout_us = number("WATCHDOG_USEC")?;
    (is_for_this_process && timeout_us > 0).then(|| Duration::from_micros(timeout_us))
}

impl NotifySocket {
    fn to(name: &OsStr) -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(SEND_TIMEOUT))?;
        Ok(Self { socket, address: address(name)? })
    }

    fn copy(&self) -> io::Result<Self> {
        Ok(Self { socket: self.socket.try_clone()?, address: self.address.clone() })
    }

    fn send(&self, message: &str) -> io::Result<()> {
        self.socket.send_to_addr(message.as_bytes(), &self.address).map(drop)
    }

    /// Sends `message`, and only logs a failure.
    fn notify(&self, message: &str) {
        if let Err(error) = self.send(message) {
            log::debug!("cannot send {message:?} to the service manager: {error}");
        }
    }
}

/// Parses the value of `NOTIFY_SOCKET`, which is an absolute path or `@` followed by an abstract
/// socket name.
fn address(name: &OsStr) -> io::Result<SocketAddr> {
    match name.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name),
        [b'/', ..] => SocketAddr::from_pathname(name),
        _ => Err(io::Error::new(io::ErrorKind::InvalidInput, "neither a path nor @ and a name")),
    }
}

/// Sends `STATUS=` whenever the node's status changes, and `WATCHDOG=1` while the election loop is
/// alive. Runs for the rest of the daemon's life.
fn serve(socket: &NotifySocket, driver: &Driver, watchdog: Option<Duration>) {
    let (_, mut events) = driver.follow_events();
    let pause = watchdog.map_or(POLL_EVERY, |limit| limit / PINGS_PER_TIMEOUT);
    let mut sent_status = String::new();
    let mut previous_ended = 0;

    loop {
        // The election loop counts as alive if it has completed a step since the last check, even
        // if it is running late.
        let ended = driver.loop_progress().marks().ended;
        let is_alive = ended != previous_ended
            || ProbeSnapshot::of(driver).answer(ProbeQuestion::Liveness).is_yes;
        if watchdog.is_some() && is_alive {
            socket.notify("WATCHDOG=1");
        }
        previous_ended = ended;

        let status = status_summary(&driver.status());
        if status != sent_status {
            socket.notify(&format!("STATUS={status}"));
            sent_status = status;
        }

        // Wait for the next event, and then read the status again. The loop has to use
        // `driver.status()` for that, because the driver's cheaper lock-free snapshot may not
        // reflect the event yet.
        if let Err(RecvTimeoutError::Disconnected) = events.next(pause, clock::wall_text) {
            return;
        }
    }
}

/// Returns a short summary of the node's status for the service manager's list of services, for
/// example "follower of alpha, term 3".
pub(crate) fn status_summary(status: &Status) -> String {
    let role = status.current_role.word();
    let master_suffix = match &status.master {
        Some(master) if master.id != status.node => format!(" of {}", master.id),
        Some(_) => String::new(),
        None => ", no master".to_owned(),
    };
    let quorum = if status.quorum_have >= status.quorum_need { "" } else { ", no quorum" };
    format!("{role}{master_suffix}, term {}{quorum}", status.term.0)
}
