//! Tests of starting and reusing threads.

use std::sync::{Arc, Barrier, mpsc};

use quorate_system::thread::{ThreadCache, spawn_with_stack};

#[test]
fn a_thread_that_cannot_start_is_named_in_the_error() {
    // No machine can allocate a stack of this size.
    let error = spawn_with_stack("election", usize::MAX / 8 * 7, Box::new(|| ())).unwrap_err();
    assert!(error.to_string().starts_with("cannot start thread election: "), "{error}");
}

#[test]
fn cached_threads_are_reused_and_jobs_never_wait_for_each_other() {
    static THREADS: ThreadCache = ThreadCache::new("cached");
    let (sender, receiver) = mpsc::channel();
    let mut seen = Vec::new();

    // Run jobs in rounds, until a job runs on a thread from an earlier round. This may take several
    // rounds, because a thread may not be idle yet when the next round starts.
    let is_reused = (0..100).any(|_| {
        // The barrier opens only if all 12 jobs run at the same time.
        let all_running = Arc::new(Barrier::new(12));
        for _ in 0..12 {
            let all_running = all_running.clone();
            let sender = sender.clone();
            let job = move || {
                all_running.wait();
                sender.send(std::thread::current().id()).unwrap();
            };
            THREADS.run(job).unwrap();
        }

        let timeout = std::time::Duration::from_mins(1);
        let round: Vec<_> = (0..12).map(|_| receiver.recv_timeout(timeout).unwrap()).collect();
        let is_reused = round.iter().any(|id| seen.contains(id));
        seen.extend(round);
        is_reused
    });

    assert!(is_reused);
}
