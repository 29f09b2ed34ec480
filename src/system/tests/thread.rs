//! Starting threads.

use std::sync::{Arc, Barrier, mpsc};

use quorate_system::thread::{ThreadCache, spawn_with_stack};

#[test]
fn a_thread_that_cannot_start_is_named_in_the_error() {
    let error = spawn_with_stack("election", usize::MAX / 8 * 7, Box::new(|| ())).unwrap_err();
    assert!(error.to_string().starts_with("cannot start thread election: "), "{error}");
}

#[test]
fn a_cached_thread_takes_a_later_job_and_no_job_waits_for_another() {
    static THREADS: ThreadCache = ThreadCache::new("cached");
    let (sender, receiver) = mpsc::channel();
    let mut seen = Vec::new();
    let is_reused = (0..100).any(|_| {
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
        let patience = std::time::Duration::from_secs(60);
        let round: Vec<_> = (0..12).map(|_| receiver.recv_timeout(patience).unwrap()).collect();
        let is_reused = round.iter().any(|id| seen.contains(id));
        seen.extend(round);
        is_reused
    });
    assert!(is_reused);
}
