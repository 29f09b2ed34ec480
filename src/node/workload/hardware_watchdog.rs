//! The thread that operates the hardware watchdog configured in node.yaml. It arms the device
//! before this node acts as master, pings it while the node is healthy, and disarms it once all of
//! the master's processes have exited. [`crate::workload::watchdog_policy`] decides when each of
//! these happens.
//!
//! To read the state of the election loop (the *core*), the thread takes that loop's lock. If the
//! loop hangs while holding the lock, the pings therefore stop. The thread releases the lock before
//! it accesses the device.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

use log::Level;
use quorate_protocol::types::Moment;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::clock;
use quorate_system::logger::repeated;
use quorate_system::poll::{Deadline, Waker, wait_for_waker};
use quorate_system::watchdog_device::{WatchdogDevice, fits};
use quorate_wire::codes::Code;
use quorate_wire::findings::Finding;

use crate::core::driver::Driver;
use crate::core::objections::{ObjectionSource, Objections};
use crate::core::tenants::ActivationGate;
use crate::workload::watchdog_policy::{TIMEOUT_UNKNOWN, WatchdogAction, WatchdogPolicy};

/// The pause before a failed ping or disarm is retried.
const AGAIN_AFTER: Duration = Duration::from_millis(200);

/// The state of the hardware watchdog, which the watchdog thread publishes for other threads.
#[derive(Debug)]
pub struct HardwareWatchdog {
    path: PathBuf,
    device_state: Mutex<DeviceState>,
    /// Notified whenever the watchdog thread publishes `device_state`.
    changed: Condvar,
}

#[derive(Debug, Default)]
struct DeviceState {
    is_armed: bool,
    /// Whether the device cannot be disarmed once it is armed (`nowayout`).
    is_for_good: bool,
    /// The timeout of the device, if the kernel reports it.
    timeout: Option<Duration>,
    /// Whether a check of the device has succeeded, so that the other fields are known.
    was_inspected: bool,
}

impl HardwareWatchdog {
    /// Creates the state for the device at `path`. The device is not accessed yet.
    pub fn new(path: PathBuf) -> Self {
        Self { path, device_state: Mutex::default(), changed: Condvar::new() }
    }

    /// Returns whether the device is armed, so that it resets this machine unless it is pinged.
    pub(crate) fn is_armed(&self) -> bool {
        self.lock().is_armed
    }

    /// Returns the description of the watchdog that `quorate status` shows.
    pub fn describe(&self) -> String {
        let device_state = self.lock();
        let state = if device_state.is_armed { "armed" } else { "not armed" };
        let path = self.path.display();

        match device_state.timeout {
            Some(timeout) => {
                let seconds = timeout.as_secs();
                format!("{state}; {path} resets this machine {seconds} s after the last ping")
            }
            None => format!("{state}; the timeout of {path} is unknown"),
        }
    }

    /// Returns a finding if the device on `node` may fire later than `reach` after the last ping,
    /// when another node can be master. The device is used nevertheless.
    pub(crate) fn lateness(&self, node: &str, reach: Duration) -> Option<Finding> {
        let device_state = self.lock();
        let timeout = device_state.timeout.unwrap_or(TIMEOUT_UNKNOWN);
        if !device_state.was_inspected || fits(timeout, reach) {
            return None;
        }

        let message = format!("the watchdog of {node} could reset it too late");
        let detail = format!(
            ": {} may need twice its timeout of {} s, but a lease covers only {} ms",
            self.path.display(),
            timeout.as_secs(),
            reach.as_millis()
        );
        let advice = "shorten its timeout, or raise dead_after; see timing.md";
        Some(Finding::risk(Code::WatchdogLate, message, advice).with_detail(&detail))
    }

    /// Waits up to `timeout` for the device to be disarmed, and returns whether it is. Returns at
    /// once if the device cannot be disarmed.
    pub(crate) fn await_disarmed(&self, timeout: Duration) -> bool {
        let device_state = self.lock();
        let must_wait =
            |device_state: &mut DeviceState| device_state.is_armed && !device_state.is_for_good;
        let waited = self.changed.wait_timeout_while(device_state, timeout, must_wait);
        let (device_state, _) = waited.expect("a panic under the lock ends the process");
        !device_state.is_armed
    }

    fn lock(&self) -> MutexGuard<'_, DeviceState> {
        self.device_state.lock().expect("a panic under the lock ends the process")
    }
}

/// The state of the watchdog thread.
///
/// `device` is `Some` exactly while `policy.is_armed()` is true. `publish_state` copies that value
/// to `DeviceState::is_armed` after each action.
///
/// `refuse` sets both `policy.is_refused()` and `fault`, and a successful `inspect` clears both:
///
/// | `policy.is_refused()` | `fault` | meaning |
/// |---|---|---|
/// | true | `None` | the device has not been checked yet |
/// | true | set | the last check, or the last attempt to arm the device, has failed |
/// | false | `None` | the device has passed its last check |
#[derive(Debug)]
pub(crate) struct WatchdogThread {
    watchdog: Arc<HardwareWatchdog>,
    driver: Arc<Driver>,
    /// The reasons why this node should not be master. An unusable device adds one.
    objections: Arc<Objections>,
    /// The driver triggers this waker when the phase of the mastership changes.
    waker: Arc<Waker>,
    policy: WatchdogPolicy,
    /// The open device, while it is armed.
    device: Option<WatchdogDevice>,
    /// Why the device cannot be used, as last reported.
    fault: Option<String>,
}

impl WatchdogThread {
    /// Creates the thread's state, and registers it with the driver so that this node acts as
    /// master only while the device is armed. Must be called before the driver's first tick.
    ///
    /// # Errors
    /// The system has no file descriptor left.
    pub(crate) fn new(
        watchdog: Arc<HardwareWatchdog>,
        driver: Arc<Driver>,
        objections: Arc<Objections>,
    ) -> io::Result<Self> {
        let waker = Arc::new(Waker::new()?);
        driver.add_gate(ActivationGate::Watchdog, &waker);

        Ok(Self {
            watchdog,
            driver,
            objections,
            waker,
            policy: WatchdogPolicy::default(),
            device: None,
            fault: None,
        })
    }

    /// Runs the thread; never returns.
    pub(crate) fn run(mut self) {
        loop {
            let core_state = self.driver.core_state();
            let now = clock::now();
            match self.policy.next_action(now, &core_state) {
                WatchdogAction::Idle(span) => self.pause(span),
                WatchdogAction::Inspect => self.inspect(now),
                WatchdogAction::Arm => self.arm(now),
                WatchdogAction::Ping => self.ping(now),
                WatchdogAction::Grant(term) => {
                    self.driver.open_gate(ActivationGate::Watchdog, term)
                }
                WatchdogAction::Disarm => self.disarm(),
                WatchdogAction::End(term) => {
                    log::error!(
                        "giving up mastership: the hardware watchdog is not armed, or is \
                                 about to reset this machine"
                    );
                    self.driver.end_acting(term);
                }
            }

            self.publish_state();
        }
    }

    /// Sleeps for `span`, or until the driver wakes this thread.
    fn pause(&self, span: Duration) {
        wait_for_waker(&self.waker, Deadline::after(span))
            .expect("our own eventfd can be waited for");
    }

    /// Checks whether the device can be armed, and passes the result to the policy.
    fn inspect(&mut self, now: Moment) {
        let facts = match self.try_out(now) {
            Ok(facts) => facts,
            Err(fault) => return self.refuse(now, fault),
        };

        let timeout = facts.timeout.unwrap_or(TIMEOUT_UNKNOWN);
        self.policy.allow(now, timeout, facts.is_for_good);

        let mut device_state = self.watchdog.lock();
        device_state.timeout = facts.timeout;
        device_state.was_inspected = true;
        device_state.is_for_good = facts.is_for_good;
        drop(device_state);

        self.objections.withdraw(ObjectionSource::Watchdog);
        if self.fault.take().is_some() {
            log::info!("{} can be armed", self.watchdog.path.display());
        }
    }

    /// Reads the attributes of the device. Unless the device is already known to work, also arms
    /// and disarms it as a trial. A device that cannot be disarmed stays armed afterwards.
    fn try_out(&mut self, now: Moment) -> Result<quorate_system::watchdog_device::Facts, String> {
        let facts = quorate_system::watchdog_device::read_attributes(&self.watchdog.path)?;

        let is_known_to_work = !self.policy.is_refused();
        if is_known_to_work {
            return Ok(facts);
        }

        // The trial below arms the device and then disarms it. If another process has armed the
        // device, the trial would switch its watchdog off, so check for that first. The check is
        // not needed if the device can never be disarmed (`is_for_good`).
        if !facts.is_for_good {
            match facts.is_armed {
                Some(true) => return Err("another program has armed it".into()),
                // The kernel does not say whether the device is armed. A killed daemon may have
                // left it armed, so that a reset of the machine is pending. The trial would disarm
                // the device, and cancel that reset. So skip the trial and assume that the device
                // works, unless it has failed before.
                None if self.fault.is_none() => return Ok(facts),
                Some(false) | None => {}
            }
        }

        let device = WatchdogDevice::arm(&self.watchdog.path).map_err(|error| error.to_string())?;
        if facts.is_for_good {
            self.device = Some(device);
            self.policy.pinged(now);
            return Ok(facts);
        }

        device.disarm().map(|()| facts).map_err(|(_, error)| error.to_string())
    }

    /// Records that the device cannot be armed, which makes this node unfit to be master. Reports
    /// an event if the reason has changed.
    fn refuse(&mut self, now: Moment, fault: String) {
        self.policy.refuse(now);
        let message = format!("{} cannot be armed: {fault}", self.watchdog.path.display());
        self.objections.raise(ObjectionSource::Watchdog, &message);

        if self.fault.as_ref() != Some(&fault) {
            self.driver.report_event(DaemonEvent::new(Code::WatchdogUnusable, message));
            self.fault = Some(fault);
        }
    }

    fn arm(&mut self, now: Moment) {
        match WatchdogDevice::arm(&self.watchdog.path) {
            Ok(device) => {
                self.device = Some(device);
                self.policy.pinged(now);
                log::info!("{} is armed", self.watchdog.path.display());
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
                let path = self.watchdog.path.display();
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
                log::info!("{} is disarmed", self.watchdog.path.display());
            }
            Err((device, error)) => {
                self.device = Some(device);
                let path = self.watchdog.path.display();
                repeated(Level::Error, format!("cannot disarm {path}: {error}"));
                self.pause(AGAIN_AFTER);
            }
        }
    }

    /// Makes the armed state visible to other threads, and wakes those in `await_disarmed`.
    fn publish_state(&self) {
        self.watchdog.lock().is_armed = self.policy.is_armed();
        self.watchdog.changed.notify_all();
    }
}
