//! Limits how many tests run daemons at once, by the load of the machine as `make -l` does.
//!
//! Most tests wait for leases, so an idle machine can run many. But idle daemons need processor
//! time too, at a raised priority: on a busy machine too many would leave none for their clients.

use std::fs;
use std::sync::{Condvar, Mutex};
use std::thread::available_parallelism;
use std::time::Duration;

/// So many tests run at any load.
const RUNNING_MIN: usize = 8;
/// More start only while at most so many threads for each core are runnable.
const RUNNABLE_MAX: usize = 2;
/// That must hold at so many looks in a row.
const CALM_LOOKS: usize = 2;
const BETWEEN_LOOKS: Duration = Duration::from_millis(40);

static RUNNING: Mutex<usize> = Mutex::new(0);
static ENDED: Condvar = Condvar::new();
/// Held by the test that starts next.
static NEXT: Mutex<()> = Mutex::new(());

/// Waits until the machine has room for this test, which keeps its place until its thread ends.
pub(crate) fn await_room() {
    thread_local!(static PERMIT: Permit = Permit::acquire());
    PERMIT.with(|_| ());
}

/// Plays the cases of one test side by side. The test itself must not have taken a place.
pub(crate) fn side_by_side<T: Send>(cases: impl IntoIterator<Item = T>, play: impl Fn(T) + Sync) {
    std::thread::scope(|scope| {
        for case in cases {
            scope.spawn(|| play(case));
        }
    });
}

struct Permit;

impl Permit {
    fn acquire() -> Self {
        let _next = NEXT.lock().unwrap();
        let mut running = RUNNING.lock().unwrap();
        let mut calm = 0;
        while *running >= RUNNING_MIN && calm < CALM_LOOKS {
            running = ENDED.wait_timeout(running, BETWEEN_LOOKS).unwrap().0;
            calm = if is_calm() { calm + 1 } else { 0 };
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

/// The fourth field of /proc/loadavg is `RUNNABLE/ALL` (proc(5)); the reader is one of them.
fn is_calm() -> bool {
    let text = fs::read_to_string("/proc/loadavg").unwrap();
    let runnable: usize = text.split([' ', '/']).nth(3).unwrap().parse().unwrap();
    runnable <= RUNNABLE_MAX * available_parallelism().map_or(1, usize::from)
}
