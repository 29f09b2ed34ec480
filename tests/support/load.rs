//! Admits the tests that run daemons, by their weight and by the number of cores.
//!
//! Most tests spend their time waiting for leases, so a core can carry many of them. A browser or a
//! database needs far more, and would starve the daemons of other tests, or be starved by them.
//!
//! Tests start in the order of their arrival. A test may overtake the first test in line only if it
//! leaves enough room for that test, so a heavy test is never postponed for ever.
//!
//! Weights know nothing of a test's busy phases, or of other work on the machine. So beyond a quarter
//! of the capacity, a test also waits until the load is low, as `make -l` does. Daemons run at a
//! raised priority, and too many of them would starve their own probes and clients.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Condvar, LazyLock, Mutex};
use std::thread::available_parallelism;
use std::time::Duration;

use quorate_system::clock::pause;

/// How much of the machine a test needs. The unit is one cluster of daemons.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Weight(pub(crate) usize);

impl Weight {
    pub(crate) const CLUSTER: Self = Self(1);
    /// A cluster with service runners, whose steps and probes start processes all the time.
    pub(crate) const SERVICES: Self = Self(3);
    /// What one core can carry.
    pub(crate) const CORE: Self = Self(16);
}

/// The load is low if there are at most this many runnable threads per core.
const RUNNABLE_MAX: usize = 2;
/// The number of consecutive samples that must show a low load before a further test starts.
const LOW_LOAD_SAMPLES: usize = 2;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(40);

/// The total weight of the tests that hold a `Permit`.
static PERMITTED: AtomicUsize = AtomicUsize::new(0);
/// Locked by the test that samples the load, so that a quiet moment starts only one test.
static SAMPLING: Mutex<()> = Mutex::new(());
static QUEUE: Mutex<Queue> = Mutex::new(Queue::new());
/// Notified when a test has started or ended.
static CHANGED: Condvar = Condvar::new();

/// Waits until the machine has room for `weight`. The calling test keeps that room until its thread
/// ends. A test that is heavier than the machine runs alone.
///
/// If the test calls this function again, the greatest weight counts.
pub(crate) fn await_room(weight: Weight) {
    thread_local!(static PERMIT: RefCell<Option<Permit>> = const { RefCell::new(None) });

    let weight = weight.min(Weight(capacity()));
    PERMIT.with_borrow_mut(|permit| {
        if permit.as_ref().is_some_and(|held| held.weight >= weight) {
            return;
        }
        // Give up the lighter permit first. Otherwise two tests could wait for each other's room.
        *permit = None;
        *permit = Some(Permit::acquire(weight));
    });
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
struct Permit {
    ticket: Ticket,
    weight: Weight,
}

impl Permit {
    fn acquire(weight: Weight) -> Self {
        let mut queue = QUEUE.lock().unwrap();
        let ticket = queue.enter(weight.0);
        while !queue.try_start(ticket, capacity()) {
            queue = CHANGED.wait(queue).unwrap();
        }
        drop(queue);
        CHANGED.notify_all();

        let _turn = SAMPLING.lock().unwrap();
        let mut low_samples = 0;
        while PERMITTED.load(Ordering::SeqCst) >= capacity() / 4 && low_samples < LOW_LOAD_SAMPLES {
            pause(SAMPLE_INTERVAL);
            low_samples = if is_load_low() { low_samples + 1 } else { 0 };
        }

        PERMITTED.fetch_add(weight.0, Ordering::SeqCst);
        Self { ticket, weight }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        PERMITTED.fetch_sub(self.weight.0, Ordering::SeqCst);
        QUEUE.lock().unwrap().leave(self.ticket);
        CHANGED.notify_all();
    }
}

static CORES: LazyLock<usize> = LazyLock::new(|| available_parallelism().map_or(1, usize::from));

/// Returns the total weight that this machine can carry.
fn capacity() -> usize {
    Weight::CORE.0 * *CORES
}

/// Returns whether there are at most `RUNNABLE_MAX` runnable threads per core.
///
/// The fourth field of /proc/loadavg is `RUNNABLE/ALL` (see proc(5)). The count includes the
/// calling thread.
fn is_load_low() -> bool {
    let text = fs::read_to_string("/proc/loadavg").unwrap();
    let runnable: usize = text.split([' ', '/']).nth(3).unwrap().parse().unwrap();
    runnable <= RUNNABLE_MAX * *CORES
}

/// The position of a test in the order of arrival.
pub(crate) type Ticket = usize;

/// The weights of the tests that are running, and of those that wait for room.
pub(crate) struct Queue {
    running: BTreeMap<Ticket, usize>,
    waiting: BTreeMap<Ticket, usize>,
    last_ticket: Ticket,
}

impl Queue {
    pub(crate) const fn new() -> Self {
        Self { running: BTreeMap::new(), waiting: BTreeMap::new(), last_ticket: 0 }
    }

    /// Puts a test of `weight` at the end of the line.
    pub(crate) fn enter(&mut self, weight: usize) -> Ticket {
        self.last_ticket += 1;
        self.waiting.insert(self.last_ticket, weight);
        self.last_ticket
    }

    /// Starts the waiting test `ticket` if there is room for it, and returns whether there was.
    pub(crate) fn try_start(&mut self, ticket: Ticket, capacity: usize) -> bool {
        let weight = self.waiting[&ticket];
        if self.running_since(0) + weight > capacity {
            return false;
        }

        // The first test in line must fit beside all the tests that have overtaken it.
        let (&first, first_weight) = self.waiting.first_key_value().expect("`ticket` is waiting");
        if ticket != first && self.running_since(first) + weight + first_weight > capacity {
            return false;
        }

        self.waiting.remove(&ticket);
        self.running.insert(ticket, weight);
        true
    }

    /// Frees the room of the running test `ticket`.
    pub(crate) fn leave(&mut self, ticket: Ticket) {
        self.running.remove(&ticket);
    }

    /// Returns the total weight of the running tests that did not arrive before `ticket`.
    fn running_since(&self, ticket: Ticket) -> usize {
        self.running.range(ticket..).map(|(_, weight)| weight).sum()
    }
}
