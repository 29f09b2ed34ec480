//! The commands with which operators and jobs ask the master to change the monitoring record.
//!
//! Every command is idempotent, so a client may repeat it after a failover.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::{Name, REASON_BYTES_MAX, one_line};
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

use crate::checks::beats::Beats;
use crate::cluster::roster::Roster;
use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::notes::{self, NOTE_BYTES_MAX, NoRoom};
use crate::record::{Incident, Record, Silence};
use crate::sending::{outcome, quorum};
use crate::time::Now;

/// The maximum duration of a silence.
pub const SILENCE_MAX: Duration = Duration::from_hours(366 * 24);

/// A request to change the replicated monitoring record.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MonitorCommand {
    /// Reports that a job has finished a run.
    Beat {
        check: Name,
        /// The job's error message, if it failed.
        failure: Option<String>,
    },
    /// Reports that a job has started.
    JobStart(Name),
    /// Reports a log line from a job. A log line does not count as a result.
    JobLog { check: Name, line: String },
    /// Stops reminders and escalation for the open incidents of a check, voter or contact (N5).
    Acknowledge {
        /// The name of the check, voter or contact.
        name: Name,
        /// The user who made the request.
        by: String,
    },
    /// Suppresses the alerts about a check for a while (N5).
    Silence {
        /// The check or voter to silence. `None` silences everything.
        check: Option<Name>,
        /// How long the silence lasts, in milliseconds. Zero ends the silences of `check`.
        for_ms: u64,
        /// The user who made the request.
        by: String,
    },
    /// Silences each check that is currently in this group.
    SilenceGroup { group: Name, for_ms: u64, by: String },
    /// Adds a note to the public status page.
    AddNote {
        /// The check that the note refers to, if any.
        check: Option<Name>,
        text: String,
    },
    /// Removes the note with this number.
    RemoveNote(u64),
    /// Reports that a test message was delivered to this contact.
    ContactWorks(Name),
    /// Hands a lost-quorum incident over to the master. A voter opened this incident by itself
    /// while it could reach no master (M10).
    AdoptOutage(Box<Incident>),
}

/// The reason why a command was rejected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CommandRefusal {
    /// cluster.yaml has no such check.
    NoSuchCheck(Name),
    /// No check has that `group`.
    NoSuchGroup(Name),
    /// The check is probed actively, so it does not accept beats from a job.
    NotABeat(Name),
    /// There is nothing to acknowledge.
    NoIncident(Name),
    /// The notes about open outages take all the room.
    NoRoomForNote,
    /// The note has this many bytes.
    NoteTooLong(usize),
}

impl fmt::Display for CommandRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, why) = match self {
            Self::NoRoomForNote => {
                return f.write_str(
                    "the notes about open outages take all the room: remove some with `quorate \
                     note --remove N`",
                );
            }
            Self::NoteTooLong(bytes) => {
                return write!(
                    f,
                    "the note has {bytes} bytes, and only {NOTE_BYTES_MAX} are allowed: shorten it"
                );
            }
            Self::NoSuchCheck(name) => (name, "is not a check: `quorate check list` lists them"),
            Self::NoSuchGroup(name) => (name, "is not the `group` of any check"),
            Self::NotABeat(name) => (name, "is probed; only a check with `beat:` takes beats"),
            Self::NoIncident(name) => (name, "has no open incident: see `quorate incidents`"),
        };
        write!(f, "`{}` {why}", one_line(name, REASON_BYTES_MAX))
    }
}

impl MonitorCommand {
    /// Returns whether this command acknowledges or silences a service. `validate` cannot be used
    /// for such a command: it looks names up in cluster.yaml, which does not list services.
    pub fn names_service(&self, roster: &Roster) -> bool {
        let (Self::Acknowledge { name, .. } | Self::Silence { check: Some(name), .. }) = self
        else {
            return false;
        };
        roster.has_service(name)
    }

    /// Validates the command against cluster.yaml. Any node can do this without contacting the
    /// master.
    pub fn validate(&self, config: &MonitorConfig) -> Result<(), CommandRefusal> {
        match self {
            Self::Beat { check, .. } | Self::JobStart(check) | Self::JobLog { check, .. } => {
                match find_check(config, check)?.mode {
                    CheckMode::Beat(_) => Ok(()),
                    CheckMode::Majority | CheckMode::EachNode => {
                        Err(CommandRefusal::NotABeat(check.clone()))
                    }
                }
            }
            Self::AddNote { text, .. } if text.len() > NOTE_BYTES_MAX => {
                Err(CommandRefusal::NoteTooLong(text.len()))
            }
            Self::Acknowledge { name, .. } if config.contacts.contains_key(name) => Ok(()),
            // A known check or voter is accepted here. Any other name is rejected by the next arm.
            Self::Acknowledge { name, .. } | Self::Silence { check: Some(name), .. }
                if config.can_silence(name) =>
            {
                Ok(())
            }
            Self::Acknowledge { name, .. }
            | Self::Silence { check: Some(name), .. }
            | Self::AddNote { check: Some(name), .. } => find_check(config, name).map(drop),
            Self::Silence { check: None, .. } | Self::AddNote { check: None, .. } => Ok(()),
            Self::SilenceGroup { group, .. } => match config.checks_in(group).next() {
                Some(_) => Ok(()),
                None => Err(CommandRefusal::NoSuchGroup(group.clone())),
            },
            Self::RemoveNote(_) | Self::ContactWorks(_) | Self::AdoptOutage(_) => Ok(()),
        }
    }

    /// Applies a validated command to `record`.
    pub(crate) fn apply(
        self,
        record: &mut Record,
        config: &MonitorConfig,
        beats: &mut Beats,
        moment: Now,
    ) -> Result<(), CommandRefusal> {
        let now = moment.wall;

        match self {
            Self::Beat { check, failure } => {
                let state = record.state_mut(&check, now);
                let policy = &config.checks[&check];
                beats.receive_beat(
                    &check,
                    state,
                    policy,
                    failure.as_deref().map(short_line),
                    moment,
                );
            }
            Self::JobStart(check) => beats.start(&check, record.state_mut(&check, now), moment),
            Self::JobLog { check, line } if !line.is_empty() => {
                beats.log(&check, record.state_mut(&check, now), short_line(&line), moment);
            }
            Self::JobLog { .. } => {}
            Self::Acknowledge { name, by } => {
                let open: Vec<_> =
                    record.open_incidents_mut().filter(|it| it.subject.is_named(&name)).collect();
                if open.is_empty() {
                    return Err(CommandRefusal::NoIncident(name));
                }

                for incident in open {
                    // Normally the first acknowledgement is kept. But a flapping incident covers
                    // several failures, and each must be acknowledged separately, so there the
                    // latest acknowledgement wins (N5).
                    if incident.acknowledged.is_none() || incident.is_flapping {
                        incident.acknowledged = Some((short_line(&by), now));
                    }
                }
            }
            // A silence replaces only those of the check or group that it names. A duration of zero
            // thus ends them, because the new one expires immediately.
            Self::Silence { check, for_ms, by } => {
                record.silences.retain(|silence| silence.check != check);
                record.silences.push(Silence { check, ..silence_of_all(for_ms, &by, now) });
            }
            Self::SilenceGroup { group, for_ms, by } => {
                record.silences.retain(|silence| silence.group.as_ref() != Some(&group));
                record.silences.extend(config.checks_in(&group).map(|check| Silence {
                    check: Some(check.clone()),
                    group: Some(group.clone()),
                    ..silence_of_all(for_ms, &by, now)
                }));
            }
            Self::AddNote { check, text } => {
                notes::add(record, config, check, &text, now)
                    .map_err(|NoRoom| CommandRefusal::NoRoomForNote)?;
            }
            Self::RemoveNote(number) => record.notes.retain(|note| note.number != number),
            Self::ContactWorks(contact) => outcome::note_test(record, &contact, now),
            Self::AdoptOutage(incident) => quorum::adopt(record, *incident, now),
        }

        Ok(())
    }
}

fn silence_of_all(for_ms: u64, by: &str, now: WallTime) -> Silence {
    let until = now.after(Duration::from_millis(for_ms).min(SILENCE_MAX));
    Silence { check: None, until, by: short_line(by), group: None }
}

fn find_check<'a>(
    config: &'a MonitorConfig,
    name: &Name,
) -> Result<&'a CheckPolicy, CommandRefusal> {
    config.checks.get(name).ok_or_else(|| CommandRefusal::NoSuchCheck(name.clone()))
}

/// Converts `text` to a single line of limited length, without control characters.
fn short_line(text: &str) -> Arc<str> {
    one_line(text, REASON_BYTES_MAX).into()
}
