//! Helpers for threads: starting named threads with small stacks, reusing threads, and locking
//! mutexes.

use std::io;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

/// The stack size of a thread, in bytes. A TLS handshake in an unoptimized build needs about
/// half of it; only pages that are used cost memory.
const STACK: usize = 256 << 10;
/// The maximum number of idle threads in a [`ThreadCache`].
const IDLE_MAX: usize = 8;
/// How long an idle thread waits for another job before it exits.
const IDLE_FOR: Duration = Duration::from_secs(1);

type Job = Box<dyn FnOnce() + Send>;

/// Starts a thread called `name`. The kernel shows only the first 15 bytes of the name. If the
/// thread cannot be started, the error message includes the name.
pub fn spawn<T: Send + 'static>(
    name: &str,
    body: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    spawn_with_stack(name, STACK, Box::new(body))
}

/// Like `spawn`, but with a stack of `stack` bytes. `body` is boxed so that the code for starting a
/// thread is not monomorphized for each caller.
pub fn spawn_with_stack<T: Send + 'static>(
    name: &str,
    stack: usize,
    body: Box<dyn FnOnce() -> T + Send>,
) -> io::Result<JoinHandle<T>> {
    let started = Builder::new().name(name.to_owned()).stack_size(stack).spawn(body);
    started.map_err(|error| {
        io::Error::new(error.kind(), format!("cannot start thread {name}: {error}"))
    })
}

/// An unbounded thread pool. A job runs on an idle thread if there is one, and otherwise on a new
/// thread, so it never waits for another job.
///
/// After a job, a thread stays idle for a short time before it exits. Reusing it saves starting a
/// thread, which can cost as much as a short job.
pub struct ThreadCache {
    name: &'static str,
    idle: Mutex<IdleThreads>,
    /// Signalled when a job is added to `idle`.
    has_job: Condvar,
}

struct IdleThreads {
    /// The number of threads that are waiting for a job.
    count: usize,
    /// The jobs that have been handed to waiting threads, but not yet picked up.
    jobs: Vec<Job>,
}

impl ThreadCache {
    pub const fn new(name: &'static str) -> Self {
        Self {
            name,
            idle: Mutex::new(IdleThreads { count: 0, jobs: Vec::new() }),
            has_job: Condvar::new(),
        }
    }

    /// Runs `job` on a waiting thread, or on a new one.
    pub fn run(&'static self, job: impl FnOnce() + Send + 'static) -> io::Result<()> {
        // Each job in the queue will be taken by one of the idle threads. Queue this job only if
        // there are more idle threads than queued jobs.
        let mut idle = lock(&self.idle);
        if idle.count > idle.jobs.len() {
            idle.jobs.push(Box::new(job));
            drop(idle);
            self.has_job.notify_one();
            return Ok(());
        }
        drop(idle);

        let body = move || {
            job();
            while let Some(job) = self.next_job() {
                job();
            }
        };
        spawn(self.name, body).map(drop)
    }

    /// Waits up to `IDLE_FOR` for another job. Returns `None` if the calling thread should exit.
    fn next_job(&self) -> Option<Job> {
        let mut idle = lock(&self.idle);
        if idle.count >= IDLE_MAX {
            return None;
        }

        idle.count += 1;
        let waited = self.has_job.wait_timeout_while(idle, IDLE_FOR, |idle| idle.jobs.is_empty());
        let (mut idle, _) = waited.unwrap_or_else(PoisonError::into_inner);
        idle.count -= 1;

        idle.jobs.pop()
    }
}

/// Locks `mutex`, ignoring poisoning. This is safe because a panic aborts the process, so no thread
/// ever sees half-updated state.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
