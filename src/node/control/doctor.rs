//! Collects what `quorate doctor` needs from a daemon: its status, and facts that only the daemon
//! knows. Nothing is written, connected or waited for to obtain them.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_config::settings;
use quorate_config::wire::control::{
    AlarmReport, FactsReport, StatusReport, TimingReport, WritesReport,
};
use quorate_config::wire::hello::SPOKEN;
use quorate_config::wire::words::EventLevel;
use quorate_protocol::durable::Document;
use quorate_protocol::time::WallTime;
use quorate_protocol::types::Moment;
use quorate_supervisor::oom;
use rustix::process::{Resource, getrlimit};

use crate::core::driver::{Driver, View};
use crate::events::Stamp;
use crate::storage::write_timeout::WriteInProgress;

/// What the daemon keeps for `quorate doctor`.
#[derive(Debug)]
pub struct DoctorFacts {
    /// The address on which it listens.
    pub listens: String,
    pub writing: Arc<WriteInProgress>,
    /// Whether a supervisor runs its hooks.
    pub has_guard: bool,
    /// When the previous daemon last wrote to the disk, and when this one started.
    pub downtime: Option<(WallTime, WallTime)>,
}

impl DoctorFacts {
    /// All facts at `now`, without the programs under mastership.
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
            locked_max: if oom::may_exceed() { None } else { getrlimit(Resource::Memlock).current },
            user: rustix::process::geteuid().as_raw(),
            has_guard: self.has_guard,
            uncontained: Vec::new(),
            obstacles: Vec::new(),
            ignored: settings::ignored_settings(&document.config),
            status,
        }
    }

    fn writes(&self, now: Moment) -> WritesReport {
        WritesReport { under_way_ms: self.writing_ms(now), ..self.writing.times().report() }
    }

    /// The age of a write of the state that has not finished.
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

/// The alarms that are still in the event buffer, which forgets the oldest.
fn alarms(driver: &Driver) -> BTreeMap<String, AlarmReport> {
    let Stamp { uptime_ms, .. } = driver.stamp();
    let mut alarms: BTreeMap<String, AlarmReport> = BTreeMap::new();
    for event in driver.events().iter().filter(|event| event.level == EventLevel::Alarm) {
        let alarm = alarms.entry(event.code.clone()).or_default();
        alarm.count += 1;
        alarm.last_ms = uptime_ms.saturating_sub(event.uptime_ms);
    }
    alarms
}
