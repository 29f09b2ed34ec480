//! Handles the control requests about cron jobs: `quorate jobs`, the masking of job output, and the
//! time zone check of `quorate doctor`. Also answers the related requests from other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::jobs::{JOB_RECORD, JobRecord, JobRun};
use quorate_protocol::text::Name;
use quorate_protocol::time::{WallTime, as_ms};
use quorate_protocol::types::NodeId;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::names;
use quorate_settings::percent_encoding::percent_decoded;
use quorate_settings::redact::redact;
use quorate_system::{clock, time_zone};
use quorate_wire::codes::Code;
use quorate_wire::control::{Response, SCHEMA};
use quorate_wire::findings::Effect;
use quorate_wire::jobs::{
    JobChange, JobReport, JobRunReport, JobsReport, UNMASKED_BYTES_MAX, UtcOffsets,
};
use quorate_wire::monitoring::ObstacleReport;
use quorate_wire::peer_link::{PeerAnswer, PeerJobRequest};

use super::{Control, busy, refusal};
use crate::core::driver::Driver;
use crate::peer_requests::{ANSWER_LIMIT, PeerRequests};
use crate::workload::jobs::{self, LocalJobs, time};

/// How long `quorate doctor` waits for other nodes to report their time zones.
const ZONES_WITHIN: Duration = Duration::from_secs(1);
/// The minimum length of a secret that is masked in job output. Masking a shorter value, such as
/// the `1` of a header `X-Version: 1`, would garble ordinary text.
const MASKED_BYTES_MIN: usize = 4;

impl Control {
    /// Returns the response for `quorate jobs`: each job with its runs, newest first.
    pub(super) fn jobs(&self) -> Response {
        let record: JobRecord = self.driver.record(JOB_RECORD).unwrap_or_default();
        let jobs = record.jobs.iter().map(|(name, job)| JobReport {
            name: name.to_string(),
            runs: job.runs.iter().rev().map(run_report).collect(),
        });
        let master = self.driver.status().master.map(|master| master.id.to_string());
        Response::Jobs(JobsReport { schema: SCHEMA, master, jobs: jobs.collect() })
    }

    /// Forwards `change` to the master, and waits until the committed change has been replicated to
    /// this node.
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

    /// Returns the job output `text` with all known secrets masked: those in cluster.yaml, in
    /// secret files and in service files (R274). Fails if any of these secrets cannot be read.
    pub(super) fn mask(&self, text: &str) -> Result<String, String> {
        if text.len() > UNMASKED_BYTES_MAX {
            return Err(format!("the text has more than {UNMASKED_BYTES_MAX} bytes"));
        }

        let mut secrets = ClusterDocument::of(&self.driver.committed()).source.secret_texts();
        for extension in &self.extensions {
            secrets.extend(extension.secrets_in_files()?);
        }
        if let Some(services) = &self.services {
            secrets.extend(services.secrets()?);
        }

        // A password in a URL is stored percent-encoded, but a program may print it decoded.
        let decoded: Vec<_> =
            secrets.iter().filter(|it| it.contains('%')).map(|it| percent_decoded(it)).collect();
        secrets.extend(decoded);

        // Mask each line of a multi-line secret separately, so that masking never joins two lines
        // of the output.
        let lines = secrets.iter().flat_map(|secret| secret.lines());
        let lines: Vec<String> =
            lines.filter(|line| line.trim().len() >= MASKED_BYTES_MIN).map(str::to_owned).collect();
        Ok(redact(text, &lines))
    }

    /// Returns a warning for `quorate doctor` if the cluster has jobs, and the reachable nodes that
    /// may run them are in different time zones.
    pub(super) fn time_zone_obstacle(&self) -> Option<ObstacleReport> {
        let record: JobRecord = self.driver.record(JOB_RECORD)?;
        if record.jobs.is_empty() {
            return None;
        }

        let nodes = self.reachable_job_nodes();
        let answers = self.peers.ask_each(&nodes, PeerJobRequest::TimeZone, ZONES_WITHIN);

        // Group the nodes by their UTC offsets.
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
            format!("{} on {}", format_offsets(*offsets), names::listed(&nodes))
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

    /// Returns the reachable nodes, including this one, that may become master and thus run jobs.
    fn reachable_job_nodes(&self) -> Vec<Name> {
        let config = self.driver.committed().config;
        let status = self.driver.status();
        let nodes = config.members.all().filter(|member| {
            let is_heard = status.peers.iter().any(|peer| peer.id == member.id && peer.is_heard);
            member.may_lead() && (is_heard || member.id == status.node)
        });
        nodes.map(|it| it.id.as_str().into()).collect()
    }
}

/// Registers the handler for the job-related requests of other nodes.
pub(super) fn register(driver: &Arc<Driver>, local: &Arc<LocalJobs>, peers: &PeerRequests) {
    let driver = Arc::clone(driver);
    let local = Arc::clone(local);
    // The handler returns an answer and a binary payload. Job requests need no payload, so it is
    // empty.
    peers.register(move |peer, request, _| {
        Some((answer(&driver, &local, peer, request), Vec::new()))
    });
}

/// Returns the answer to a job-related `request` of the node `peer`.
fn answer(
    driver: &Driver,
    local: &LocalJobs,
    peer: &NodeId,
    request: PeerJobRequest,
) -> PeerAnswer {
    match request {
        PeerJobRequest::Job(change) => {
            match jobs::commit(driver, local, &peer.as_str().into(), &change) {
                Ok(Ok(())) => PeerAnswer::Recorded(driver.committed().position),
                // The change itself is invalid, so a retry would not help.
                Ok(Err(why)) => PeerAnswer::Refused(why),
                // The commit has failed, and may succeed later.
                Err(error) => PeerAnswer::Unavailable(error.to_string()),
            }
        }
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
        signal: run.end.as_ref().and_then(|end| end.signal),
        output: run.end.as_ref().map(|end| end.output.clone()).unwrap_or_default(),
    }
}

/// Formats a time zone by its offsets, as in `UTC+01:00 (UTC+02:00 in July)`.
fn format_offsets(UtcOffsets { january, july }: UtcOffsets) -> String {
    let offset = |seconds: i32| {
        let sign = if seconds < 0 { '-' } else { '+' };
        let minutes = seconds.unsigned_abs() / 60;
        format!("UTC{sign}{:02}:{:02}", minutes / 60, minutes % 60)
    };
    if january == july {
        offset(january)
    } else {
        format!("{} ({} in July)", offset(january), offset(july))
    }
}
