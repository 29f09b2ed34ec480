//! The threads that maintain the uptime history, and the copy of the incident record that reports
//! show:
//!
//! - `uptime` samples the verdicts once a second and adds them to the history.
//! - `uptime-sync` writes the history to disk, and fills its gaps from other nodes.
//! - `record-relay` runs [`relay::run`].

use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};
use quorate_alerting::checks::uplink;
use quorate_alerting::record::currency::{RecordSpan, UptimeCounter};
use quorate_alerting::record::{Record, Subject};
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_system::poll::Deadline;
use quorate_system::thread::{spawn, spawn_with_stack};

use crate::daemon::relay;
use crate::daemon::service::{Monitor, MonitorView, STACK};
use crate::history::exchange::PeerListing;

/// The interval at which the history is compared with that of other nodes and written to disk.
const SYNC_EVERY: Duration = Duration::from_mins(15);
/// The first retry delay after a node has not responded. The delay doubles up to `SYNC_EVERY`.
const RETRY_FIRST: Duration = Duration::from_secs(2);
/// The largest tolerated difference between the clocks of two nodes. With a larger difference,
/// merging their histories would record one outage at two different times.
const SKEW_MAX: Duration = Duration::from_secs(30);

/// Keeps the `uptime`, `uptime-sync` and `record-relay` threads running. They stop when this value
/// is dropped.
pub(super) struct Recorder {
    _stop: Sender<()>,
}

impl Recorder {
    pub(super) fn start(monitor: &Arc<Monitor>) -> Self {
        // These two channels also shut the threads down. Dropping `stop` ends the `uptime` and
        // `record-relay` threads. When the `uptime` thread exits, it drops `gap`. That in turn ends
        // the `uptime-sync` thread.
        let (stop, stopped) = bounded(0);
        let (gap, gaps) = bounded(1);

        let relaying = Arc::clone(monitor);
        let monitor = Arc::clone(monitor);
        let also_stopped = stopped.clone();
        let counter = Arc::new(Recording { monitor, is_skewed: AtomicBool::new(false) });
        let syncer = Arc::clone(&counter);

        let started = spawn("uptime", move || counter.count(&stopped, &gap))
            .and_then(|_| spawn("uptime-sync", move || syncer.sync(&gaps)))
            .and_then(|_| {
                spawn_with_stack(
                    "record-relay",
                    STACK,
                    Box::new(move || relay::run(&relaying, &also_stopped)),
                )
            });
        if let Err(error) = started {
            log::error!("{error}; restart this node");
        }
        Self { _stop: stop }
    }
}

impl Monitor {
    /// Writes the history before the daemon stops. Waits at most `limit` for the disk.
    pub(crate) fn save_history(self: &Arc<Self>, limit: Duration) {
        if self.view().is_none() {
            return;
        }

        let (done, finished) = bounded::<()>(0);
        let monitor = Arc::clone(self);
        let started = spawn("uptime-sync", move || {
            save(&monitor);
            drop(done);
        });
        if started.is_err() || finished.recv_timeout(limit) == Err(RecvTimeoutError::Timeout) {
            log::warn!("the latest uptime history is not on disk; other nodes will supply it");
        }
    }
}

/// The state that the `uptime` and `uptime-sync` threads share.
struct Recording {
    monitor: Arc<Monitor>,
    /// Whether this node's time differs too much from the master's. If so, this node records no
    /// uptime itself, and only copies the history of other nodes.
    ///
    /// This is rare, because nodes agree on a common time by exchanging clock readings. But an
    /// observer (a non-voting member) may get no such readings.
    ///
    /// Only `fill_from` writes this flag, each time that it gets the master's listing. So the flag
    /// is not updated while this node is master itself, and `count` then ignores it.
    is_skewed: AtomicBool,
}

impl Recording {
    /// Adds the verdicts to the history once a second, until `stopped` is closed. Signals `gap`
    /// whenever counting resumes after an interruption.
    ///
    /// Four tests concern the time:
    ///
    /// | test | meaning | consequence |
    /// |---|---|---|
    /// | `!has_reliable_time()` | the node is still waiting for the clocks of a majority | counting is interrupted |
    /// | `is_estimated` | no clock is credible, so the time of day is unknown | the samples are discarded |
    /// | `is_skewed` | this node's cluster time differs from the master's | the samples are discarded |
    /// | `is_clock_wrong` | this machine's own clock differs from the cluster time | only a warning |
    fn count(&self, stopped: &Receiver<()>, gap: &Sender<()>) {
        let history = self.monitor.history();
        let mut counter = UptimeCounter::default();
        let mut record = Arc::<Record>::default();
        let mut is_clock_wrong = false;

        // Wake up at the middle of each second of the cluster time. All nodes thus sample at the
        // same moment, and usually see the same verdicts.
        let pause = || Duration::from_millis(1000 - (self.monitor.now().wall.0 + 500) % 1000);
        while stopped.recv_timeout(pause()) == Err(RecvTimeoutError::Timeout) {
            // Count uptime only while a master confirms that the incident record is current, and
            // the cluster time is reliable.
            let view = match self.monitor.view() {
                Some(view) if view.master.is_some() && self.monitor.has_reliable_time() => view,
                Some(_) | None => {
                    counter.interrupt();
                    continue;
                }
            };

            // Archive the incidents whenever the record changes.
            if !Arc::ptr_eq(&record, &view.record) {
                history.note_incidents(&record, &view.record, view.now.wall);
                record = Arc::clone(&view.record);
            }

            // Warn once each time that this machine's clock becomes wrong.
            let error = self.monitor.clock_error();
            let was_clock_wrong = mem::replace(&mut is_clock_wrong, error > SKEW_MAX);
            if is_clock_wrong && !was_clock_wrong {
                log::warn!(
                    "this machine's clock is {} s off the time of the cluster, which monitoring \
                     uses instead; synchronize the clocks",
                    error.as_secs()
                );
            }

            let is_master = view.master.as_ref() == Some(&view.node);
            let is_skewed = self.is_skewed.load(Ordering::Relaxed) && !is_master;
            let is_estimated = self.monitor.clock().is_estimated();
            match counter.observe(&record, view.confirmed, view.now) {
                // Counting has just begun or was interrupted, so the history has a gap. Ask the
                // `uptime-sync` thread to fill it from other nodes. If the channel is full, such a
                // request is already pending.
                None => gap.try_send(()).unwrap_or(()),
                // This node's time is unreliable, so count nothing. The missing history is copied
                // from other nodes.
                Some(_) if is_skewed || is_estimated => {}
                Some(spans) => {
                    for span in spans {
                        self.count_span(&view, span);
                    }
                }
            }
        }
    }

    /// Adds the verdicts that applied during `span` to the history.
    fn count_span(&self, view: &MonitorView, span: RecordSpan) {
        let at = WallTime(span.seconds.start * 1000);
        let mut windows = view.windows.active(at);
        // If the nodes' own internet connection (the uplink) is down, checks fail although their
        // targets may be fine. Treat these checks as if they were in a maintenance window, so that
        // the time counts as neither up nor down.
        windows.extend(uplink::checks_behind(&span.record, &view.settings.config));
        let planned = span.record.planned_work(&view.settings.config, windows, at);

        let history = self.monitor.history();
        history.count(span.seconds, &span.record, &planned, &|it| latency_us(view, it));
    }

    /// Copies missing uptime history from all other voters. This happens every `SYNC_EVERY`, and
    /// whenever `gaps` signals a gap in this node's own recording. Voters that did not respond are
    /// retried with a growing delay.
    fn sync(&self, gaps: &Receiver<()>) {
        let mut due = Deadline::after(SYNC_EVERY);
        let mut retry = RETRY_FIRST;
        // The voters that have not responded yet in the current round.
        let mut pending = Vec::new();
        loop {
            let pause = if pending.is_empty() { due.left() } else { retry.min(due.left()) };
            let woken = gaps.recv_timeout(pause);
            let is_due = due.has_passed();

            match woken {
                Err(RecvTimeoutError::Disconnected) => return save(&self.monitor),
                Err(RecvTimeoutError::Timeout) if !is_due => retry = SYNC_EVERY.min(retry * 2),
                // Start a new round of copying from all other voters. Either this node's history
                // has a gap (`Ok`), or the periodic sync is due (`Timeout`).
                Ok(()) | Err(RecvTimeoutError::Timeout) => {
                    pending = self.monitor.other_voters();
                    retry = RETRY_FIRST;
                }
            }

            pending.retain(|peer| {
                let filled = self.fill_from(peer);
                if let Err(why) = &filled {
                    log::debug!("no uptime history from {peer}: {why}");
                }
                filled.is_err()
            });
            if is_due {
                save(&self.monitor);
                due = Deadline::after(SYNC_EVERY);
            }
        }
    }

    /// Copies the parts of the history that this node lacks from `peer`.
    fn fill_from(&self, peer: &Name) -> Result<(), String> {
        let ask = |request: &[u8]| self.monitor.ask_history(peer, request);
        let listing = PeerListing::fetch(&ask)?;
        let skew = Duration::from_millis(listing.now.0.abs_diff(self.monitor.now().wall.0));
        let is_skewed = skew > SKEW_MAX;

        // If the two clocks differ, decide which one is wrong:
        // - If `peer` is the master, distrust this node's clock, and stop recording uptime here.
        // - Otherwise distrust the peer's clock, and do not copy its history.
        if self.monitor.view().is_some_and(|view| view.master.as_ref() == Some(peer)) {
            let was_skewed = self.is_skewed.swap(is_skewed, Ordering::Relaxed);
            if is_skewed && !was_skewed {
                log::warn!(
                    "the clock differs from that of {peer} by {} s, so this node only copies the \
                     uptime history; synchronize the clocks",
                    skew.as_secs()
                );
            }
        } else if is_skewed {
            return Err("its clock differs".to_owned());
        }
        self.monitor.history().fill(&listing, &ask)
    }
}

fn save(monitor: &Monitor) {
    if let Err(why) = monitor.history().save(monitor.now().wall) {
        log::warn!("{why}");
    }
}

/// Returns the mean latency measured by the nodes that see `subject` up.
fn latency_us(view: &MonitorView, subject: &Subject) -> Option<u64> {
    let Subject::Check(name, node) = subject else { return None };
    let policy = view.settings.config.checks.get(name)?;

    let mut sum = 0_u64;
    let mut count = 0_u64;
    for report in view.reports.of(name).iter().filter(|it| it.outcome().is_up()) {
        if node.as_ref().is_none_or(|it| *it == report.node)
            && report.is_valid(policy, view.now.local)
        {
            sum = sum.saturating_add(report.observation.result.latency_us);
            count += 1;
        }
    }

    sum.checked_div(count)
}
