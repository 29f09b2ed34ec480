//! Periods of mastership, derived from a node's events: who was master from when to when, why that
//! ended, and when there was no master or the daemon was not running.
//!
//! ```text
//!   daemon-started   master-changed    master-changed    daemon-stopped   daemon-started
//!         │ no-master       │ master alpha     │ no-master        │ not-watched     │ ...
//! ```
//!
//! Within one run of the daemon, durations are measured with its own clock, which cannot be set;
//! across a restart there is only the wall clock. A term has one master and one mastership: if it
//! is the same after a restart, it has lasted all the time. A master that falls silent or crashes
//! is counted until it was last seen, not until this node noticed. If this daemon itself was
//! killed, nothing is claimed for the time after its last event or its last write to the disk.

use std::time::{Duration, UNIX_EPOCH};

use quorate_config::wire::codes::Code;
use quorate_config::wire::control::{EventReport, HistoryEnd, ReignReport, SCHEMA};

/// Values of `kind`.
pub const MASTER: &str = "master";
const NO_MASTER: &str = "no-master";
/// The daemon was not running.
pub(crate) const NOT_WATCHED: &str = "not-watched";

/// Why a mastership ended that was directly followed by another one.
const SUPERSEDED: &str = "ended-superseded";

/// A time that a node reported.
#[derive(Clone, Debug)]
struct Instant {
    time: String,
    uptime_ms: u64,
    run: u64,
}

impl Instant {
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

    fn since(&self, earlier: &Self) -> u64 {
        if self.run == earlier.run {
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

/// The periods so far. The last one may be open.
#[derive(Debug, Default)]
struct MastershipBuilder {
    periods: Vec<(ReignReport, Instant)>,
    run: u64,
    is_open: bool,
    last_event: Option<Instant>,
}

/// The periods that `events` describe, oldest first. The last one lasts until `end`, or until the
/// last event.
pub(crate) fn periods(events: &[EventReport], end: Option<&HistoryEnd>) -> Vec<ReignReport> {
    let mut builder = MastershipBuilder::of(events);
    let now =
        end.map(|end| builder.instant(&end.time, end.uptime_ms)).or(builder.last_event.take());
    builder.finish(now)
}

/// The same for a daemon that does not answer `now`, and last wrote to its disk at `last_write`.
pub(crate) fn periods_without_daemon(
    events: &[EventReport],
    last_write: Option<&str>,
    now: &str,
) -> Vec<ReignReport> {
    let mut builder = MastershipBuilder::of(events);
    builder.end_killed_run(last_write, now);
    builder.run += 1;
    let now = builder.instant(now, 0);
    builder.finish(Some(now))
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

    fn finish(mut self, now: Option<Instant>) -> Vec<ReignReport> {
        if let (true, Some(now), Some((period, from))) =
            (self.is_open, now, self.periods.last_mut())
        {
            period.lasted_ms = now.since(from);
        }
        self.periods.into_iter().map(|(period, _)| period).collect()
    }

    fn instant(&self, time: &str, uptime_ms: u64) -> Instant {
        Instant { time: time.to_owned(), uptime_ms, run: self.run }
    }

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
            _ => self.change(event),
        }
    }

    /// Ends a run that has reported no stop by `now`. It lasted until its last event or write.
    fn end_killed_run(&mut self, last_write: Option<&str>, now: &str) {
        let is_watching = self.periods.last().is_some_and(|(last, _)| last.kind != NOT_WATCHED);
        let Some(last_event) = self.last_event.take() else { return };
        if !is_watching {
            return;
        }
        // These texts sort by time. A write has no uptime, so it belongs to no run.
        let written = last_write.filter(|time| (last_event.time.as_str()..=now).contains(time));
        let written =
            written.map(|time| Instant { time: time.to_owned(), uptime_ms: 0, run: u64::MAX });
        let end = written.unwrap_or(last_event);
        self.close(&end, Code::EndedDaemonLost.name());
        self.open(NOT_WATCHED, end, Code::EndedDaemonLost.name());
        self.mark_last_change_uncertain();
    }

    fn change(&mut self, event: &EventReport) {
        let Some(change) = &event.change else { return };
        let at = self.instant(&event.time, event.uptime_ms);
        let reason = event.reason.as_deref().unwrap_or(&event.code);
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
        let ended = match (&change.from, &change.to) {
            (Some(_), Some(_)) if change.silent_ms.is_none() => SUPERSEDED,
            (Some(_) | None, _) => reason,
        };
        self.close(&at, ended);
        match &change.to {
            Some(master) if self.continues(master, change.term) => {}
            Some(master) => {
                self.open(MASTER, at, reason);
                if let Some((period, _)) = self.periods.last_mut() {
                    (period.master, period.term) = (Some(master.clone()), Some(change.term));
                }
            }
            None => self.open(NO_MASTER, at, reason),
        }
    }

    /// This node did not see when the last period replaced the one before.
    fn mark_last_change_uncertain(&mut self) {
        self.periods.iter_mut().rev().take(2).for_each(|(period, _)| period.exact = false);
    }

    /// Reopens the last mastership if this is the same one, and it was followed only by a restart
    /// of this daemon.
    fn continues(&mut self, master: &str, term: u64) -> bool {
        let is_it = |period: &ReignReport| {
            period.master.as_deref() == Some(master) && period.term == Some(term)
        };
        let is_restart = |period: &ReignReport| {
            [Code::DaemonStarted, Code::DaemonStopped, Code::EndedDaemonLost]
                .map(Code::name)
                .contains(&period.began.as_str())
        };
        let Some(found) = self.periods.iter().rposition(|(period, _)| !is_restart(period)) else {
            return false;
        };
        if !is_it(&self.periods[found].0) || found + 1 == self.periods.len() {
            return false;
        }
        self.periods.truncate(found + 1);
        if let Some((period, _)) = self.periods.last_mut() {
            (period.until, period.ended, period.exact) = (None, None, true);
        }
        self.is_open = true;
        true
    }

    fn open(&mut self, kind: &str, at: Instant, began: &str) {
        let period = ReignReport {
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
        };
        self.periods.push((period, at));
        self.is_open = true;
    }

    fn close(&mut self, at: &Instant, why: &str) {
        if let (true, Some((period, from))) = (self.is_open, self.periods.last_mut()) {
            period.lasted_ms = at.since(from);
            period.until = Some(at.time.clone());
            period.ended = Some(why.to_owned());
        }
        self.is_open = false;
    }
}
