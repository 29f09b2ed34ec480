//! Derives from a node's events who was master when, and why each mastership ended. The result is a
//! list of periods. It also has periods for the times without a master, and for the times when the
//! daemon was not running (`not-watched`).
//!
//! ```text
//!   daemon-started   master-changed    master-changed    daemon-stopped   daemon-started
//!         │ no-master       │ master alpha     │ no-master        │ not-watched     │ ...
//! ```
//!
//! Within one run of the daemon, durations are measured with its uptime, which is not affected by
//! changes to the system clock. Across a restart, only the wall clock is available.
//!
//! - A term has only one master and one mastership. If the term is the same after a restart of the
//!   daemon, the mastership lasted throughout the restart.
//! - If a master stops responding or crashes, its period ends when it was last seen, not when this
//!   node noticed.
//! - If this daemon was killed, the time after its last event or disk write counts as not watched.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use quorate_wire::codes::Code;
use quorate_wire::control::{EventReport, HistoryEnd, ReignReport, SCHEMA};

/// The `ReignReport::kind` of a period in which some node was master.
pub const MASTER: &str = "master";
/// The `ReignReport::kind` of a period in which this node knew of no master.
const NO_MASTER: &str = "no-master";
/// The `ReignReport::kind` of a period in which this node's daemon was not running.
pub(crate) const NOT_WATCHED: &str = "not-watched";

/// The reason recorded for the end of a mastership when another master took over directly.
const SUPERSEDED: &str = "ended-superseded";

/// A point in time, by both the wall clock and the daemon's uptime.
#[derive(Clone, Debug)]
struct Instant {
    /// The wall-clock time in RFC 3339 format.
    time: String,
    uptime_ms: u64,
    /// Identifies the run of the daemon. Uptimes are comparable only within the same run.
    run: u64,
}

impl Instant {
    /// The `run` of an instant whose uptime is unknown. No real run has this number.
    const UNKNOWN_RUN: u64 = u64::MAX;

    /// Creates an instant of which only the wall-clock time is known. Durations from or to such an
    /// instant are measured with the wall clock.
    fn of_wall_clock(time: &str) -> Self {
        Self { time: time.to_owned(), uptime_ms: 0, run: Self::UNKNOWN_RUN }
    }

    /// Returns the instant `ms` milliseconds earlier.
    fn before(&self, ms: u64) -> Self {
        let wall = humantime::parse_rfc3339(&self.time).ok();
        let wall = wall.and_then(|wall| wall.checked_sub(Duration::from_millis(ms)));
        // humantime cannot format a time before 1970.
        let time = wall.filter(|wall| *wall >= UNIX_EPOCH).map(humantime::format_rfc3339_millis);

        Self {
            time: time.map_or_else(|| self.time.clone(), |time| time.to_string()),
            uptime_ms: self.uptime_ms.saturating_sub(ms),
            run: self.run,
        }
    }

    /// Returns the milliseconds from `earlier` to this instant. Uses the uptime within one run of
    /// the daemon, and the wall clock otherwise.
    fn since(&self, earlier: &Self) -> u64 {
        if self.run == earlier.run && self.run != Self::UNKNOWN_RUN {
            return self.uptime_ms.saturating_sub(earlier.uptime_ms);
        }

        let wall = |text: &str| humantime::parse_rfc3339(text).ok();
        let span = match (wall(&self.time), wall(&earlier.time)) {
            (Some(later), Some(earlier)) => later.duration_since(earlier).ok(),
            (None, _) | (_, None) => None,
        };
        u64::try_from(span.unwrap_or(Duration::ZERO).as_millis()).unwrap_or(u64::MAX)
    }
}

/// A period in the list that is being built.
#[derive(Debug)]
struct Period {
    report: ReignReport,
    start: Instant,
}

/// Builds the list of periods from a node's events, one event at a time.
#[derive(Debug, Default)]
struct MastershipBuilder {
    /// The periods so far, oldest first.
    periods: Vec<Period>,
    /// The number of the current run of the daemon. It increases at each start.
    run: u64,
    /// Whether the last period has not ended yet.
    is_open: bool,
    /// The time of the latest event that was added.
    last_event: Option<Instant>,
    /// The known losses by term. The event may come before or after the change of master.
    losses: BTreeMap<u64, String>,
}

/// Returns the periods that `events` describe, oldest first. The last period lasts until `end`, or
/// until the last event if `end` is `None`.
pub fn periods(events: &[EventReport], end: Option<&HistoryEnd>) -> Vec<ReignReport> {
    let mut builder = MastershipBuilder::of(events);
    let now = match end {
        Some(end) => Some(builder.instant(&end.time, end.uptime_ms)),
        None => builder.last_event.take(),
    };
    builder.finish(now)
}

/// Returns the periods that `events` describe, for a daemon that is not responding. `last_write` is
/// the wall-clock time of the daemon's last disk write, and `now` is the current time.
pub(crate) fn periods_without_daemon(
    events: &[EventReport],
    last_write: Option<&str>,
    now: &str,
) -> Vec<ReignReport> {
    let mut builder = MastershipBuilder::of(events);
    builder.end_killed_run(last_write, now);
    builder.finish(Some(Instant::of_wall_clock(now)))
}

impl MastershipBuilder {
    fn of(events: &[EventReport]) -> Self {
        let mut builder = Self::default();
        for event in events {
            builder.add(event);
            builder.last_event = Some(builder.instant(&event.time, event.uptime_ms));
        }
        builder
    }

    /// Returns the periods. If the last one is still open, its duration is measured up to `now`.
    fn finish(mut self, now: Option<Instant>) -> Vec<ReignReport> {
        if self.is_open
            && let Some(now) = now
            && let Some(period) = self.periods.last_mut()
        {
            period.report.lasted_ms = now.since(&period.start);
        }
        let report = |Period { report, .. }| ReignReport {
            loss: report.term.and_then(|term| self.losses.remove(&term)),
            ..report
        };
        self.periods.into_iter().map(report).collect()
    }

    fn instant(&self, time: &str, uptime_ms: u64) -> Instant {
        Instant { time: time.to_owned(), uptime_ms, run: self.run }
    }

    /// Updates the periods with the next event.
    fn add(&mut self, event: &EventReport) {
        match Code::find(&event.code) {
            Some(Code::DaemonStarted) => {
                self.end_killed_run(event.previous_write.as_deref(), &event.time);
                self.run += 1;
                let at = self.instant(&event.time, event.uptime_ms);
                self.close(&at, Code::DaemonStarted.name());
                self.open(NO_MASTER, at, Code::DaemonStarted.name());
            }
            Some(Code::DaemonStopped) => {
                let at = self.instant(&event.time, event.uptime_ms);
                self.close(&at, Code::DaemonStopped.name());
                self.open(NOT_WATCHED, at, Code::DaemonStopped.name());
            }
            Some(Code::DataLost) => {
                // A node that restarts logs the last loss of its master again.
                let losses = self.losses.entry(event.term).or_insert_with(|| event.message.clone());
                if !losses.ends_with(&event.message) {
                    losses.push_str("; later, ");
                    losses.push_str(&event.message);
                }
            }
            _ => self.change(event),
        }
    }

    /// Handles a daemon that was killed, and so logged no stop event. Does nothing after a clean
    /// stop.
    ///
    /// Ends the current period at the daemon's last sign of life, which is an event or a disk
    /// write. Then opens a `NOT_WATCHED` period for the time in which the daemon was down.
    fn end_killed_run(&mut self, last_write: Option<&str>, now: &str) {
        let is_watching = self.periods.last().is_some_and(|last| last.report.kind != NOT_WATCHED);
        let Some(last_event) = self.last_event.take() else { return };
        if !is_watching {
            return;
        }

        // Find the last time at which the daemon is known to have been running. Use its last disk
        // write if that lies between its last event and `now`. Otherwise use its last event. (RFC
        // 3339 timestamps can be compared as strings.)
        let end = match last_write {
            Some(time) if last_event.time.as_str() <= time && time <= now => {
                Instant::of_wall_clock(time)
            }
            Some(_) | None => last_event,
        };

        self.close(&end, Code::EndedDaemonLost.name());
        self.open(NOT_WATCHED, end, Code::EndedDaemonLost.name());
        self.mark_last_change_uncertain();
    }

    /// Applies `event` if it reports a change of master.
    fn change(&mut self, event: &EventReport) {
        let Some(change) = &event.change else { return };
        let at = self.instant(&event.time, event.uptime_ms);
        let reason = event.reason.as_deref().unwrap_or(&event.code);
        if let Some(period) = self.periods.last_mut()
            && period.report.master == change.from
        {
            period.report.cause.clone_from(&change.cause);
        }

        // `silent_ms` is set if the previous master stopped responding. End that master's period at
        // the moment when it was last seen. The time after that is a period without a master.
        if let Some(silent_ms) = change.silent_ms {
            let last_seen = at.before(silent_ms);
            let why = if change.to.is_some() { SUPERSEDED } else { reason };
            self.close(&last_seen, why);
            self.open(NO_MASTER, last_seen, why);
            self.mark_last_change_uncertain();
            if change.to.is_none() {
                return;
            }
        }

        // End the current period, and record why it ended. That is normally the event's `reason`.
        // But if one master directly replaces another, `reason` only says why the new one was
        // chosen, so record `SUPERSEDED` instead.
        let is_direct_change =
            change.from.is_some() && change.to.is_some() && change.silent_ms.is_none();
        self.close(&at, if is_direct_change { SUPERSEDED } else { reason });

        // Start the next period. It has no master if `change.to` is `None`.
        //
        // If this daemon has restarted and found the same master in the same term, no new period is
        // needed: `try_reopen` continues the earlier one.
        let Some(master) = &change.to else {
            self.open(NO_MASTER, at, reason);
            return;
        };
        if self.try_reopen(master, change.term) {
            return;
        }

        self.open(MASTER, at, reason);
        if let Some(period) = self.periods.last_mut() {
            period.report.master = Some(master.clone());
            period.report.term = Some(change.term);
        }
    }

    /// Marks the last two periods as inexact, because this node did not observe the moment at which
    /// one ended and the other began.
    fn mark_last_change_uncertain(&mut self) {
        for period in self.periods.iter_mut().rev().take(2) {
            period.report.exact = false;
        }
    }

    /// Reopens the last mastership period if it has the same `master` and `term`, and was
    /// interrupted only by restarts of this daemon. Returns whether it was reopened.
    fn try_reopen(&mut self, master: &str, term: u64) -> bool {
        // Skip the trailing periods that began because this daemon started, stopped or crashed.
        // `index` is the period just before them.
        let restart_reasons =
            [Code::DaemonStarted, Code::DaemonStopped, Code::EndedDaemonLost].map(Code::name);
        let is_restart = |period: &Period| restart_reasons.contains(&period.report.began.as_str());
        let Some(index) = self.periods.iter().rposition(|period| !is_restart(period)) else {
            return false;
        };

        let has_restarted_since = index + 1 < self.periods.len();
        let report = &mut self.periods[index].report;
        let is_same_mastership =
            report.master.as_deref() == Some(master) && report.term == Some(term);
        if !is_same_mastership || !has_restarted_since {
            return false;
        }

        // This daemon has restarted, and has found the same master in the same term. That master
        // must have stayed in office throughout. Reopen its period, and delete the later periods,
        // which only record the daemon's downtime and restart.
        report.until = None;
        report.ended = None;
        report.cause = None;
        report.exact = true;
        self.periods.truncate(index + 1);
        self.is_open = true;
        true
    }

    /// Starts a new period. `began` is the reason code for its start.
    fn open(&mut self, kind: &str, at: Instant, began: &str) {
        let report = ReignReport {
            schema: SCHEMA,
            kind: kind.to_owned(),
            master: None,
            term: None,
            from: at.time.clone(),
            until: None,
            lasted_ms: 0,
            exact: true,
            began: began.to_owned(),
            ended: None,
            cause: None,
            loss: None,
        };
        self.periods.push(Period { report, start: at });
        self.is_open = true;
    }

    /// Ends the open period, if there is one. `why` is the reason code for its end.
    fn close(&mut self, at: &Instant, why: &str) {
        if self.is_open
            && let Some(period) = self.periods.last_mut()
        {
            period.report.lasted_ms = at.since(&period.start);
            period.report.until = Some(at.time.clone());
            period.report.ended = Some(why.to_owned());
        }
        self.is_open = false;
    }
}
