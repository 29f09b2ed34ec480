//! Validates the time zones that cluster.yaml refers to. The parser only collects their names,
//! because its result must not depend on the time zone database of the machine that runs it.

use super::error::ConfigError;
use super::spans::Step;
use super::{YamlText, spelling};

/// The time zone names in a file, each with the path of the value that contains it.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct NamedZones(pub(super) Vec<(Vec<Step>, String)>);

impl NamedZones {
    /// Rejects the edited `text` if it names a time zone for which `is_unknown` returns true. A
    /// zone that the previous text `before` already named is tolerated, so that it does not block
    /// unrelated edits.
    pub fn check(
        &self,
        before: &str,
        text: &YamlText,
        file: &str,
        is_unknown: fn(&str) -> bool,
    ) -> Result<(), ConfigError> {
        let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"/_+-".contains(c);
        // Check whether the previous text, `before`, already named the zone. `zone` has its
        // canonical capitalization, but `before` may have it in lower case. So also try each word
        // of `before` in capitalized form.
        let was_named_before = |zone: &str| {
            before
                .split(is_separator)
                .any(|word| word == zone || spelling::zone(word).is_some_and(|usual| usual == zone))
        };
        let is_refused = |zone: &str| is_unknown(zone) && !was_named_before(zone);

        let Some((path, zone)) = self.0.iter().find(|(_, zone)| is_refused(zone)) else {
            return Ok(());
        };
        let message = format!("there is no time zone `{}`", zone.escape_debug());
        Err(text.problem_at(path, file, &message).hint(
            "write a name from /usr/share/zoneinfo, such as Europe/Berlin, or UTC; a former name \
             may need the package tzdata-legacy",
        ))
    }
}
