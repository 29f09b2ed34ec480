//! The two times of monitoring: one that nodes share, and one that never jumps.

use std::time::Duration;

use quorate_protocol::time::{LocalTime, WallTime};

/// Both times at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Now {
    /// The wall clock.
    pub wall: WallTime,
    /// The monotonic clock.
    pub local: LocalTime,
}

impl Now {
    /// The time of day at `earlier`.
    pub(crate) fn wall_at(self, earlier: LocalTime) -> WallTime {
        self.wall.before(self.local.since(earlier))
    }

    /// The time since this machine booted.
    pub(crate) fn uptime(self) -> Duration {
        self.local.since(LocalTime(0))
    }
}

/// `span` in whole seconds, such as `2m 5s`.
pub(crate) fn in_words(span: Duration) -> String {
    humantime::format_duration(Duration::from_secs(span.as_secs().max(1))).to_string()
}
