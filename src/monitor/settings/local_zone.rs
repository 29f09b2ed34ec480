//! Adds a time zone to a schedule that a person has entered without one. In cluster.yaml, such a
//! schedule means UTC, but people copy the local times of a crontab or a calendar.

use std::collections::BTreeSet;

use quorate_settings::yaml::YamlNode;
use quorate_settings::yaml_edit::{YamlEdit, YamlValue, entries};
use quorate_settings::{names, spelling};
use quorate_system::time_zone;

use super::contacts::DEFAULT_ZONE;
use super::{beats, checks, cron, silences};

pub(crate) const NAMELESS: &str = "the schedule has no time zone, and the zone of this machine has \
                                   no name: append one, such as Europe/Berlin or UTC";

/// Returns the zone of the times that are typed for `quorate silence`: `time_zone` in `tree`, the
/// parsed cluster.yaml, or else the machine's zone, if that has a name.
pub(crate) fn of_silence(tree: &YamlNode) -> Option<String> {
    of_cluster(tree).or_else(time_zone::name_of_process)
}

/// Returns the edit that gives a zone to the schedule `beat`, which has just been entered for the
/// check `old_name` in `tree`, the stored cluster.yaml. That check is now called `name`. `browser`
/// is the zone of the browser in which the schedule was entered.
///
/// A check that has a schedule keeps its zone. Otherwise the schedule may come from the crontab of a
/// machine like this one, or from a person's clock, so it fails unless all zones agree.
pub fn edit_of_beat(
    tree: &YamlNode,
    [old_name, name]: [&str; 2],
    beat: &str,
    browser: Option<&str>,
) -> Result<Option<YamlEdit>, String> {
    let lacks_zone = cron::is_valid;
    let stored = beat_of(tree, old_name);
    if !lacks_zone(beat) || stored.as_deref().is_some_and(lacks_zone) {
        return Ok(None);
    }

    let zone = match stored.as_deref().and_then(zone_of_beat) {
        Some(zone) => zone.to_owned(),
        None => common_zone(tree, browser)?,
    };
    let beat = YamlValue::Text(format!("{} {zone}", beat.trim()));
    Ok(Some(YamlEdit::at(&[checks::KEY.name, name, beats::KEY.name], Some(beat))))
}

/// Returns the zone of this machine, unless cluster.yaml or the browser has another.
fn common_zone(tree: &YamlNode, browser: Option<&str>) -> Result<String, String> {
    let machine = time_zone::name_of_process().ok_or(NAMELESS)?;
    let cluster = of_cluster(tree);
    let others = [(cluster.as_deref(), "`time_zone` is"), (browser, "your browser has")];

    let mut differing = Vec::new();
    for (zone, source) in others {
        if let Some(zone) = zone.filter(|zone| !time_zone::is_same(zone, &machine)) {
            differing.push(format!("{source} {zone}"));
        }
    }
    if differing.is_empty() {
        return Ok(machine);
    }

    let differing = names::listed(&differing.iter().map(String::as_str).collect::<Vec<_>>());
    Err(format!(
        "the schedule has no time zone: this machine has {machine}, but {differing}; append the \
         zone of the machine that runs the job, as in `0 2 * * * {machine}`"
    ))
}

fn of_cluster(tree: &YamlNode) -> Option<String> {
    let zone = text_of(tree, DEFAULT_ZONE.name)?;
    Some(spelling::zone(zone).unwrap_or_else(|| zone.to_owned()))
}

/// Returns the zone at the end of `beat`, if that is a cron schedule which names one.
fn zone_of_beat(beat: &str) -> Option<&str> {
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

fn text_of<'a>(table: &'a YamlNode, key: &str) -> Option<&'a str> {
    let YamlNode::Text(text) = table.get(key)? else { return None };
    Some(text)
}
