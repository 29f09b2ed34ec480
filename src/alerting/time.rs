//! The two clocks that monitoring uses: the wall clock, which is comparable between nodes, and the
//! monotonic clock, which never jumps.

use std::time::Duration;

use quorate_protocol::time::{LocalTime, WallTime};

/// One moment, as read from both the wall clock and the monotonic clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Now {
    /// The wall-clock time.
    pub wall: WallTime,
    /// The time on this machine's monotonic clock.
    pub local: LocalTime,
}

impl Now {
    /// Converts the earlier monotonic time `earlier` to wall-clock time.
    pub(crate) fn wall_at(self, earlier: LocalTime) -> WallTime {
        self.wall.before(self.local.since(earlier))
    }

    /// Returns the time since this machine booted.
    pub(crate) fn uptime(self) -> Duration {
        self.local.since(LocalTime(0))
    }
}

/// Formats `span` in whole seconds, such as `2m 5s`. A span below one second is shown as `1s`.
pub(crate) fn in_words(span: Duration) -> String {
    humantime::format_duration(Duration::from_secs(span.as_secs().max(1))).to_string()
}
