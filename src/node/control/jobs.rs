//! Answers to `quorate jobs`, what `quorate doctor` needs to know about jobs, and the requests
//! between nodes that both need.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_config::settings::redact::redact;
use quorate_config::settings::{masks, names};
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::{Response, SCHEMA};
use quorate_config::wire::findings::Effect;
use quorate_config::wire::http::percent_decoded;
use quorate_config::wire::jobs::{
    JobChange, JobReport, JobRunReport, JobsReport, UNMASKED_BYTES_MAX, UtcOffsets,
};
use quorate_config::wire::monitoring::ObstacleReport;
use quorate_config::wire::peer_link::{PeerAnswer, PeerJobRequest};
use quorate_protocol::jobs::{JOB_RECORD, JobRecord, JobRun};
use quorate_protocol::text::Name;
use quorate_protocol::time::{WallTime, as_ms};
use quorate_protocol::types::NodeId;
use quorate_system::{clock, time_zone};

use super::{Control, busy, refusal};
use crate::core::driver::Driver;
use crate::peer_requests::{ANSWER_LIMIT, PeerRequests};
use crate::workload::jobs::{self, time};

/// How long `doctor` waits for the time zones of other nodes.
const ZONES_WITHIN: Duration = Duration::from_secs(1);
/// A shorter value, such as that of a header `X-Version: 1`, would be masked in ordinary words.
const MASKED_BYTES_MIN: usize = 4;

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
        match self.peers.ask_master(&PeerJobRequest::Job(change)) {
            Ok(PeerAnswer::Recorded(position)) => {
                self.peers.await_position(position, ANSWER_LIMIT);
                Response::Taken
            }
            Ok(PeerAnswer::Refused(why)) => refusal(&why),
            Ok(other) => busy(&other.into_failure()),
            Err(why) => busy(&why),
        }
    }

    /// The output of a job without the secrets of cluster.yaml, of the secret files and of the
    /// service files (R274). Fails if some of those secrets cannot be read.
    pub(super) fn mask(&self, text: &str) -> Result<String, String> {
        if text.len() > UNMASKED_BYTES_MAX {
            return Err(format!("the text has more than {UNMASKED_BYTES_MAX} bytes"));
        }
        let mut secrets = masks::in_document(&self.driver.committed().body)
            .ok_or("cluster.yaml cannot be parsed")?;
        for extension in &self.extensions {
            secrets.extend(extension.secrets_in_files()?);
        }
        if let Some(services) = &self.services {
            secrets.extend(services.secrets()?);
        }
        // A password in a URL is stored with escapes, which a program need not print.
        let decoded: Vec<_> =
            secrets.iter().filter(|it| it.contains('%')).map(|it| percent_decoded(it)).collect();
        secrets.extend(decoded);
        // Line by line, so that no mask joins two lines of the output.
        let lines = secrets.iter().flat_map(|secret| secret.lines());
        let lines: Vec<String> =
            lines.filter(|line| line.trim().len() >= MASKED_BYTES_MIN).map(str::to_owned).collect();
        Ok(redact(text, &lines))
    }

    /// Compares the time zones of the nodes that may run jobs, if the cluster has any jobs.
    pub(super) fn time_zone_obstacle(&self) -> Option<ObstacleReport> {
        self.driver.record::<JobRecord>(JOB_RECORD).filter(|record| !record.jobs.is_empty())?;
        let config = self.driver.committed().config;
        let status = self.driver.status();
        let nodes = config.members.all().filter(|member| {
            let is_heard = status.peers.iter().any(|peer| peer.id == member.id && peer.is_heard);
            member.may_lead() && (is_heard || member.id == status.node)
        });
        let nodes: Vec<Name> = nodes.map(|it| it.id.as_str().into()).collect();
        let answers = self.peers.ask_each(&nodes, PeerJobRequest::TimeZone, ZONES_WITHIN);
        let mut zones: BTreeMap<UtcOffsets, Vec<Name>> = BTreeMap::new();
        for (node, answer) in answers {
            match answer {
                Ok(PeerAnswer::TimeZone(offsets)) => zones.entry(offsets).or_default().push(node),
                Ok(other) => log::debug!("no time zone of {node}: {}", other.into_failure()),
                Err(why) => log::debug!("no time zone of {node}: {why}"),
            }
        }
        let zones = zones.iter().map(|(offsets, nodes)| {
            let nodes: Vec<&str> = nodes.iter().map(AsRef::as_ref).collect();
            format!("{} on {}", zone(*offsets), names::listed(&nodes))
        });
        let zones: Vec<String> = zones.collect();
        (zones.len() > 1).then(|| ObstacleReport {
            code: Code::TimeZonesDiffer.into(),
            title: None,
            effect: Effect::None,
            message: format!(
                "the same cron line fires at different times on these nodes: {}",
                zones.join("; ")
            ),
        })
    }
}

/// Answers the requests of nodes about jobs.
pub(super) fn register(driver: &Arc<Driver>, peers: &PeerRequests) {
    let driver = Arc::clone(driver);
    peers.register(move |peer, request, _| Some((answer(&driver, peer, request), Vec::new())));
}

fn answer(driver: &Driver, peer: &NodeId, request: PeerJobRequest) -> PeerAnswer {
    match request {
        PeerJobRequest::Job(change) => match jobs::commit(driver, &peer.as_str().into(), &change) {
            Ok(Ok(())) => PeerAnswer::Recorded(driver.committed().position),
            Ok(Err(why)) => PeerAnswer::Refused(why),
            Err(error) => PeerAnswer::Unavailable(error.to_string()),
        },
        PeerJobRequest::Time => PeerAnswer::Time(WallTime(clock::wall_ms())),
        PeerJobRequest::TimeZone => match time_zone::offsets() {
            Ok([january, july]) => PeerAnswer::TimeZone(UtcOffsets { january, july }),
            Err(error) => PeerAnswer::Refused(format!("cannot read /etc/localtime: {error}")),
        },
    }
}

fn run_report(run: &JobRun) -> JobRunReport {
    JobRunReport {
        slot: time(run.slot.from),
        slot_ms: as_ms(run.slot.until.since(run.slot.from)),
        result: run.outcome.into(),
        node: run.node.to_string(),
        term: run.id.map(|(term, _)| term),
        attempt: run.attempt,
        at: time(run.at),
        took_ms: run.end.as_ref().map(|end| end.took_ms),
        exit_code: run.end.as_ref().and_then(|end| end.code),
        output: run.end.as_ref().map(|end| end.output.clone()).unwrap_or_default(),
    }
}

fn zone(UtcOffsets { january, july }: UtcOffsets) -> String {
    let offset = |seconds: i32| {
        let sign = if seconds < 0 { '-' } else { '+' };
        let minutes = seconds.unsigned_abs() / 60;
        format!("UTC{sign}{:02}:{:02}", minutes / 60, minutes % 60)
    };
    match january == july {
        true => offset(january),
        false => format!("{} ({} in July)", offset(january), offset(july)),
    }
}
