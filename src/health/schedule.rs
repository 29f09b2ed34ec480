//! Repeats a probe at an interval. Runs never overlap. The schedule does not drift, because each
//! run is due one interval after the previous run was due, rather than after it ended.

use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError};
use quorate_protocol::types::Moment;
use quorate_system::clock;

/// Calls `run` repeatedly until the channel `requests` is closed. `run` returns the interval until
/// its next call. A message on `requests` triggers an immediate call.
pub fn repeat(requests: &Receiver<()>, mut run: impl FnMut() -> Duration) {
    let mut due = clock::now();
    loop {
        let interval = run();
        due = next_due(due, clock::now(), interval);

        let time_left = due.held_since(clock::now());
        match requests.recv_timeout(time_left) {
            // A run was requested. Later runs are scheduled from this one.
            Ok(()) => due = clock::now(),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Returns when the next run is due, given that the previous run was due at `due` and ended at
/// `now`. Missed runs are not made up for.
pub(crate) fn next_due(due: Moment, now: Moment, interval: Duration) -> Moment {
    let next = due.after(interval);
    if now.may_have_reached(next) { now } else { next }
}
