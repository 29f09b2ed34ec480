//! Limits how often similar lines are logged, for example about clients (H03, H22).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use quorate_protocol::types::NodeId;

use crate::poll::Deadline;
use crate::thread::lock;

/// The length of the period in which at most `SOURCE_LINES` lines are logged about one source
/// address.
const SOURCE_QUIET: Duration = Duration::from_secs(10);
/// The number of lines that are logged about one source address in each period.
const SOURCE_LINES: u64 = 1;
/// The length of the period in which at most `PEER_LINES` lines are logged about one member.
const PEER_QUIET: Duration = Duration::from_mins(1);
/// The number of lines that are logged about one member in each period. It is generous, because
/// operators want to see the connections of members.
const PEER_LINES: u64 = 100;
/// The period during which an identical log line is not repeated.
const REASON_QUIET: Duration = Duration::from_hours(1);
/// How long a throttle keeps its entry for an address, member or message after the entry's period
/// has ended.
const FORGET_AFTER: Duration = Duration::from_mins(1);
/// The maximum number of addresses or members that are throttled individually. All further ones
/// share a single entry.
const SUBJECTS_MAX: usize = 32;
/// The maximum number of distinct log lines that are throttled individually. It is high because
/// each observer can cause a line of its own.
const REASONS_MAX: usize = 4096;

/// Limits how many similar events are logged in each period.
///
/// Events are grouped by a *subject* of type `K`: the address of an unknown client, the name of a
/// member, or the text of a repeated message.
#[derive(Debug)]
pub struct LogThrottle<K> {
    /// The current period of each subject. The key `None` is shared by all subjects beyond
    /// `subjects_max`.
    periods: Mutex<BTreeMap<Option<K>, Period>>,
    period_length: Duration,
    lines_per_period: u64,
    subjects_max: usize,
}

/// The number of lines that were logged and suppressed for one subject in the current period.
#[derive(Debug)]
struct Period {
    until: Deadline,
    logged: u64,
    suppressed: u64,
}

impl LogThrottle<IpAddr> {
    /// Creates a throttle for lines about unauthenticated clients.
    pub fn about_strangers() -> Self {
        Self::new(SOURCE_QUIET, SOURCE_LINES, SUBJECTS_MAX)
    }
}

impl LogThrottle<NodeId> {
    /// Creates a throttle for lines about members that connect and disconnect.
    pub fn about_members() -> Self {
        Self::new(PEER_QUIET, PEER_LINES, SUBJECTS_MAX)
    }
}

impl LogThrottle<String> {
    /// Creates a throttle that suppresses repetitions of the same message. The text of the message
    /// is the subject.
    pub fn about_reasons() -> Self {
        Self::new(REASON_QUIET, 1, REASONS_MAX)
    }
}

impl<K: Ord> LogThrottle<K> {
    fn new(period_length: Duration, lines_per_period: u64, subjects_max: usize) -> Self {
        Self { periods: Mutex::default(), period_length, lines_per_period, subjects_max }
    }

    /// Decides whether a line about `subject` may be logged now. If so, returns the number of lines
    /// that were suppressed since the last one. Returns `None` if this line should be suppressed.
    pub fn admit(&self, subject: K) -> Option<u64> {
        let mut periods = lock(&self.periods);
        periods.retain(|_, period| !period.until.plus(FORGET_AFTER).has_passed());

        // When the table is full, all further subjects share the key `None`.
        let subject = Some(subject);
        let has_room = periods.contains_key(&subject) || periods.len() < self.subjects_max;
        let key = if has_room { subject } else { None };

        let fresh = Period { until: Deadline::after(self.period_length), logged: 1, suppressed: 0 };
        match periods.get_mut(&key) {
            // The period has ended. Start a new one, and return the number of lines that were
            // suppressed in the old one.
            Some(period) if period.until.has_passed() => {
                Some(std::mem::replace(period, fresh).suppressed)
            }
            Some(period) if period.logged < self.lines_per_period => {
                period.logged += 1;
                Some(0)
            }
            Some(period) => {
                period.suppressed += 1;
                None
            }
            None => {
                periods.insert(key, fresh);
                Some(0)
            }
        }
    }
}
