//! Adds a time zone to a schedule that a person has entered without one. In cluster.yaml, such a
//! schedule means UTC, but people copy the local times of a crontab or a calendar.

use std::collections::BTreeSet;

use quorate_settings::spelling;
use quorate_settings::yaml::YamlNode;
use quorate_settings::yaml_edit::{YamlEdit, YamlValue, entries};
use quorate_system::time_zone;

use super::contacts::DEFAULT_ZONE;
use super::{beats, checks, cron, silences};

/// Returns the zone for a schedule that is typed on this machine: `time_zone` in `tree`, the
/// parsed cluster.yaml, or else the machine's zone.
pub fn of_command(tree: &YamlNode) -> Result<String, String> {
    if let Some(zone) = text_of(tree, DEFAULT_ZONE.name) {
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

/// Returns the zone at the end of `beat`, if that is a cron schedule which names one.
pub(crate) fn zone_of_beat(beat: &str) -> Option<&str> {
    let (expression, zone) = beat.rsplit_once(' ')?;
    (cron::is_valid(expression) && !cron::is_valid(beat)).then_some(zone)
}

/// Returns the zones that the recurring windows in `tree`, the parsed cluster.yaml, name.
pub(crate) fn zones_of_windows<'a>(tree: &'a YamlNode, keys: &[&str]) -> BTreeSet<&'a str> {
    let windows = entries::named(tree, silences::KEY.name).into_iter();
    let schedules =
        windows.flat_map(|(_, window)| keys.iter().filter_map(|it| text_of(window, it)));
    let zoned = schedules.filter(|it| !window_lacks_zone(it));
    zoned.filter_map(|it| it.split_whitespace().next_back()).collect()
}

/// Returns whether the recurring `window`, in its usual spelling, ends with a time of day.
pub(crate) fn window_lacks_zone(window: &str) -> bool {
    window.split_whitespace().next_back().is_some_and(|word| word.contains(':'))
}

/// Returns the value of `beat` that the check `name` has in `tree`, the parsed cluster.yaml.
pub fn beat_of(tree: &YamlNode, name: &str) -> Option<String> {
    let (_, check) =
        entries::named(tree, checks::KEY.name).into_iter().find(|(other, _)| *other == name)?;
    text_of(check, beats::KEY.name).map(str::to_owned)
}

/// Returns the edit that sets the schedule of the check `name` to `beat` in `zone`.
pub fn edit_of_beat(name: &str, beat: &str, zone: &str) -> YamlEdit {
    let beat = YamlValue::Text(format!("{} {zone}", beat.trim()));
    YamlEdit::at(&[checks::KEY.name, name, beats::KEY.name], Some(beat))
}

fn text_of<'a>(table: &'a YamlNode, key: &str) -> Option<&'a str> {
    let YamlNode::Text(text) = table.get(key)? else { return None };
    Some(text)
}
