//! Collects the data that `quorate doctor` requests from the daemon: its status, and facts that
//! only the daemon knows. Collecting them does not write files, open connections or block.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_protocol::durable::Document;
use quorate_protocol::time::WallTime;
use quorate_protocol::types::Moment;
use quorate_storage::write_timeout::WriteInProgress;
use quorate_supervisor::oom;
use quorate_wire::control::{AlarmReport, FactsReport, StatusReport, TimingReport, WritesReport};
use quorate_wire::hello::SPOKEN;
use quorate_wire::words::EventLevel;
use rustix::process::{Resource, getrlimit};

use crate::core::driver::{Driver, View};
use crate::events::Stamp;

/// The facts that the daemon keeps for `quorate doctor`.
#[derive(Debug)]
pub struct DoctorFacts {
    /// The address on which the daemon listens.
    pub listens: String,
    /// Tracks the writes of the node's state to disk.
    pub writing: Arc<WriteInProgress>,
    /// Whether the daemon serves no HTTP because the default address was in use at its start.
    pub is_http_taken: bool,
    /// Whether the daemon's hooks are run by a separate supervisor process.
    pub has_guard: bool,
    /// The period in which no daemon ran on this node. It begins at the previous daemon's last
    /// write to disk, and ends at the start of this daemon.
    pub downtime: Option<(WallTime, WallTime)>,
}

impl DoctorFacts {
    /// Returns the report for `quorate doctor` at the time `now`. The fields `uncontained` and
    /// `obstacles` are left empty for the caller to fill in.
    pub fn facts(
        &self,
        driver: &Driver,
        view: &View,
        status: StatusReport,
        now: Moment,
    ) -> FactsReport {
        let document = &view.committed;
        let own = view.accepted.config.members.find(driver.name());

        FactsReport {
            member: status.member.clone(),
            address: own.map(|member| member.address.to_string()),
            listens: self.listens.clone(),
            speaks: SPOKEN.to_string(),
            understands: document.config.is_understood,
            timing: timing(document),
            writes: self.writes(now),
            alarms: alarms(driver),
            files_max: getrlimit(Resource::Nofile).current,
            // `may_exceed` is true if this process has `CAP_IPC_LOCK`. It can then lock any amount
            // of memory, so no limit is reported.
            locked_max: if oom::may_exceed() { None } else { getrlimit(Resource::Memlock).current },
            user: rustix::process::geteuid().as_raw(),
            has_guard: self.has_guard,
            uncontained: Vec::new(),
            obstacles: Vec::new(),
            ignored: quorate_settings::ignored_settings(&document.config),
            status,
        }
    }

    fn writes(&self, now: Moment) -> WritesReport {
        WritesReport { under_way_ms: self.writing_ms(now), ..self.writing.times().report() }
    }

    /// Returns for how many milliseconds the current write of the node's state has been running, or
    /// `None` if no write is in progress.
    pub(super) fn writing_ms(&self, now: Moment) -> Option<u64> {
        self.writing.since().map(|since| now.boot_ns.saturating_sub(since) / 1_000_000)
    }
}

fn timing(document: &Document) -> TimingReport {
    let timing = &document.config.timing;
    let us = |span: std::time::Duration| u64::try_from(span.as_micros()).unwrap_or(u64::MAX);
    TimingReport {
        heartbeat_us: us(timing.heartbeat()),
        dead_after_us: us(timing.dead_after()),
        stop_us: us(timing.stop()),
        drift_ppm: timing.drift_ppm(),
        stagger_us: us(timing.stagger()),
        adapt_us: timing.adapt().map(us),
    }
}

/// Returns, for each kind of alarm in the event buffer, how often it occurred and how long ago it
/// last occurred. Older alarms may already have been dropped from the buffer.
fn alarms(driver: &Driver) -> BTreeMap<String, AlarmReport> {
    let Stamp { uptime_ms, .. } = driver.stamp();
    let mut alarms: BTreeMap<String, AlarmReport> = BTreeMap::new();
    for event in driver.events().iter().filter(|event| event.level == EventLevel::Alarm) {
        let alarm = alarms.entry(event.code.clone()).or_default();
        alarm.count += 1;
        // The events are ordered from oldest to newest, so the last assignment wins.
        alarm.last_ms = uptime_ms.saturating_sub(event.uptime_ms);
    }
    alarms
}
