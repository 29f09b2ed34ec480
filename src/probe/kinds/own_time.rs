//! Measures how long a probe has been running on this node's CPU or waiting for it. An overloaded
//! node uses this measurement to avoid blaming the target for a timeout (M6).

use std::time::Duration;

use quorate_system::poll::Deadline;

use crate::client::ClientError;

/// The shortest local delay that is taken into account. Shorter delays are normal on a busy
/// machine.
const DELAY_MIN: Duration = Duration::from_secs(2);

/// A stopwatch for the time that this thread spends running or waiting for a CPU. The field is the
/// kernel's total for that time when the stopwatch was started, or `None` if the kernel keeps no
/// scheduler statistics.
pub(super) struct OwnTime(Option<Duration>);

impl OwnTime {
    pub(super) fn start() -> Self {
        Self(runnable())
    }

    /// Returns the time that this thread has spent running or waiting for a CPU since `start`.
    /// Returns zero if that time is below `DELAY_MIN`, or if the kernel keeps no scheduler
    /// statistics.
    pub(super) fn elapsed(&self) -> Duration {
        let elapsed = runnable().zip(self.0).map(|(now, before)| now.saturating_sub(before));
        elapsed.filter(|it| *it >= DELAY_MIN).unwrap_or_default()
    }

    /// Returns a local error if this node was overloaded during the probe, so that a timeout is not
    /// blamed on the target.
    ///
    /// The node counts as overloaded if it has delayed the probe by at least `DELAY_MIN`, and by at
    /// least half of `timeout`. The delay is the larger of:
    ///
    /// - the time that this thread spent running or waiting for a CPU;
    /// - the time that has passed since `deadline`, which is long if the process was frozen or
    ///   swapped out.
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

/// Returns the total time that this thread has spent on a CPU or on a run queue. These are the
/// first two fields of `schedstat`, in nanoseconds.
fn runnable() -> Option<Duration> {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    text.split(' ').take(2).map(|it| it.parse().ok().map(Duration::from_nanos)).sum()
}
