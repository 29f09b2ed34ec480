//! The thread of the hardware watchdog in node.yaml: arms it before this node acts, pings it while
//! the node is healthy, and disarms it once nothing under mastership is alive.
//!
//! [`crate::workload::watchdog_policy`] decides when. The device is never touched under the
//! driver's lock. The thread takes that lock to see what it has to do, so a core that hangs gets no
//! pings.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

use log::Level;
use quorate_config::wire::codes::Code;
use quorate_protocol::types::Moment;
use quorate_system::clock;
use quorate_system::poll::{Deadline, Waker, wait_for_waker};
use quorate_system::watchdog_device::WatchdogDevice;

use crate::core::driver::Driver;
use crate::core::lease_holders::ActivationGate;
use crate::core::lease_holders::CoreState;
use crate::core::objections::{ObjectionSource, Objections};
use crate::events::DaemonEvent;
use crate::events::logger::repeated;
use crate::workload::watchdog_policy::{TIMEOUT_UNKNOWN, WatchdogAction, WatchdogPolicy};

/// The pause after the device failed to do what it was told.
const AGAIN_AFTER: Duration = Duration::from_millis(200);

/// The state of the hardware watchdog, for other threads.
#[derive(Debug)]
pub struct HardwareWatchdog {
    path: PathBuf,
    seen: Mutex<Seen>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Seen {
    is_armed: bool,
    is_for_good: bool,
    timeout: Option<Duration>,
}

impl HardwareWatchdog {
    /// The device at `path`, which has not been checked yet.
    pub fn new(path: PathBuf) -> Self {
        Self { path, seen: Mutex::default(), changed: Condvar::new() }
    }

    /// Whether it would reset this machine.
    pub(crate) fn is_armed(&self) -> bool {
        self.lock().is_armed
    }

    /// The text for `status`.
    pub fn describe(&self) -> String {
        let seen = self.lock();
        let state = if seen.is_armed { "armed" } else { "not armed" };
        let path = self.path.display();
        match seen.timeout {
            Some(timeout) => {
                let seconds = timeout.as_secs();
                format!("{state}; {path} resets this machine {seconds} s after the last ping")
            }
            None => format!("{state}; the timeout of {path} is unknown"),
        }
    }

    /// Waits until the device is disarmed, if it can be, at most `timeout`. Returns whether it is.
    pub(crate) fn await_disarmed(&self, timeout: Duration) -> bool {
        let seen = self.lock();
        let is_busy = |seen: &mut Seen| seen.is_armed && !seen.is_for_good;
        let waited = self.changed.wait_timeout_while(seen, timeout, is_busy);
        !waited.expect("a panic under the lock ends the process").0.is_armed
    }

    fn lock(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().expect("a panic under the lock ends the process")
    }
}

/// The state of the watchdog thread.
#[derive(Debug)]
pub(crate) struct WatchdogThread {
    reset: Arc<HardwareWatchdog>,
    driver: Arc<Driver>,
    objections: Arc<Objections>,
    waker: Arc<Waker>,
    policy: WatchdogPolicy,
    device: Option<WatchdogDevice>,
    /// Why the device cannot be used, as last reported.
    fault: Option<String>,
    is_known: bool,
}

impl WatchdogThread {
    /// From now on, this node acts only while the device is armed. Called before the first tick.
    ///
    /// # Errors
    /// The system has no file descriptor left.
    pub(crate) fn new(
        reset: Arc<HardwareWatchdog>,
        driver: Arc<Driver>,
        objections: Arc<Objections>,
    ) -> io::Result<Self> {
        let waker = Arc::new(Waker::new()?);
        driver.hold_back(ActivationGate::Watchdog, &waker);
        let policy = WatchdogPolicy::default();
        let device = None;
        let fault = None;
        Ok(Self { reset, driver, objections, waker, policy, device, fault, is_known: false })
    }

    /// Runs the thread; never returns.
    pub(crate) fn run(mut self) {
        loop {
            let core_state = self.driver.core_state();
            let now = clock::now();
            match self.policy.next_action(now, &core_state) {
                WatchdogAction::Idle(span) => self.pause(span),
                WatchdogAction::Inspect => self.inspect(now, &core_state),
                WatchdogAction::Arm => self.arm(now),
                WatchdogAction::Ping => self.ping(now),
                WatchdogAction::Grant(term) => self.driver.let_act(ActivationGate::Watchdog, term),
                WatchdogAction::Disarm => self.disarm(),
                WatchdogAction::End(term) => {
                    log::error!(
                        "giving up mastership: the hardware watchdog is not armed, or is \
                                 about to reset this machine"
                    );
                    self.driver.end_acting(term);
                }
            }
            self.show();
        }
    }

    fn pause(&self, span: Duration) {
        wait_for_waker(&self.waker, Deadline::after(span))
            .expect("our own eventfd can be waited for");
    }

    /// Checks whether the device can be armed, by arming it if that does no harm.
    fn inspect(&mut self, now: Moment, core_state: &CoreState) {
        let facts = match self.try_out(now) {
            Ok(facts) => facts,
            Err(fault) => return self.refuse(now, fault),
        };
        let timeout = facts.timeout.unwrap_or(TIMEOUT_UNKNOWN);
        self.policy.allow(now, timeout, facts.is_for_good);
        let mut seen = self.reset.lock();
        (seen.timeout, seen.is_for_good) = (facts.timeout, facts.is_for_good);
        drop(seen);
        self.objections.withdraw(ObjectionSource::Watchdog);
        if self.fault.take().is_some() {
            log::info!("{} can be armed", self.reset.path.display());
        }
        if !self.is_known && !self.policy.is_in_time(core_state) {
            log::warn!(
                "{} fires {} s after the last ping, or after twice that if the daemon dies in \
                 between, but a lease covers only {} ms: another node may act before it fires",
                self.reset.path.display(),
                timeout.as_secs(),
                core_state.reach.as_millis(),
            );
        }
        self.is_known = true;
    }

    /// Arms the device as a trial. One that cannot be disarmed then stays armed.
    fn try_out(&mut self, now: Moment) -> Result<quorate_system::watchdog_device::Facts, String> {
        let facts = quorate_system::watchdog_device::read_attributes(&self.reset.path)?;
        let is_unproven = self.policy.is_refused();
        match facts.is_armed {
            _ if !is_unproven => return Ok(facts),
            _ if facts.is_for_good => {}
            Some(true) => return Err("another program has armed it".into()),
            // If the kernel does not report whether it is armed, the first trial is the real one: a
            // device that a killed daemon left armed must not be disarmed.
            None if self.fault.is_none() => return Ok(facts),
            Some(false) | None => {}
        }
        let device = WatchdogDevice::arm(&self.reset.path).map_err(|error| error.to_string())?;
        if facts.is_for_good {
            self.device = Some(device);
            self.policy.pinged(now);
            return Ok(facts);
        }
        device.disarm().map(|()| facts).map_err(|(_, error)| error.to_string())
    }

    fn refuse(&mut self, now: Moment, fault: String) {
        self.policy.refuse(now);
        let message = format!("{} cannot be armed: {fault}", self.reset.path.display());
        self.objections.object(ObjectionSource::Watchdog, &message);
        if self.fault.as_ref() != Some(&fault) {
            self.driver.report_event(DaemonEvent::new(Code::WatchdogUnusable, message));
            self.fault = Some(fault);
        }
    }

    fn arm(&mut self, now: Moment) {
        match WatchdogDevice::arm(&self.reset.path) {
            Ok(device) => {
                self.device = Some(device);
                self.policy.pinged(now);
                log::info!("{} is armed", self.reset.path.display());
            }
            Err(error) => self.refuse(now, error.to_string()),
        }
    }

    fn ping(&mut self, now: Moment) {
        let device = self.device.as_ref().expect("only an armed device is pinged");
        match device.ping() {
            Ok(()) => self.policy.pinged(now),
            Err(error) => {
                self.policy.not_pinged();
                let path = self.reset.path.display();
                repeated(Level::Error, format!("cannot ping {path}: {error}"));
                self.pause(AGAIN_AFTER);
            }
        }
    }

    fn disarm(&mut self) {
        let device = self.device.take().expect("only an armed device is disarmed");
        match device.disarm() {
            Ok(()) => {
                self.policy.disarmed();
                log::info!("{} is disarmed", self.reset.path.display());
            }
            Err((device, error)) => {
                self.device = Some(device);
                let path = self.reset.path.display();
                repeated(Level::Error, format!("cannot disarm {path}: {error}"));
                self.pause(AGAIN_AFTER);
            }
        }
    }

    fn show(&self) {
        self.reset.lock().is_armed = self.policy.is_armed();
        self.reset.changed.notify_all();
    }
}
