//! sd_notify(3): reports the daemon's state to systemd, or to another service manager with the same
//! protocol. A send takes at most a second.
//!
//! | message | sent when |
//! |---|---|
//! | `STATUS=`, `EXTEND_TIMEOUT_USEC=` | programs of an earlier mastership are still being ended |
//! | `READY=1` | peers and local programs can connect; a majority is not needed |
//! | `STATUS=` | the one-line status of this node changes |
//! | `WATCHDOG=1` | the election loop runs, as in `GET /liveness`; four times per timeout |
//! | `RELOADING=1` | node.yaml is read again; `READY=1` follows, whatever it contains |
//! | `STOPPING=1` | mastership is being handed over, with the longest time that this takes |
//!
//! Programs that the daemon starts cannot send such messages: supervisors, hooks and probes get an
//! environment of their own, without the name of the socket.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::RecvTimeoutError;
use quorate_config::wire::words::Vocabulary;
use quorate_protocol::status::Status;
use quorate_system::clock;
use quorate_system::thread::spawn;

use crate::core::driver::Driver;
use crate::http::role_check::{ProbeQuestion, ProbeSnapshot};

/// The daemon is ready.
const READY: &str = "READY=1";
/// How long the service manager may take to accept a message.
const PATIENCE: Duration = Duration::from_secs(1);
/// The interval between checks if nothing happens and there is no watchdog.
const POLL_EVERY: Duration = Duration::from_secs(60);
/// How often a sign of life is sent per timeout.
const BEATS: u32 = 4;

/// The service manager that started this daemon, if it accepts messages.
#[derive(Debug)]
pub struct Supervisor {
    line: Option<Line>,
    /// Its watchdog timeout, after which it ends a silent daemon.
    watchdog: Option<Duration>,
}

#[derive(Debug)]
struct Line {
    socket: UnixDatagram,
    address: SocketAddr,
}

impl Supervisor {
    /// The service manager in the environment, which `variable` reads. One that cannot be reached
    /// is logged and ignored.
    pub fn named(variable: impl Fn(&str) -> Option<OsString>) -> Self {
        let line = variable("NOTIFY_SOCKET").filter(|name| !name.is_empty()).and_then(|name| {
            let refused = |error| {
                log::warn!(
                    "NOTIFY_SOCKET {}: {error}; the service manager will not be notified",
                    name.display()
                );
            };
            Line::to(&name).map_err(refused).ok()
        });
        Self { line, watchdog: watchdog(variable) }
    }

    /// Reports that the daemon is ready, and from now on the state of `driver`.
    pub fn ready(&self, driver: &Arc<Driver>) -> io::Result<()> {
        let Some(line) = &self.line else { return Ok(()) };
        if let Err(error) = line.send(READY) {
            log::warn!("cannot notify the service manager that the daemon is ready: {error}");
        }
        let line = line.copy()?;
        let driver = Arc::clone(driver);
        let watchdog = self.watchdog;
        spawn("notify", move || serve(&line, &driver, watchdog)).map(drop)
    }

    /// Reports that the daemon is not ready yet, because of `words`, and may not be for `timeout`.
    pub fn waiting(&self, words: &str, timeout: Duration) {
        self.notify(&format!("STATUS={words}\nEXTEND_TIMEOUT_USEC={}", timeout.as_micros()));
    }

    /// Reports that node.yaml is being read again. The timestamp lets systemd match the message to
    /// its signal.
    pub(crate) fn reloading(&self) {
        self.notify(&format!("RELOADING=1\nMONOTONIC_USEC={}", clock::monotonic_us()));
    }

    /// Reports that it has been read, and applied or rejected.
    pub(crate) fn reloaded(&self) {
        self.notify(READY);
    }

    /// Reports that the daemon is ending, which takes at most `timeout`.
    pub fn leaving(&self, timeout: Duration) {
        let extra = timeout.as_micros();
        self.notify(&format!("STOPPING=1\nEXTEND_TIMEOUT_USEC={extra}"));
    }

    fn notify(&self, words: &str) {
        self.line.iter().for_each(|line| line.notify(words));
    }
}

/// The watchdog timeout, if there is one for this process.
fn watchdog(variable: impl Fn(&str) -> Option<OsString>) -> Option<Duration> {
    let number = |name| variable(name)?.to_str()?.parse::<u64>().ok();
    let is_meant = number("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
    let limit = number("WATCHDOG_USEC").filter(|limit| is_meant && *limit > 0);
    limit.map(Duration::from_micros)
}

impl Line {
    fn to(name: &OsStr) -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(PATIENCE))?;
        Ok(Self { socket, address: address(name)? })
    }

    fn copy(&self) -> io::Result<Self> {
        Ok(Self { socket: self.socket.try_clone()?, address: self.address.clone() })
    }

    fn send(&self, words: &str) -> io::Result<()> {
        self.socket.send_to_addr(words.as_bytes(), &self.address).map(drop)
    }

    fn notify(&self, words: &str) {
        if let Err(error) = self.send(words) {
            log::debug!("cannot send {words:?} to the service manager: {error}");
        }
    }
}

/// A path, or an abstract name after `@`.
fn address(name: &OsStr) -> io::Result<SocketAddr> {
    match name.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name),
        [b'/', ..] => SocketAddr::from_pathname(name),
        _ => Err(io::Error::new(io::ErrorKind::InvalidInput, "neither a path nor @ and a name")),
    }
}

/// Reports the node's state, and signs of life while it is alive; never returns.
fn serve(line: &Line, driver: &Driver, watchdog: Option<Duration>) {
    let (_, mut news) = driver.follow_events();
    let pause = watchdog.map_or(POLL_EVERY, |limit| limit / BEATS);
    let mut told = String::new();
    let mut turns = 0;
    loop {
        // A core that is late but has completed a step since the last check is slow, not dead.
        let ended = driver.loop_progress().marks().ended;
        let lives =
            ended != turns || ProbeSnapshot::of(driver).answer(ProbeQuestion::Liveness).is_yes;
        if watchdog.is_some() && lives {
            line.notify("WATCHDOG=1");
        }
        turns = ended;
        let words = in_short(&driver.status());
        if words != told {
            line.notify(&format!("STATUS={words}"));
            told = words;
        }
        // An event arrives before its effect is visible without the lock.
        if let Err(RecvTimeoutError::Disconnected) = news.next(pause, clock::wall_text) {
            return;
        }
    }
}

/// A node's status in a few words, for a list of many services.
pub(crate) fn in_short(status: &Status) -> String {
    let role = status.current_role.word();
    let whose = match &status.master {
        Some(master) if master.id != status.node => format!(" of {}", master.id),
        Some(_) => String::new(),
        None => ", no master".to_owned(),
    };
    let quorum = if status.quorum_have >= status.quorum_need { "" } else { ", no quorum" };
    format!("{role}{whose}, term {}{quorum}", status.term.0)
}
