//! What operators and jobs ask the master to record. Each command is idempotent, so a client may
//! repeat it after a failover.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::{Name, REASON_BYTES_MAX, one_line};
use serde::{Deserialize, Serialize};

use crate::checks::beats::Beats;
use crate::cluster::roster::Roster;
use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::record::{Incident, Note, Record, Silence};
use crate::sending::{outcome, quorum};
use crate::time::Now;

/// How many notes are kept.
pub(crate) const NOTES_MAX: usize = 30;
/// Longest note, in bytes.
pub const NOTE_BYTES_MAX: usize = 1000;
/// Longest silence.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(366 * 24 * 3600);

/// A change of the record.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MonitorCommand {
    /// A job has run.
    Beat {
        check: Name,
        /// Why it failed, if it did.
        failure: Option<String>,
    },
    /// A job has started. Releases before 0.9 know neither this nor the next.
    JobStart(Name),
    /// A job has sent a line, which is no result.
    JobLog { check: Name, line: String },
    /// Stop reminders and escalation for the open incidents of a check, voter or contact (N5).
    Acknowledge {
        /// The check, voter or contact.
        name: Name,
        /// Who asks.
        by: String,
    },
    /// Send nothing about a check for a while (N5).
    Silence {
        /// The check or voter; none for everything.
        check: Option<Name>,
        /// For how long, in milliseconds. Zero ends the silence; without a check, all silences.
        for_ms: u64,
        /// Who asks.
        by: String,
    },
    /// The same for each check that is in this group now. Releases before 0.9 refuse it.
    SilenceGroup { group: Name, for_ms: u64, by: String },
    /// Add a note to the public page.
    AddNote {
        /// The check that it is about, if it is about one.
        check: Option<Name>,
        /// The words.
        text: String,
    },
    /// Remove the note with this number.
    RemoveNote(u64),
    /// A test message has reached this contact.
    ContactWorks(Name),
    /// A voter has a master again, and passes on what it has reported without one (M10).
    AdoptOutage(Box<Incident>),
}

/// Why a command changes nothing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CommandRefusal {
    /// cluster.yaml has no such check.
    NoSuchCheck(Name),
    /// No check has that `group`.
    NoSuchGroup(Name),
    /// That check is probed, and takes no beats.
    NotABeat(Name),
    /// There is nothing to acknowledge.
    NoIncident(Name),
}

impl fmt::Display for CommandRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, why) = match self {
            Self::NoSuchCheck(name) => (name, "is not a check: `quorate check list` lists them"),
            Self::NoSuchGroup(name) => (name, "is not the `group` of any check"),
            Self::NotABeat(name) => (name, "is probed; only a check with `beat:` takes beats"),
            Self::NoIncident(name) => (name, "has no open incident: see `quorate incidents`"),
        };
        write!(f, "`{}` {why}", one_line(name, REASON_BYTES_MAX))
    }
}

impl MonitorCommand {
    /// Whether it acknowledges or silences a service, which cluster.yaml does not list.
    pub fn names_service(&self, roster: &Roster) -> bool {
        let (Self::Acknowledge { name, .. } | Self::Silence { check: Some(name), .. }) = self
        else {
            return false;
        };
        roster.has_service(name)
    }

    /// Checks what any node can check without the master.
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
            Self::Acknowledge { name, .. } if config.contacts.contains_key(name) => Ok(()),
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
                beats.arrive(&check, state, policy, failure.as_deref().map(short_line), moment);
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
                    // Each failure of a flapping check is acknowledged by itself (N5).
                    if incident.acknowledged.is_none() || incident.is_flapping {
                        incident.acknowledged = Some((short_line(&by), now));
                    }
                }
            }
            Self::Silence { check: None, for_ms: 0, .. } => record.silences.clear(),
            Self::Silence { check, for_ms, by } => {
                record.silences.retain(|silence| silence.check != check);
                let until = now.after(Duration::from_millis(for_ms).min(SILENCE_MAX));
                record.silences.push(Silence { check, until, by: short_line(&by) });
            }
            Self::SilenceGroup { group, for_ms, by } => {
                for check in config.checks_in(&group) {
                    let one = Self::Silence { check: Some(check.clone()), for_ms, by: by.clone() };
                    one.apply(record, config, beats, moment)?;
                }
            }
            Self::AddNote { check, text } => {
                let text = one_line(&text, NOTE_BYTES_MAX).into();
                record.notes.pop_if(|last| last.check == check && last.text == text);
                record.notes.drain(..record.notes.len().saturating_sub(NOTES_MAX - 1));
                let number = record.next_number(now);
                record.notes.push(Note { number, check, at: now, text });
            }
            Self::RemoveNote(number) => record.notes.retain(|note| note.number != number),
            Self::ContactWorks(contact) => outcome::note_test(record, &contact, now),
            Self::AdoptOutage(incident) => quorum::adopt(record, *incident, now),
        }
        Ok(())
    }
}

fn find_check<'a>(
    config: &'a MonitorConfig,
    name: &Name,
) -> Result<&'a CheckPolicy, CommandRefusal> {
    config.checks.get(name).ok_or_else(|| CommandRefusal::NoSuchCheck(name.clone()))
}

fn short_line(text: &str) -> Arc<str> {
    one_line(text, REASON_BYTES_MAX).into()
}
