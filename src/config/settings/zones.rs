//! The time zones that a document names. Parsing only collects them: what a document means must not
//! depend on the machine that reads it.

use super::error::ConfigError;
use super::reader::located;
use super::spans::Step;
use super::{extension, spelling};

/// Each name with its place.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct NamedZones(pub(super) Vec<(Vec<Step>, String)>);

impl NamedZones {
    /// Refuses a zone of `text` that `is_unknown`, unless the document `before` names it already:
    /// an edit of something else must remain possible. By the same rule, the small build refuses
    /// a change to a section that it cannot read.
    pub fn check(
        &self,
        before: &str,
        text: &str,
        file: &str,
        is_unknown: fn(&str) -> bool,
    ) -> Result<(), ConfigError> {
        extension::refuse_unread_changes(before, text, file)?;
        let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"/_+-".contains(c);
        // An unknown zone in small letters gets capitals too.
        let is_known = |zone: &str| {
            before
                .split(is_separator)
                .any(|it| it == zone || spelling::zone(it).is_some_and(|it| it == zone))
        };
        let is_refused = |zone: &str| is_unknown(zone) && !is_known(zone);
        let Some((path, zone)) = self.0.iter().find(|it| is_refused(&it.1)) else { return Ok(()) };
        let message = format!("there is no time zone `{}`", zone.escape_debug());
        Err(located(&message, text, file, path)
            .hint("write a name from /usr/share/zoneinfo, such as Europe/Berlin, or UTC"))
    }
}
