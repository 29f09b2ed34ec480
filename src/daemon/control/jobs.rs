//! Answers to `quorate jobs`, and what `quorate doctor` needs to know about jobs.

use std::collections::BTreeMap;

use super::{Control, busy, refusal};
use crate::daemon::monitor::CommandError;
use crate::daemon::workload::jobs::time;
use crate::protocol::jobs::{JOB_RECORD, JobRecord, JobRun};
use crate::protocol::time::as_ms;
use crate::settings::names;
use crate::wire::codes::Code;
use crate::wire::control::{Response, SCHEMA};
use crate::wire::findings::Effect;
use crate::wire::jobs::{JobChange, JobReport, JobRunReport, JobsReport, UtcOffsets};
use crate::wire::monitoring::ObstacleReport;

impl Control {
    pub(super) fn jobs(&self) -> Response {
        let record: JobRecord = self.driver.record(JOB_RECORD).unwrap_or_default();
        let jobs = record.jobs.iter().map(|(name, job)| JobReport {
            name: name.to_string(),
            runs: job.runs.iter().rev().map(run_report).collect(),
        });
        let master = self.driver.status().master.map(|master| master.id.to_string());
        Response::Jobs(JobsReport { schema: SCHEMA, master, jobs: jobs.collect() })
    }

    pub(super) fn change_jobs(&self, change: JobChange) -> Response {
        match self.monitor().change_jobs(change) {
            Ok(()) => Response::Taken,
            Err(CommandError::Refused(why)) => refusal(&why),
            Err(CommandError::Unavailable(why)) => busy(&why),
        }
    }

    /// Compares the time zones of the nodes that may run jobs, if the cluster has any jobs.
    pub(super) fn time_zone_obstacle(&self) -> Option<ObstacleReport> {
        self.driver.record::<JobRecord>(JOB_RECORD).filter(|record| !record.jobs.is_empty())?;
        let (config, status) = (self.driver.committed().config, self.driver.status());
        let nodes = config.members.all().filter(|member| {
            let is_heard = status.peers.iter().any(|peer| peer.id == member.id && peer.is_heard);
            member.may_lead() && (is_heard || member.id == status.node)
        });
        let mut found = self.monitor().time_zones(nodes.map(|it| it.id.as_str().into()).collect());
        found.sort();
        let mut zones: BTreeMap<UtcOffsets, Vec<&str>> = BTreeMap::new();
        found.iter().for_each(|(node, offsets)| zones.entry(*offsets).or_default().push(node));
        let zones =
            zones.iter().map(|(it, nodes)| format!("{} on {}", zone(*it), names::listed(nodes)));
        let zones: Vec<String> = zones.collect();
        (zones.len() > 1).then(|| ObstacleReport {
            code: Code::TimeZonesDiffer.name().to_owned(),
            effect: Effect::None,
            message: format!(
                "the same cron line fires at different times on these nodes: {}",
                zones.join("; ")
            ),
        })
    }
}

fn run_report(run: &JobRun) -> JobRunReport {
    JobRunReport {
        slot: time(run.slot.from),
        slot_ms: as_ms(run.slot.until.since(run.slot.from)),
        result: run.outcome.word().to_owned(),
        node: run.node.to_string(),
        term: run.id.map(|(term, _)| term),
        attempt: run.attempt,
        at: time(run.at),
        took_ms: run.end.map(|end| end.took_ms),
        exit_code: run.end.and_then(|end| end.code),
    }
}

fn zone(UtcOffsets { january, july }: UtcOffsets) -> String {
    let offset = |seconds: i32| {
        let (sign, minutes) = (if seconds < 0 { '-' } else { '+' }, seconds.unsigned_abs() / 60);
        format!("UTC{sign}{:02}:{:02}", minutes / 60, minutes % 60)
    };
    match january == july {
        true => offset(january),
        false => format!("{} ({} in July)", offset(january), offset(july)),
    }
}
