//! The causes that share an incident, and the reminder that a new cause makes due (M32).

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::hash::stable_hash;
use crate::mutant::{MonitorRule, keeps};
use crate::policy::noise::SUMMARY_INTERVAL;
use crate::record::{Incident, IncidentCause, Recipient};

/// Most causes that an incident keeps. It also limits the messages about a text that keeps changing.
pub(crate) const CAUSES_MAX: usize = 16;

impl IncidentCause {
    /// The cause with that `id`, of which a probe has printed `text`. Only the words of the text
    /// count: its figures change while the cause stays the same.
    pub fn new(id: &str, text: &str, node: Option<Name>) -> Self {
        let words = text.split_whitespace().filter(|word| !word.contains(char::is_numeric));
        let key = stable_hash(words.chain([id]).flat_map(str::bytes));
        Self { key, node, is_over: false }
    }
}

/// Whether the contacts of `incident` have to be told of `cause` now. One that returns waits for a
/// pause, since it may come and go.
pub(crate) fn is_news(incident: &Incident, cause: &IncidentCause, now: WallTime) -> bool {
    let causes = &incident.causes;
    let is_news = match causes.iter().find(|it| it.key == cause.key) {
        Some(known) => known.is_over && has_been_quiet(incident, now),
        None if causes.len() < CAUSES_MAX => true,
        None => causes.iter().any(|it| it.is_over) && has_been_quiet(incident, now),
    };
    is_news && keeps(MonitorRule::NewCause)
}

/// Records a present cause. If there is no room, it replaces one that is over.
pub(crate) fn add_cause(incident: &mut Incident, cause: IncidentCause) {
    let causes = &mut incident.causes;
    causes.retain(|it| it.key != cause.key);
    if causes.len() < CAUSES_MAX {
        causes.push(cause);
    } else if let Some(old) = causes.iter_mut().find(|it| it.is_over) {
        *old = cause;
    }
}

/// Makes a reminder due at once, and ends the acknowledgement.
pub(crate) fn tell_again(incident: &mut Incident, now: WallTime) {
    incident.spread = Some(now);
    incident.acknowledged = None;
    for recipient in &mut incident.recipients {
        recipient.knows_acknowledgement = false;
    }
}

/// When `incident` spread, if `recipient` has got no notice since.
pub(crate) fn untold(incident: &Incident, recipient: &Recipient) -> Option<WallTime> {
    incident.spread.filter(|spread| recipient.at < *spread)
}

/// Whether `incident` has not been told again within the interval of summaries.
pub(crate) fn has_been_quiet(incident: &Incident, now: WallTime) -> bool {
    incident.spread.is_none_or(|it| now.since(it) >= SUMMARY_INTERVAL)
}
