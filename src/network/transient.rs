//! Tells a transient condition from a lasting fault, for the log.
//!
//! The nodes of a healthy cluster start, stop and learn of changes at slightly different times. In
//! between, a peer is unreachable, a key is unknown, or there is no quorum. Such a condition is
//! logged as a warning only if it outlasts one of the periods here.

use std::time::Duration;

use log::Level;
use quorate_system::poll::Deadline;

/// How long a change may take to reach all running nodes.
pub const SETTLE_WITHIN: Duration = Duration::from_secs(5);
/// How much later than this daemon a peer or the service runner may start.
pub const START_WITHIN: Duration = Duration::from_secs(15);
/// How long a peer may stay away after a clean stop. This allows for a reboot.
pub(crate) const RETURN_WITHIN: Duration = Duration::from_mins(10);

/// A condition that is checked repeatedly, and logged once if it lasts.
#[derive(Debug, Default)]
pub enum Transient {
    #[default]
    Absent,
    /// The condition holds, and will be logged at this time.
    Tolerated(Deadline),
    Logged,
}

impl Transient {
    /// Records that the condition holds. Returns true once, when it has lasted for `period`.
    pub fn has_just_outlasted(&mut self, period: Duration) -> bool {
        match self {
            Self::Absent => *self = Self::Tolerated(Deadline::after(period)),
            Self::Tolerated(until) if until.has_passed() => {
                *self = Self::Logged;
                return true;
            }
            Self::Tolerated(_) | Self::Logged => {}
        }
        false
    }

    /// Records that the condition has ended. Returns whether it had been logged.
    pub fn end(&mut self) -> bool {
        matches!(std::mem::take(self), Self::Logged)
    }
}

pub fn info_if(is_of_interest: bool) -> Level {
    if is_of_interest { Level::Info } else { Level::Debug }
}
