//! Limits the number of tests that run daemons at the same time, based on the system load, as `make
//! -l` does.
//!
//! Most tests spend their time waiting for leases, so an idle machine can run many of them.
//! However, even idle daemons use CPU time, and they run at a raised priority. On a busy machine,
//! too many daemons would starve their clients.

use std::fs;
use std::sync::{Condvar, Mutex};
use std::thread::available_parallelism;
use std::time::Duration;

/// The number of tests that may run at the same time regardless of the load.
const RUNNING_MIN: usize = 8;
/// Further tests start only while there are at most this many runnable threads per core.
const RUNNABLE_MAX: usize = 2;
/// The number of consecutive samples that must show a low load before a further test starts.
const LOW_LOAD_SAMPLES: usize = 2;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(40);

/// The number of tests that hold a `Permit`.
static RUNNING: Mutex<usize> = Mutex::new(0);
/// Notified when a test releases its `Permit`.
static ENDED: Condvar = Condvar::new();
/// Locked by the test that is next in line, so that only one test at a time samples the load.
static NEXT: Mutex<()> = Mutex::new(());

/// Waits until the load allows the calling test to run. The test holds its permit until its thread
/// ends.
pub(crate) fn await_room() {
    // The first access from a thread acquires the permit, and the end of the thread drops it.
    thread_local!(static PERMIT: Permit = Permit::acquire());
    PERMIT.with(|_| ());
}

/// Runs `play` on all `cases` in parallel, each on its own thread. Each of these threads acquires
/// its own permit to run daemons (see `await_room`), so the calling test must not hold one.
pub(crate) fn side_by_side<T: Send>(cases: impl IntoIterator<Item = T>, play: impl Fn(T) + Sync) {
    std::thread::scope(|scope| {
        for case in cases {
            scope.spawn(|| play(case));
        }
    });
}

/// The permission for one test to run daemons.
struct Permit;

impl Permit {
    /// Waits until another test may start. That is the case if fewer than `RUNNING_MIN` tests are
    /// running, or if `LOW_LOAD_SAMPLES` samples in a row show a low load.
    fn acquire() -> Self {
        let _next = NEXT.lock().unwrap();
        let mut running = RUNNING.lock().unwrap();

        let mut low_samples = 0;
        while *running >= RUNNING_MIN && low_samples < LOW_LOAD_SAMPLES {
            running = ENDED.wait_timeout(running, SAMPLE_INTERVAL).unwrap().0;
            low_samples = if is_load_low() { low_samples + 1 } else { 0 };
        }

        *running += 1;
        Self
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        *RUNNING.lock().unwrap() -= 1;
        ENDED.notify_one();
    }
}

/// Returns whether there are at most `RUNNABLE_MAX` runnable threads per core.
///
/// The fourth field of /proc/loadavg is `RUNNABLE/ALL` (see proc(5)). The count includes the
/// calling thread.
fn is_load_low() -> bool {
    let text = fs::read_to_string("/proc/loadavg").unwrap();
    let runnable: usize = text.split([' ', '/']).nth(3).unwrap().parse().unwrap();
    runnable <= RUNNABLE_MAX * available_parallelism().map_or(1, usize::from)
}
