//! Access to a hardware watchdog: arming, pinging and disarming the device, and reading its
//! attributes from sysfs without opening it.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{Access, Mode, OFlags};

/// The sysfs directory that holds the attributes of each watchdog.
const SYSFS_DIRECTORY: &str = "/sys/class/watchdog";
/// The major and minor number of `/dev/watchdog`, which is the legacy alias of the first watchdog.
const LEGACY_DEVICE: (u32, u32) = (10, 130);
/// The byte that is written to ping the watchdog. Any byte other than `MAGIC` would do.
const PING: &[u8] = b".";
/// The byte that disarms the watchdog if it is written just before the device is closed.
const MAGIC: &[u8] = b"V";

/// The attributes of a watchdog device, as sysfs reports them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Facts {
    /// The watchdog's timeout, if the kernel reports it.
    pub timeout: Option<Duration>,
    /// Whether the watchdog cannot be disarmed once it is armed (`nowayout`).
    pub is_for_good: bool,
    /// Whether the watchdog is armed, if the kernel reports that.
    pub is_armed: Option<bool>,
}

/// Reads the attributes of the watchdog at `path`. The device is not opened, because that would arm
/// it.
pub fn read_attributes(path: &Path) -> Result<Facts, String> {
    let found = fs::metadata(path).map_err(|error| error.to_string())?;
    // Also accept a FIFO in place of a device, although it has no attributes in sysfs.
    let kind = found.file_type();
    if !kind.is_char_device() && !kind.is_fifo() {
        return Err("no device".into());
    }
    rustix::fs::access(path, Access::WRITE_OK).map_err(|errno| errno.to_string())?;

    let number = (rustix::fs::major(found.rdev()), rustix::fs::minor(found.rdev()));
    let directory = match number {
        LEGACY_DEVICE => Path::new(SYSFS_DIRECTORY).join("watchdog0"),
        (major, minor) => PathBuf::from(format!("/sys/dev/char/{major}:{minor}")),
    };
    let read = |name: &str| if kind.is_char_device() { attribute(&directory, name) } else { None };

    Ok(Facts {
        timeout: read("timeout").and_then(|text| text.parse().ok()).map(seconds),
        is_for_good: read("nowayout").is_some_and(|text| text == "1"),
        is_armed: read("state").map(|text| text == "active"),
    })
}

/// Converts a timeout in seconds, as read from sysfs, to a `Duration` of at least one second.
fn seconds(count: u64) -> Duration {
    Duration::from_secs(count.max(1))
}

/// Reads one sysfs attribute. Returns `None` if it is missing, because not every kernel has all
/// attributes.
fn attribute(directory: &Path, name: &str) -> Option<String> {
    fs::read_to_string(directory.join(name)).ok().map(|text| text.trim().to_owned())
}

/// An open, and therefore armed, watchdog. If it is dropped without `disarm`, the watchdog fires
/// after its timeout.
#[derive(Debug)]
pub struct WatchdogDevice(OwnedFd);

impl WatchdogDevice {
    /// Opens the watchdog at `path`, which arms it, and sends the first ping.
    pub fn arm(path: &Path) -> io::Result<Self> {
        let flags = OFlags::WRONLY | OFlags::NONBLOCK | OFlags::CLOEXEC | OFlags::NOCTTY;
        let device = Self(rustix::fs::open(path, flags, Mode::empty())?);
        device.ping()?;
        Ok(device)
    }

    /// Pings the device, which restarts its timeout.
    pub fn ping(&self) -> io::Result<()> {
        Ok(rustix::io::write(&self.0, PING).map(drop)?)
    }

    /// Disarms and closes the watchdog.
    ///
    /// # Errors
    /// If the write fails, returns the device, which is still armed, together with the error.
    pub fn disarm(self) -> Result<(), (Self, io::Error)> {
        match rustix::io::write(&self.0, MAGIC) {
            Ok(_) => Ok(()),
            Err(errno) => Err((self, errno.into())),
        }
    }
}

/// Returns whether a watchdog with this `timeout` is certain to fire within `reach` after the
/// daemon's last ping.
pub fn fits(timeout: Duration, reach: Duration) -> bool {
    fires_within(timeout) <= reach
}

/// Returns the longest possible time from the daemon's last ping until the watchdog fires, which is
/// twice the timeout.
///
/// In the worst case, the daemon hangs for almost one timeout and then dies. The kernel pings the
/// device once more when it closes it, so a second full timeout follows.
pub fn fires_within(timeout: Duration) -> Duration {
    timeout.saturating_mul(2)
}
