//! Temporary overrides in cluster.yaml: the entries that `quorate standby` and `quorate
//! maintenance` write. This module also waits for the cluster to stop after `maintenance on
//! --stop`.

use std::time::Duration;

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_client::remote::read_key_file;
use quorate_protocol::membership::{ClusterConfig, Override};
use quorate_protocol::status::Suspension;
use quorate_protocol::types::NodeId;
use quorate_settings::paths::ResolvedPath;
use quorate_settings::yaml_edit::YamlValue;
use quorate_system::clock::{self, Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_system::users::{self, name_of};
use quorate_wire::control::StatusReport;
use quorate_wire::words::Word;
use rustix::process::getuid;

use crate::terminal::console::{Console, Outcome};

/// The interval between status requests while waiting for everything to stop.
const POLL_EVERY: Duration = Duration::from_millis(50);
/// How long the reason for waiting must stay the same before it is shown to the user.
const REPORT_AFTER: Duration = Duration::from_secs(1);
/// How long to wait for everything to stop after `maintenance on --stop`, in addition to the time
/// for an election. The wait starts anew whenever the master reports that it is still stopping.
const STOPPED_WITHIN: Duration = Duration::from_mins(1);

/// Builds the YAML entry that puts `node` on standby. If `node` is `None`, the entry turns on
/// cluster-wide maintenance instead.
///
/// The entry ends `span` from now, or is unlimited if `span` is `None`. `stops` is the flag
/// `--stop`. A new entry starts now, but a repeated request keeps the stored start time and author
/// (see `merged`).
///
/// Returns `None` only if the stored and the requested entry are both unlimited, and agree in
/// `stops`.
pub(super) fn entry(
    socket: &ResolvedPath,
    config: &ClusterConfig,
    node: Option<&NodeId>,
    span: Option<Duration>,
    stops: bool,
) -> Result<Option<YamlValue>, Failure> {
    let present = match node {
        Some(id) => config.members.find(id).and_then(|member| member.standby.as_ref()),
        None => config.maintenance.as_ref(),
    };

    let local_node = client::status(socket, ANSWER_LIMIT)?.node;
    let now_ms = clock::read().wall_ns / 1_000_000;
    let span_ms = span.map(|span| u64::try_from(span.as_millis()).unwrap_or(u64::MAX));
    let user = match &socket.remote {
        Some(remote) => format!("operator:{}", read_key_file(&remote.key_file)?.operator),
        None => user(),
    };
    let wanted = Override {
        by: format!("{user}@{local_node}").as_str().into(),
        since: Some(now_ms),
        until: span_ms.map(|span| now_ms.saturating_add(span)),
        stops,
    };

    Ok(merged(present, wanted).map(|entry| to_yaml(&entry)))
}

/// Combines a requested standby or maintenance override (`wanted`) with the one already in
/// cluster.yaml (`present`). Returns the override to store, or `None` if nothing changes.
///
/// Repeating a request only updates the end time. The original author and start time are kept.
pub fn merged(present: Option<&Override>, wanted: Override) -> Option<Override> {
    match present.filter(|present| present.stops == wanted.stops) {
        // Both overrides are unlimited, so there is no end time to update.
        Some(present) if present.until.is_none() && wanted.until.is_none() => None,
        Some(present) if present.since.is_some() => {
            Some(Override { until: wanted.until, ..present.clone() })
        }
        // Store `wanted` unchanged. This arm covers three cases: no override is stored, the stored
        // one differs in its `--stop` setting, or it has no start time to preserve.
        Some(_) | None => Some(wanted),
    }
}

pub(super) fn to_yaml(entry: &Override) -> YamlValue {
    if *entry == Override::default() {
        return YamlValue::Switch(true);
    }

    let time = |millis: u64| YamlValue::Text(clock::wall_text_of_seconds(millis));
    let mut entries = Vec::new();
    if !entry.by.is_empty() {
        entries.push(("by".to_owned(), YamlValue::Text(entry.by.to_string())));
    }
    entries.extend(entry.since.map(|since| ("since".to_owned(), time(since))));
    entries.extend(entry.until.map(|until| ("until".to_owned(), time(until))));
    entries.extend(entry.stops.then(|| ("stop".to_owned(), YamlValue::Switch(true))));
    YamlValue::Table(entries)
}

/// Returns the current user's name from /etc/passwd, or else the numeric user id.
fn user() -> String {
    let number = getuid().as_raw();
    let users = users::read("/etc/passwd");
    let named = name_of(&users, number).filter(|name| !name.chars().any(char::is_control));
    named.map_or_else(|| number.to_string(), str::to_owned)
}

/// The current reason why the cluster has not stopped completely.
struct Obstacle {
    text: String,
    /// Measures how long this reason has applied.
    age: Stopwatch,
    /// Whether the user has been told of this reason.
    is_shown: bool,
}

impl Obstacle {
    fn new(text: String) -> Self {
        Self { text, age: Stopwatch::start(), is_shown: false }
    }
}

/// Waits after `maintenance on --stop` until no node acts as master and all former masters have
/// cleaned up. The timeout starts anew each time the master reports that it is still stopping
/// (R83).
pub(super) fn await_stop(socket: &ResolvedPath, console: &mut Console<'_>) -> Outcome {
    let mut waited = Stopwatch::start();
    let mut obstacle = Obstacle::new(String::new());
    // Whether an earlier status has shown that the stop is under way.
    let mut has_begun = false;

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
            // The status does not show `maintenance on --stop` yet, because the committed edit has
            // not reached this node.
            None => {}
        }

        let text = describe_obstacle(&status);
        if text != obstacle.text {
            obstacle = Obstacle::new(text);
        }
        if status.stopping.is_some() {
            waited = Stopwatch::start();
        }

        // Give up early if a former master seems to have failed to clean up. `not_undone` lists the
        // former masters that have not cleaned up yet. Assume a failure if that has not changed for
        // `REPORT_AFTER`, and no master is still busy stopping.
        let is_lasting = obstacle.age.left_of(REPORT_AFTER).is_zero();
        let has_failed = is_lasting && status.stopping.is_none() && !status.not_undone.is_empty();
        let limit = STOPPED_WITHIN + Duration::from_millis(status.dead_after_ms) * 2;
        if has_failed || waited.left_of(limit).is_zero() {
            let why = &obstacle.text;
            let message = format!(
                "maintenance is on, but {why}. Do not touch the shared resource yet: \
                 check quorate status on each node, then repeat this command"
            );
            return Err(Failure::new(Exit::TryAgain, message));
        }

        if is_lasting && !obstacle.is_shown {
            obstacle.is_shown = true;
            console.note(&format!("waiting: {}", obstacle.text));
        }
        pause(POLL_EVERY);
    }
}

/// Describes why the cluster has not stopped completely yet.
fn describe_obstacle(status: &StatusReport) -> String {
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
