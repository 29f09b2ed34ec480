//! Polls the status of every node, and checks that two nodes are never master at the same time.
//!
//! Within one term, a node is master without interruption. So if it answers two requests as master
//! of the same term, it was master from the first response until the second request. Such periods
//! of different nodes must not overlap.
//!
//! There is one polling thread per node. Each thread stores its responses in `Seen`, and wakes up
//! the test threads that wait in `Watch::until`.
//!
//! The threads poll frequently only just after a test has begun to wait. Daemons answer at a raised
//! priority, so constant polling would starve other processes. An overlap that polling misses is
//! still found later, in the nodes' mastership logs.

use std::collections::BTreeMap;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use quorate_wire::control::{Request, Response, StatusReport};
use quorate_wire::control_frame;

use super::cluster_timing::DEAD_AFTER_MS;
use super::time_scale::{PATIENCE, now, pause_after};

/// The timeout of a status request. A daemon that was stopped with SIGSTOP never responds.
const ANSWER_LIMIT: Duration = Duration::from_millis(400);

/// The interval between polls while no test is waiting for a condition.
const IDLE_PAUSE: Duration = Duration::from_millis(DEAD_AFTER_MS / 5);

/// The latest status report of each node, by name. The report is `None` if the node is down or did
/// not respond.
pub(crate) type View = BTreeMap<String, Option<StatusReport>>;

/// A period in which a node is known to have acted as master. `asked <= from <= until` always
/// holds.
#[derive(Clone, Debug)]
struct Reign {
    node: String,
    term: u64,
    /// The send time of the first request that the node answered as master. The node's mastership
    /// cannot have ended before this time.
    asked: Duration,
    /// When the node's first response as master arrived. The node had become master by this time.
    from: Duration,
    /// The latest time at which the node is known to have still acted.
    until: Duration,
}

/// A completed status request.
#[derive(Debug)]
struct Poll {
    /// The time at which the request was sent.
    asked: Duration,
    /// The response, or `None` if the daemon did not respond.
    report: Option<StatusReport>,
}

/// The results of polling, shared between the polling threads and the test.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    /// The latest completed status request to each node.
    latest: BTreeMap<String, Poll>,
    /// The periods in which nodes are known to have acted as master.
    reigns: Vec<Reign>,
    /// Descriptions of the safety violations detected so far.
    pub(crate) wrong: Vec<String>,
    /// The time at which a test last began to wait in `Watch::until`.
    awaited: Duration,
    /// The number of test threads that are waiting in `Watch::until`.
    waiting: usize,
    /// Whether to poll at the shortest interval all the time, even while no test is waiting.
    pub(crate) is_close: bool,
}

/// The threads that poll the nodes, one per node, and their results.
#[derive(Debug)]
pub(crate) struct Watch {
    /// The results, and the condition variable that is notified after each poll.
    pub(crate) seen: Arc<(Mutex<Seen>, Condvar)>,
    /// The polling threads. Sending on a thread's channel triggers a poll, and dropping the sender
    /// stops the thread.
    pollers: Vec<(Sender<()>, JoinHandle<()>)>,
}

impl Watch {
    /// Starts polling `nodes`, each given by its name and the path of its control socket.
    pub(crate) fn over(nodes: impl Iterator<Item = (String, PathBuf)>) -> Self {
        let seen = Arc::new((Mutex::new(Seen::default()), Condvar::new()));
        let mut pollers = Vec::new();
        for (name, socket) in nodes {
            let (wake, woken) = channel();
            let shared = Arc::clone(&seen);
            let poll = move || poll_node(&name, &socket, &woken, &shared);
            let thread = Builder::new().name("asks".to_owned()).spawn(poll);
            pollers.push((wake, thread.expect("a thread can be started")));
        }

        Self { seen, pollers }
    }

    /// Waits until `found` returns a value for the nodes' status reports, and returns that value.
    /// Only reports requested after this call began are used.
    ///
    /// Panics on a safety violation, or after `PATIENCE` with `what` in the message.
    pub(crate) fn until<T>(&self, what: &str, found: impl Fn(&View) -> Option<T>) -> T {
        let start = now();
        let (results, updated) = &*self.seen;

        // Make the threads poll at once, and frequently from then on.
        let mut seen = lock(results);
        seen.awaited = start;
        seen.waiting += 1;
        self.pollers.iter().for_each(|(wake, _)| wake.send(()).expect("no polling thread panics"));

        loop {
            assert!(seen.wrong.is_empty(), "{}", seen.wrong.join("\n"));

            // Evaluate the condition only when every node has been polled since this call began.
            let view = seen.view_since(start);
            if view.len() == self.pollers.len()
                && let Some(result) = found(&view)
            {
                seen.waiting -= 1;
                return result;
            }

            let waited = now() - start;
            if waited >= PATIENCE {
                // Unlock before the panic, because the `Drop` code of the cluster reads these
                // results too.
                drop(seen);
                panic!("timed out after {waited:?}: {what}; last seen: {view:#?}");
            }
            let rest = PATIENCE.saturating_sub(waited);
            let (relocked, _) = updated.wait_timeout(seen, rest).expect("no polling thread panics");
            seen = relocked;
        }
    }

    /// Stops polling, and returns the safety violations that were detected.
    pub(crate) fn end(&mut self) -> Vec<String> {
        for (wake, thread) in self.pollers.drain(..) {
            drop(wake);
            thread.join().expect("no polling thread panics");
        }

        let (results, _) = &*self.seen;
        lock(results).wrong.clone()
    }
}

/// Polls the node `name` at its control socket in a loop, and records the responses in `shared`. A
/// message on the channel `woken` triggers the next poll at once. Returns when the channel's sender
/// is dropped.
fn poll_node(name: &str, socket: &Path, woken: &Receiver<()>, shared: &(Mutex<Seen>, Condvar)) {
    let (results, updated) = shared;
    loop {
        let pause = lock(results).pause();
        if woken.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected) {
            return;
        }
        // One poll serves all wake-ups that have arrived so far.
        woken.try_iter().for_each(drop);

        let before = now();
        let report = ask(socket);
        let after = now();
        lock(results).record_response(name, before, after, report);
        updated.notify_all();
    }
}

impl Seen {
    /// Returns the time until the next poll. While a test waits, the interval grows with the time
    /// that it has waited.
    fn pause(&self) -> Duration {
        if self.is_close {
            pause_after(Duration::ZERO)
        } else if self.waiting == 0 {
            IDLE_PAUSE
        } else {
            pause_after(now() - self.awaited)
        }
    }

    /// Returns the latest reports of those nodes that were last polled at or after `start`.
    fn view_since(&self, start: Duration) -> View {
        let fresh = self.latest.iter().filter(|(_, poll)| poll.asked >= start);
        fresh.map(|(name, poll)| (name.clone(), poll.report.clone())).collect()
    }

    /// Records the response of `node` to a status request that was sent at `before` and completed
    /// at `after`.
    fn record_response(
        &mut self,
        node: &str,
        before: Duration,
        after: Duration,
        report: Option<StatusReport>,
    ) {
        if let Some(report) = report.as_ref().filter(|report| report.role.as_str() == "master") {
            self.acted(node, report.term, before, after);
        }
        self.latest.insert(node.to_owned(), Poll { asked: before, report });
    }

    /// Records that `node` claimed to be master of `term` in a status response. The request was
    /// sent at `before`, and the response arrived at `after`.
    ///
    /// Reports a violation if another node was master at the same time, or if an earlier master had
    /// the same or a higher term.
    pub(crate) fn acted(&mut self, node: &str, term: u64, before: Duration, after: Duration) {
        // Find the period of this node and term, or begin one.
        let is_this_reign = |reign: &Reign| reign.node == node && reign.term == term;
        let index = match self.reigns.iter().position(is_this_reign) {
            Some(index) => index,
            None => {
                let node = node.to_owned();
                self.reigns.push(Reign { node, term, asked: before, from: after, until: after });
                self.reigns.len() - 1
            }
        };

        // The node produced its answer at some time between `before` and `after`, and may have lost
        // mastership right after that. So it is only known to have been master until `before`.
        self.reigns[index].until = self.reigns[index].until.max(before);

        let this = self.reigns[index].clone();
        for other in self.reigns.iter().filter(|reign| !is_this_reign(reign)) {
            let overlap = this.until.min(other.until).saturating_sub(this.from.max(other.from));
            if other.node != this.node && !overlap.is_zero() {
                self.wrong.push(format!("two masters for {overlap:?}: {this:?} and {other:?}"));
            }

            let has_begun_earlier = other.from < this.asked;
            if has_begun_earlier && other.term >= this.term {
                self.wrong.push(format!("terms do not rise: {this:?} and {other:?}"));
            }
        }
    }
}

/// Requests the status from the daemon at `socket`. Returns `None` if the daemon does not respond.
pub(crate) fn ask(socket: &Path) -> Option<StatusReport> {
    let mut stream = UnixStream::connect(socket).ok()?;
    stream.set_read_timeout(Some(ANSWER_LIMIT)).ok()?;
    stream.set_write_timeout(Some(ANSWER_LIMIT)).ok()?;

    control_frame::write(&mut stream, &Request::Status {}).ok()?;
    match control_frame::read(&mut stream).ok()? {
        Response::Status(report) => Some(*report),
        // The daemon reports a timeout if its machine was suspended while the request was in
        // flight. Treat that as no response.
        Response::Error(error) if error.message.contains("timed out") => None,
        other => panic!("asked for the status, answered {other:?}"),
    }
}

fn lock(seen: &Mutex<Seen>) -> MutexGuard<'_, Seen> {
    // Ignore poisoning. A failed assertion poisons the mutex, and a second panic during cleanup
    // would abort all tests.
    seen.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
