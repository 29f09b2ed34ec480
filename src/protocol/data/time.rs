//! Times in milliseconds, for records and schedules. Leases use neither: they count in
//! [`Moment`](crate::data::types::Moment)s.

use core::fmt::Display;
use core::time::Duration;

use serde::{Deserialize, Serialize};

macro_rules! milliseconds {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
        #[derive(Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub u64);

        impl $name {
            /// `span` later.
            pub fn after(self, span: Duration) -> Self {
                Self(self.0.saturating_add(as_ms(span)))
            }

            /// `span` earlier, but not before zero.
            pub fn before(self, span: Duration) -> Self {
                Self(self.0.saturating_sub(as_ms(span)))
            }

            /// The time since `earlier`; zero if that is later.
            pub fn since(self, earlier: Self) -> Duration {
                Duration::from_millis(self.0.saturating_sub(earlier.0))
            }
        }
    };
}

milliseconds! {
    /// Milliseconds since 1970. For people, and for delays that outlast a mastership.
    WallTime
}
milliseconds! {
    /// Milliseconds since one machine booted; monotonic. For schedules and the age of reports.
    LocalTime
}

impl WallTime {
    /// The end of the year 9999. RFC 3339 has no later times.
    pub const LAST_PRINTABLE: Self = Self(253_402_300_799_000);

    /// In UTC and whole seconds, such as `2025-01-31T12:00:00Z`.
    pub(crate) fn rfc3339(self) -> impl Display {
        let since_1970 = Duration::from_millis(self.min(Self::LAST_PRINTABLE).0);
        humantime::format_rfc3339_seconds(std::time::UNIX_EPOCH + since_1970)
    }
}

/// `span` in whole milliseconds.
pub fn as_ms(span: Duration) -> u64 {
    span.as_secs().saturating_mul(1000).saturating_add(span.subsec_millis().into())
}
