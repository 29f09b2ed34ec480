//! Temporary overrides in cluster.yaml, as `quorate standby` and `quorate maintenance` write them.

use std::time::Duration;

use quorate_config::settings::cluster;
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::settings::users::{self, name_of};
use quorate_config::settings::yaml_edit::YamlValue;
use quorate_config::wire::control::StatusReport;
use quorate_config::wire::words::Word;
use quorate_protocol::membership::Override;
use quorate_protocol::status::Suspension;
use quorate_protocol::types::NodeId;
use quorate_system::clock::{self, Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use rustix::process::getuid;

use crate::client::{self, ANSWER_LIMIT, committed};
use crate::input::invalid;
use crate::remote::read_key_file;
use crate::terminal::console::{Console, Outcome};

/// Time between two checks whether everything has stopped.
const POLL_EVERY: Duration = Duration::from_millis(50);
/// How long an obstacle has to last before it is reported.
const REPORT_AFTER: Duration = Duration::from_secs(1);
/// How long to wait while no master is stopping, in addition to an election.
const STOPPED_WITHIN: Duration = Duration::from_secs(60);

/// The entry for an override that begins now: of `node`, or the cluster's maintenance. `None` if
/// the document has it already.
pub(super) fn entry(
    socket: &ResolvedPath,
    node: Option<&NodeId>,
    span: Option<Duration>,
    stops: bool,
) -> Result<Option<YamlValue>, Failure> {
    let document = committed(socket)?;
    let config = cluster::parse_agreed(&document.body, "cluster.yaml").map_err(invalid)?;
    let present = match node {
        Some(id) => config.members.find(id).and_then(|member| member.standby.as_ref()),
        None => config.maintenance.as_ref(),
    };
    let here = client::status(socket, ANSWER_LIMIT)?.node;
    let now_ms = clock::read().wall_ns / 1_000_000;
    let span_ms = span.map(|span| u64::try_from(span.as_millis()).unwrap_or(u64::MAX));
    let user = match &socket.remote {
        Some(remote) => format!("operator:{}", read_key_file(&remote.key_file)?.operator),
        None => user(),
    };
    let wanted = Override {
        by: format!("{user}@{here}").as_str().into(),
        since: Some(now_ms),
        until: span_ms.map(|span| now_ms.saturating_add(span)),
        stops,
    };
    Ok(merged(present, wanted).map(|entry| written(&entry)))
}

/// What the document should say after somebody asked for `wanted`. Who asked first, and when, is
/// kept if the same is asked for again. `None` if nothing changes then.
pub fn merged(present: Option<&Override>, wanted: Override) -> Option<Override> {
    match present.filter(|present| present.stops == wanted.stops) {
        Some(present) if present.until.is_none() && wanted.until.is_none() => None,
        Some(present) if present.since.is_some() => {
            Some(Override { until: wanted.until, ..present.clone() })
        }
        Some(_) | None => Some(wanted),
    }
}

fn written(entry: &Override) -> YamlValue {
    let time = |millis: u64| YamlValue::Text(clock::wall_text_of_seconds(millis));
    let mut entries = vec![("by".to_owned(), YamlValue::Text(entry.by.to_string()))];
    entries.extend(entry.since.map(|since| ("since".to_owned(), time(since))));
    entries.extend(entry.until.map(|until| ("until".to_owned(), time(until))));
    entries.extend(entry.stops.then(|| ("stop".to_owned(), YamlValue::Switch(true))));
    YamlValue::Table(entries)
}

/// The user's name in /etc/passwd, otherwise the user id.
fn user() -> String {
    let number = getuid().as_raw();
    let users = users::read("/etc/passwd");
    let named = name_of(&users, number).filter(|name| !name.chars().any(char::is_control));
    named.map_or_else(|| number.to_string(), str::to_owned)
}

/// Waits until nothing runs as master on any node and nothing of it is left, as `maintenance on
/// --stop` wants it. The time does not run while the master is stopping (R83).
pub(super) fn await_stop(socket: &ResolvedPath, console: &mut Console<'_>) -> Outcome {
    let mut waited = Stopwatch::start();
    let mut unchanged = Stopwatch::start();
    let mut has_begun = false;
    let mut last = String::new();
    let mut is_shown = false;
    loop {
        let status = client::status(socket, ANSWER_LIMIT)?;
        match status.suspended {
            Some(Word::Known(Suspension::Complete)) => {
                console.note("everything has stopped: no node acts as master");
                return Ok(Exit::Done);
            }
            Some(_) => has_begun = true,
            None if has_begun => {
                let message = "another edit has ended the maintenance in the meantime";
                return Err(Failure::new(Exit::No, message));
            }
            // This node does not know of the commit yet.
            None => {}
        }
        let obstacle = obstacle(&status);
        if obstacle != last {
            (last, unchanged, is_shown) = (obstacle, Stopwatch::start(), false);
        }
        if status.stopping.is_some() {
            waited = Stopwatch::start();
        }
        let is_lasting = unchanged.left_of(REPORT_AFTER).is_zero();
        let has_failed = is_lasting && status.stopping.is_none() && !status.not_undone.is_empty();
        let limit = STOPPED_WITHIN + Duration::from_millis(status.dead_after_ms) * 2;
        if has_failed || waited.left_of(limit).is_zero() {
            let message = format!(
                "maintenance is on, but {last}. Do not touch the shared resource yet: \
                 check quorate status on each node, then repeat this command"
            );
            return Err(Failure::new(Exit::TryAgain, message));
        }
        if is_lasting && !std::mem::replace(&mut is_shown, true) {
            console.note(&format!("waiting: {last}"));
        }
        pause(POLL_EVERY);
    }
}

/// Why the stop is not complete.
fn obstacle(status: &StatusReport) -> String {
    if let Some(stopping) = &status.stopping {
        stopping.clone()
    } else if let Some(node) = status.not_undone.first() {
        format!(
            "{node} may still be running its services, since its cleanup has not succeeded (if you \
             are certain that they are gone, run quorate fence-confirm {node} on the master)"
        )
    } else if let Some(node) = status.unfenced.first() {
        format!(
            "{node} has not been fenced (if you are certain that it is off, run quorate \
             fence-confirm {node} on the master)"
        )
    } else if let Some(master) = &status.master {
        format!("{} still acts as master (check the release of its daemon)", master.id)
    } else {
        "not every node has confirmed that it has stopped".to_owned()
    }
}
