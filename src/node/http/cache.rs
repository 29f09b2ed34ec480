//! A cache for a response that is expensive to build: one thread builds it, and requests that
//! arrive meanwhile or shortly after get the same text (H56). An expired text is never served, and
//! no request waits long for a thread that hangs.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

/// How long a request waits for a text that another thread is building.
const PATIENCE: Duration = Duration::from_secs(1);
/// A longer text only serves the requests that have waited for it, and is then freed.
const KEPT_BYTES_MAX: usize = 256 << 10;

/// One cached text.
#[derive(Debug)]
pub struct ResponseCache {
    good_for: Duration,
    state: Mutex<State>,
    made: Condvar,
}

#[derive(Debug, Default)]
struct State {
    text: Option<Text>,
    is_being_made: bool,
    /// How many requests are in `read`.
    readers: usize,
}

#[derive(Debug)]
struct Text {
    until: Deadline,
    edition: u64,
    text: Arc<str>,
}

impl ResponseCache {
    /// A cache whose text is valid for that long.
    pub fn new(good_for: Duration) -> Self {
        Self { good_for, state: Mutex::default(), made: Condvar::new() }
    }

    /// The text of `edition`. If there is no valid one, `make` builds it. None if another thread
    /// hangs while building it.
    pub fn read(&self, edition: u64, make: &dyn Fn() -> String) -> Option<Arc<str>> {
        self.lock().readers += 1;
        let text = self.find_or_make(edition, make);
        let mut state = self.lock();
        state.readers -= 1;
        if state.readers == 0 {
            state.text.take_if(|it| it.text.len() > KEPT_BYTES_MAX);
        }
        text
    }

    fn find_or_make(&self, edition: u64, make: &dyn Fn() -> String) -> Option<Arc<str>> {
        let is_busy = |state: &mut State| state.is_being_made && state.good(edition).is_none();
        let waited = self.made.wait_timeout_while(self.lock(), PATIENCE, is_busy);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner).0;
        if let Some(text) = state.good(edition) {
            return Some(text);
        }
        if state.is_being_made {
            return None;
        }
        state.is_being_made = true;
        drop(state);
        // Valid from the start of building it, since its content is at least that old.
        let until = Deadline::after(self.good_for);
        let text: Arc<str> = make().into();
        let made = Text { until, edition, text: Arc::clone(&text) };
        let mut state = self.lock();
        (state.text, state.is_being_made) = (Some(made), false);
        self.made.notify_all();
        Some(text)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

impl State {
    fn good(&self, edition: u64) -> Option<Arc<str>> {
        let text = self.text.as_ref().filter(|text| text.edition == edition)?;
        (!text.until.has_passed()).then(|| Arc::clone(&text.text))
    }
}
