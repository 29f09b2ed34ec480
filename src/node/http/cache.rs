//! A cache for an HTTP response that is expensive to build.
//!
//! One thread builds the response. Requests that arrive during the build or shortly afterwards get
//! the same text (H56). An expired text is never served, and no request waits long for a build that
//! hangs.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

/// How long a request waits for a response that another thread is building.
const BUILD_WAIT_MAX: Duration = Duration::from_secs(1);
/// The size in bytes above which a response is not kept in the cache. A larger response goes only
/// to the requests that are already waiting for it, and is then freed.
const KEPT_BYTES_MAX: usize = 256 << 10;

/// A cache that holds a single response.
#[derive(Debug)]
pub struct ResponseCache {
    /// How long a response stays valid.
    good_for: Duration,
    state: Mutex<State>,
    /// Notified when a thread has finished building the response.
    build_finished: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// The most recently built response. It may have expired.
    text: Option<CachedResponse>,
    /// Whether a thread is currently building the response.
    is_being_built: bool,
    /// The number of requests that are currently inside `read`.
    readers: usize,
}

#[derive(Debug)]
struct CachedResponse {
    /// When the response expires.
    until: Deadline,
    /// The `edition` that was passed to `ResponseCache::read` when this response was built. A call
    /// with a different number rebuilds the response.
    edition: u64,
    text: Arc<str>,
}

impl ResponseCache {
    /// Creates a cache whose response stays valid for `good_for`.
    pub fn new(good_for: Duration) -> Self {
        Self { good_for, state: Mutex::default(), build_finished: Condvar::new() }
    }

    /// Returns the cached response, or builds it with `make` if it has expired or was built for
    /// another `edition`. The edition is a number that the caller changes in order to invalidate
    /// the cache.
    ///
    /// Returns `None` if another thread is building the response and does not finish in time.
    pub fn read(&self, edition: u64, make: &dyn Fn() -> String) -> Option<Arc<str>> {
        self.lock().readers += 1;
        let text = self.find_or_build(edition, make);

        // Do not keep a large response in the cache. Free it once no request is reading it.
        let mut state = self.lock();
        state.readers -= 1;
        if state.readers == 0 {
            state.text.take_if(|cached| cached.text.len() > KEPT_BYTES_MAX);
        }
        text
    }

    fn find_or_build(&self, edition: u64, make: &dyn Fn() -> String) -> Option<Arc<str>> {
        // If another thread is building the response, wait for it.
        let must_wait =
            |state: &mut State| state.is_being_built && state.valid_text(edition).is_none();
        let waited = self.build_finished.wait_timeout_while(self.lock(), BUILD_WAIT_MAX, must_wait);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);

        if let Some(text) = state.valid_text(edition) {
            return Some(text);
        }
        if state.is_being_built {
            // The wait has timed out.
            return None;
        }

        // Build the response on this thread, without holding the lock.
        state.is_being_built = true;
        drop(state);

        // Count the lifetime from the start of the build, because the data in the response may be
        // that old.
        let until = Deadline::after(self.good_for);
        let text: Arc<str> = make().into();
        let response = CachedResponse { until, edition, text: Arc::clone(&text) };

        let mut state = self.lock();
        state.text = Some(response);
        state.is_being_built = false;
        self.build_finished.notify_all();
        Some(text)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

impl State {
    /// Returns the cached response if it belongs to `edition` and has not expired.
    fn valid_text(&self, edition: u64) -> Option<Arc<str>> {
        let cached = self.text.as_ref()?;
        let is_valid = cached.edition == edition && !cached.until.has_passed();
        is_valid.then(|| Arc::clone(&cached.text))
    }
}
