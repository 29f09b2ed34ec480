//! Repeats a probe at an interval. Runs never overlap, and the schedule does not drift: a run is
//! due one interval after the previous one was due.

use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError};
use quorate_protocol::types::Moment;
use quorate_system::clock;

/// Calls `run` when it is due, and at once for each of the `requests`, until that channel closes.
/// `run` returns the interval until its next call.
pub fn repeat(requests: &Receiver<()>, mut run: impl FnMut() -> Duration) {
    let mut due = clock::now();
    loop {
        let interval = run();
        due = next_due(due, clock::now(), interval);
        match requests.recv_timeout(due.held_since(clock::now())) {
            Ok(()) => due = clock::now(),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// When the next run is due, after one that was due at `due` and ended at `now`. Missed runs are
/// skipped.
pub(crate) fn next_due(due: Moment, now: Moment, interval: Duration) -> Moment {
    let next = due.after(interval);
    if now.may_have_reached(next) { now } else { next }
}
