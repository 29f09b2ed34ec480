//! The part of a probe's time that this node has used, and that the target did not have (M6).

use std::time::Duration;

use quorate_system::poll::Deadline;

use crate::client::ClientError;

/// A shorter delay is usual on a busy machine, and excuses nothing.
const DELAY_MIN: Duration = Duration::from_secs(2);

/// Measures how long this thread runs or waits for a processor.
pub(super) struct OwnTime(Option<Duration>);

impl OwnTime {
    pub(super) fn start() -> Self {
        Self(runnable())
    }

    /// Zero if it is short, or if the kernel keeps no such statistics.
    pub(super) fn elapsed(&self) -> Duration {
        let elapsed = runnable().zip(self.0).map(|(now, before)| now.saturating_sub(before));
        elapsed.filter(|it| *it >= DELAY_MIN).unwrap_or_default()
    }

    /// The error in place of a timeout, if this node has lost half of the time. A process that was
    /// frozen or swapped out is not runnable, but notices its deadline late.
    pub(super) fn overload(&self, deadline: Deadline, timeout: Duration) -> Option<ClientError> {
        let lost = self.elapsed().max(Deadline::now().since(deadline));
        (lost >= DELAY_MIN.max(timeout / 2)).then(|| {
            ClientError::local(format!(
                "the node was busy or paused for {}ms of the probe; reduce its load, or raise \
                 `timeout`",
                lost.as_millis()
            ))
        })
    }
}

/// The first two fields are the nanoseconds on a processor and on a run queue.
fn runnable() -> Option<Duration> {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    text.split(' ').take(2).map(|it| it.parse().ok().map(Duration::from_nanos)).sum()
}
