//! Rate limits: for messages of a peer (H26), and for log lines about callers (H03, H22). No
//! message is dropped; a peer that sends too many is read more slowly.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use quorate_protocol::types::NodeId;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

/// The cost of one message, and of each 4 KiB of a long one: 500 messages per second.
const MESSAGE_COST: Duration = Duration::from_millis(2);
/// How far reading may run ahead of that rate: a burst of 500 messages.
const BURST: Duration = Duration::from_secs(1);
/// The size that costs as much as one more message, in bytes.
const SIZE_UNIT: usize = 4 << 10;

/// The rate limit of one session (H26).
#[derive(Debug)]
pub(crate) struct RateLimiter {
    /// When everything read so far is paid for, at the permitted rate.
    paid_at: Deadline,
}

impl RateLimiter {
    /// Starts with a full burst.
    pub(crate) fn full() -> Self {
        Self { paid_at: Deadline::now() }
    }

    /// Accounts for one message of `size` bytes. Returns until when to pause, if the peer exceeds
    /// its limit.
    pub(crate) fn charge(&mut self, size: usize) -> Option<Deadline> {
        let now = Deadline::now();
        let units = u32::try_from(1 + size / SIZE_UNIT).unwrap_or(u32::MAX);
        self.paid_at = self.paid_at.max(now).plus(MESSAGE_COST.saturating_mul(units));
        let overdraft = self.paid_at.since(now).checked_sub(BURST)?;
        Some(now.plus(overdraft))
    }
}

/// How long a source that used up its lines gets no more.
const SOURCE_QUIET: Duration = Duration::from_secs(10);
/// Lines about one source before that.
const SOURCE_LINES: u64 = 1;
/// The same for a member, whose connections an operator wants to see.
const PEER_QUIET: Duration = Duration::from_secs(60);
/// Lines about one member within that time.
const PEER_LINES: u64 = 100;
/// How long the same line is not written again.
const REASON_QUIET: Duration = Duration::from_secs(60 * 60);
/// A subject without a line is forgotten after this additional time.
const FORGOTTEN: Duration = Duration::from_secs(60);
/// How many subjects are remembered; all others share the last entry.
const SUBJECTS_MAX: usize = 32;
/// The same for reasons: each observer may have one.
const REASONS_MAX: usize = 4096;

/// Decides which of many similar events are logged: events about strangers by their address, about
/// members by their name, and about repeated attempts by the reason.
#[derive(Debug)]
pub(crate) struct LogThrottle<K> {
    told: Mutex<BTreeMap<Option<K>, Quiet>>,
    quiet: Duration,
    allowed: u64,
    subjects_max: usize,
}

/// One subject that was logged.
#[derive(Debug)]
struct Quiet {
    until: Deadline,
    said: u64,
    suppressed: u64,
}

impl LogThrottle<IpAddr> {
    /// For lines about strangers.
    pub(crate) fn about_strangers() -> Self {
        Self::new(SOURCE_QUIET, SOURCE_LINES, SUBJECTS_MAX)
    }
}

impl LogThrottle<NodeId> {
    /// For lines about members that connect and disconnect.
    pub(crate) fn about_members() -> Self {
        Self::new(PEER_QUIET, PEER_LINES, SUBJECTS_MAX)
    }
}

impl LogThrottle<String> {
    /// For lines that say why something was not done; the line itself is the subject.
    pub(crate) fn about_reasons() -> Self {
        Self::new(REASON_QUIET, 1, REASONS_MAX)
    }
}

impl<K: Ord> LogThrottle<K> {
    fn new(quiet: Duration, allowed: u64, subjects_max: usize) -> Self {
        Self { told: Mutex::default(), quiet, allowed, subjects_max }
    }

    /// Whether a line about `subject` may be written now, and how many were suppressed since its
    /// last one.
    pub(crate) fn admit(&self, subject: K) -> Option<u64> {
        let mut told = lock(&self.told);
        told.retain(|_, quiet| !quiet.until.plus(FORGOTTEN).has_passed());
        let subject = Some(subject);
        let has_place = told.contains_key(&subject) || told.len() < self.subjects_max;
        let key = if has_place { subject } else { None };
        let fresh = Quiet { until: Deadline::after(self.quiet), said: 1, suppressed: 0 };
        match told.get_mut(&key) {
            Some(quiet) if quiet.until.has_passed() => {
                Some(std::mem::replace(quiet, fresh).suppressed)
            }
            Some(quiet) if quiet.said < self.allowed => {
                quiet.said += 1;
                Some(0)
            }
            Some(quiet) => {
                quiet.suppressed += 1;
                None
            }
            None => {
                told.insert(key, fresh);
                Some(0)
            }
        }
    }
}
