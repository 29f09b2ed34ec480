//! The threads that follow the record for readers. `uptime` counts the verdicts each second;
//! `uptime-sync` waits for the disk and for other nodes; `record-relay` is [`relay::run`].

use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};
use quorate_alerting::checks::uplink;
use quorate_alerting::record::currency::UptimeCounter;
use quorate_alerting::record::{Record, Subject};
use quorate_config::wire::hello::FeatureLevel;
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_system::poll::Deadline;
use quorate_system::thread::{spawn, spawn_with_stack};

use crate::daemon::relay;
use crate::daemon::service::{Monitor, MonitorView, STACK};
use crate::history::exchange::PeerListing;

/// The interval at which files are compared with other nodes and written.
const SYNC_EVERY: Duration = Duration::from_secs(15 * 60);
/// The first pause after a node has not answered; it doubles up to the usual interval.
const RETRY_FIRST: Duration = Duration::from_secs(2);
/// Clocks that differ by more would count one outage at two times.
const SKEW_MAX: Duration = Duration::from_secs(30);

/// Records history until it is dropped.
pub(super) struct Recorder {
    _stop: Sender<()>,
}

impl Recorder {
    pub(super) fn start(monitor: &Arc<Monitor>) -> Self {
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
    /// Before this daemon stops: writes the history, and waits at most `limit` for the disk.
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

struct Recording {
    monitor: Arc<Monitor>,
    /// Whether the time here is far from the master's, because this node gets no clocks of others:
    /// it is an observer, or they run an earlier release. It then only copies history.
    is_skewed: AtomicBool,
}

impl Recording {
    /// Counts until `stopped` is closed, and reports the end of each gap.
    fn count(&self, stopped: &Receiver<()>, gap: &Sender<()>) {
        let history = self.monitor.history();
        let mut counter = UptimeCounter::default();
        let mut record = Arc::<Record>::default();
        let mut is_clock_wrong = false;
        // All nodes look in the middle of the same second, and so mostly see the same verdicts.
        let pause = || Duration::from_millis(1000 - (self.monitor.now().wall.0 + 500) % 1000);
        while stopped.recv_timeout(pause()) == Err(RecvTimeoutError::Timeout) {
            let view = match self.monitor.view() {
                Some(view) if view.master.is_some() && self.monitor.has_time() => view,
                Some(_) | None => {
                    counter.interrupt();
                    continue;
                }
            };
            if !Arc::ptr_eq(&record, &view.record) {
                history.note_incidents(&record, &view.record, view.now.wall);
                record = Arc::clone(&view.record);
            }
            let error = self.monitor.clock_error();
            if !mem::replace(&mut is_clock_wrong, error > SKEW_MAX) && is_clock_wrong {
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
                // If the channel is full, a round is due already.
                None => gap.try_send(()).unwrap_or(()),
                Some(_) if is_skewed || is_estimated => {}
                Some(spans) => spans.into_iter().for_each(|span| {
                    let at = WallTime(span.seconds.start * 1000);
                    let mut windows = view.windows.active(at);
                    // Like planned work, that time is left out of the uptime.
                    windows.extend(uplink::checks_behind(&span.record, &view.settings.config));
                    let planned = span.record.planned_work(&view.settings.config, windows, at);
                    history
                        .count(span.seconds, &span.record, &planned, &|it| latency_us(&view, it));
                }),
            }
        }
    }

    /// Asks all voters after each gap and at each interval, and again those that did not answer.
    fn sync(&self, gaps: &Receiver<()>) {
        let mut due = Deadline::after(SYNC_EVERY);
        let mut retry = RETRY_FIRST;
        let mut pending = Vec::new();
        loop {
            let pause = if pending.is_empty() { due.left() } else { retry.min(due.left()) };
            let woken = gaps.recv_timeout(pause);
            let is_due = due.has_passed();
            match woken {
                Err(RecvTimeoutError::Disconnected) => return save(&self.monitor),
                Err(RecvTimeoutError::Timeout) if !is_due => retry = SYNC_EVERY.min(retry * 2),
                Ok(()) | Err(RecvTimeoutError::Timeout) => {
                    (pending, retry) = (self.monitor.other_voters(), RETRY_FIRST)
                }
            }
            pending.retain(|peer| {
                let filled = self.fill_from(peer);
                filled.map_err(|why| log::debug!("no uptime history from {peer}: {why}")).is_err()
            });
            if is_due {
                save(&self.monitor);
                due = Deadline::after(SYNC_EVERY);
            }
        }
    }

    fn fill_from(&self, peer: &Name) -> Result<(), String> {
        // Without M13, a node that lags counts its outdated record as uptime.
        let connections = self.monitor.driver.connections();
        let connection = connections.iter().find(|(id, _)| *id.as_str() == **peer);
        if connection.and_then(|(_, it)| it.peer_info.level) < Some(FeatureLevel::RECORDS) {
            return Err("its release is unknown, or counts unconfirmed uptime".to_owned());
        }
        let ask = |request: &[u8]| self.monitor.ask_history(peer, request);
        let listing = PeerListing::fetch(&ask)?;
        let skew = Duration::from_millis(listing.now.0.abs_diff(self.monitor.now().wall.0));
        let is_skewed = skew > SKEW_MAX;
        if self.monitor.view().is_some_and(|view| view.master.as_ref() == Some(peer)) {
            if !self.is_skewed.swap(is_skewed, Ordering::Relaxed) && is_skewed {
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

/// The mean latency at the nodes that see `subject` up.
fn latency_us(view: &MonitorView, subject: &Subject) -> Option<u64> {
    let Subject::Check(name, node) = subject else { return None };
    let policy = view.settings.config.checks.get(name)?;
    let mut sum = 0_u64;
    let mut count = 0;
    for report in view.reports.of(name).iter().filter(|it| it.outcome().is_up()) {
        if node.as_ref().is_none_or(|it| *it == report.node)
            && report.is_valid(policy, view.now.local)
        {
            (sum, count) = (sum.saturating_add(report.observation.result.latency_us), count + 1);
        }
    }
    sum.checked_div(count)
}
