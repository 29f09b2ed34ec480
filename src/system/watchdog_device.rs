//! The hardware watchdog device, and what the kernel reports about one that is not open.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{Access, Mode, OFlags};

/// The directory with the attributes of each watchdog.
const SYSTEM: &str = "/sys/class/watchdog";
/// The device number of `/dev/watchdog`, the old name of the first watchdog.
const OLD_NAME: (u32, u32) = (10, 130);
/// Any byte except the magic one.
const PET: &[u8] = b".";
/// Written before the close, this byte disarms the device.
const MAGIC: &[u8] = b"V";

/// What the kernel reports about a device.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Facts {
    /// Its timeout, if that is known.
    pub timeout: Option<Duration>,
    /// Whether it cannot be disarmed.
    pub is_for_good: bool,
    /// Whether it is armed, if that is known.
    pub is_armed: Option<bool>,
}

/// Reads the attributes of the watchdog at `path` without opening it.
pub fn read_attributes(path: &Path) -> Result<Facts, String> {
    let found = fs::metadata(path).map_err(|error| error.to_string())?;
    let kind = found.file_type();
    if !kind.is_char_device() && !kind.is_fifo() {
        return Err("no device".into());
    }
    rustix::fs::access(path, Access::WRITE_OK).map_err(|errno| errno.to_string())?;
    let number = (rustix::fs::major(found.rdev()), rustix::fs::minor(found.rdev()));
    let place = match number {
        OLD_NAME => Path::new(SYSTEM).join("watchdog0"),
        (major, minor) => PathBuf::from(format!("/sys/dev/char/{major}:{minor}")),
    };
    let tell = |name: &str| kind.is_char_device().then(|| attribute(&place, name)).flatten();
    Ok(Facts {
        timeout: tell("timeout").and_then(|text| text.parse().ok()).map(seconds),
        is_for_good: tell("nowayout").is_some_and(|text| text == "1"),
        is_armed: tell("state").map(|text| text == "active"),
    })
}

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count.max(1))
}

/// One attribute; not every kernel has all of them.
fn attribute(place: &Path, name: &str) -> Option<String> {
    fs::read_to_string(place.join(name)).ok().map(|text| text.trim().to_owned())
}

/// An open watchdog, which is armed. If it is dropped, it fires.
#[derive(Debug)]
pub struct WatchdogDevice(OwnedFd);

impl WatchdogDevice {
    /// Opens and arms it.
    pub fn arm(path: &Path) -> io::Result<Self> {
        let flags = OFlags::WRONLY | OFlags::NONBLOCK | OFlags::CLOEXEC | OFlags::NOCTTY;
        let device = Self(rustix::fs::open(path, flags, Mode::empty())?);
        device.ping()?;
        Ok(device)
    }

    /// Pings the device, which restarts its timeout.
    pub fn ping(&self) -> io::Result<()> {
        Ok(rustix::io::write(&self.0, PET).map(drop)?)
    }

    /// Disarms and closes it; returns it if that failed.
    ///
    /// # Errors
    /// The error of the system; the device is still armed.
    pub fn disarm(self) -> Result<(), (Self, io::Error)> {
        match rustix::io::write(&self.0, MAGIC) {
            Ok(_) => Ok(()),
            Err(errno) => Err((self, errno.into())),
        }
    }
}

/// Whether a device with that timeout fires in time, if it has to fire within `reach` of a ping.
pub fn fits(timeout: Duration, reach: Duration) -> bool {
    fires_within(timeout) <= reach
}

/// How long after a daemon's last ping its device fires at the latest, whenever the daemon dies.
pub fn fires_within(timeout: Duration) -> Duration {
    timeout.saturating_mul(2)
}
