//! Timestamps in milliseconds, for records and schedules. Leases use the more precise
//! [`Moment`](crate::data::types::Moment) instead.

use core::fmt::Display;
use core::time::Duration;

use serde::{Deserialize, Serialize};

/// Defines a timestamp type that counts milliseconds.
macro_rules! milliseconds {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
        #[derive(Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub u64);

        impl $name {
            /// Returns the time that is `span` later.
            pub fn after(self, span: Duration) -> Self {
                Self(self.0.saturating_add(as_ms(span)))
            }

            /// Returns the time that is `span` earlier, but not before zero.
            pub fn before(self, span: Duration) -> Self {
                Self(self.0.saturating_sub(as_ms(span)))
            }

            /// Returns the time since `earlier`, or zero if `earlier` is later than `self`.
            pub fn since(self, earlier: Self) -> Duration {
                Duration::from_millis(self.0.saturating_sub(earlier.0))
            }
        }
    };
}

milliseconds! {
    /// A wall-clock time in milliseconds since 1970. It is used for display, and for delays that
    /// must survive a change of master.
    WallTime
}
milliseconds! {
    /// A monotonic time in milliseconds since the machine booted. It is used for schedules and for
    /// the age of reports.
    LocalTime
}

impl WallTime {
    /// The end of the year 9999. RFC 3339 has no later times.
    pub const LAST_PRINTABLE: Self = Self(253_402_300_799_000);

    /// Formats the time in UTC and whole seconds, such as `2025-01-31T12:00:00Z`.
    pub(crate) fn rfc3339(self) -> impl Display {
        let since_1970 = Duration::from_millis(self.min(Self::LAST_PRINTABLE).0);
        humantime::format_rfc3339_seconds(std::time::UNIX_EPOCH + since_1970)
    }
}

/// Returns `span` in whole milliseconds.
pub fn as_ms(span: Duration) -> u64 {
    span.as_secs().saturating_mul(1000).saturating_add(span.subsec_millis().into())
}
