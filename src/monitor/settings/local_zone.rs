//! Adds a time zone to a schedule that a person has entered without one. In cluster.yaml, such a
//! schedule means UTC, but people copy the local times of a crontab or a calendar.

use quorate_settings::spans::Step;
use quorate_settings::spelling;
use quorate_settings::yaml::{self, YamlNode};
use quorate_settings::yaml_edit::{YamlEdit, YamlValue, entries};
use quorate_system::time_zone;

use super::contacts::DEFAULT_ZONE;
use super::{beats, checks, cron};

/// Returns the zone for a schedule that is typed on this machine: `time_zone` in `body`, the text
/// of cluster.yaml, or else the machine's zone.
pub fn of_command(body: &str) -> Result<String, String> {
    let tree = yaml::read(body, "").unwrap_or(YamlNode::Nothing);
    if let Some(zone) = text_of(&tree, DEFAULT_ZONE.name) {
        return Ok(spelling::zone(zone).unwrap_or_else(|| zone.to_owned()));
    }

    time_zone::name_of_process().ok_or_else(|| {
        "the schedule has no time zone, and the zone of this machine has no name: append one, such \
         as Europe/Berlin or UTC"
            .to_owned()
    })
}

/// Returns whether `beat`, in its usual spelling, is a cron schedule without a zone.
pub fn beat_lacks_zone(beat: &str) -> bool {
    cron::is_valid(beat)
}

/// Returns whether the recurring `window`, in its usual spelling, ends with a time of day.
pub(crate) fn window_lacks_zone(window: &str) -> bool {
    window.split_whitespace().next_back().is_some_and(|word| word.contains(':'))
}

/// Returns `schedule` with `zone`, or `None` for UTC, which the schedule means as it is.
pub fn with_zone(schedule: &str, zone: &str) -> Option<String> {
    (zone != "UTC").then(|| format!("{} {zone}", schedule.trim()))
}

/// Returns the value of `beat` that the check `name` has in `body`, the text of cluster.yaml.
pub fn beat_of(body: &str, name: &str) -> Option<String> {
    let tree = yaml::read(body, "").ok()?;
    let (_, check) =
        entries::named(&tree, checks::KEY.name).into_iter().find(|(other, _)| *other == name)?;
    text_of(check, beats::KEY.name).map(str::to_owned)
}

/// Returns the edit that sets the schedule of the check `name` to `beat` in `zone`, if one is needed.
pub fn edit_of_beat(name: &str, beat: &str, zone: &str) -> Option<YamlEdit> {
    let beat = YamlValue::Text(with_zone(beat, zone)?);
    Some(YamlEdit::at(&[checks::KEY.name, name, beats::KEY.name], Some(beat)))
}

fn text_of<'a>(table: &'a YamlNode, key: &str) -> Option<&'a str> {
    let YamlNode::Text(text) = table.at(&[Step::Key(key.to_owned())])? else { return None };
    Some(text)
}
