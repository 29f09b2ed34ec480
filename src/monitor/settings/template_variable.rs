//! The variables of message templates. contrib/doc/contacts.md explains their meanings.

use quorate_settings::suggest;

macro_rules! variables {
    ($($name:literal => $variant:ident,)*) => {
        /// A template variable.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Variable {
            $($variant,)*
        }

        /// All variables, with their names.
        pub const VARIABLES: &[(&str, Variable)] = &[$(($name, Variable::$variant),)*];
    };
}

variables! {
    "check" => Check,
    "state" => State,
    "verb" => Verb,
    "reason" => Reason,
    "target" => Target,
    "kind" => Kind,
    "group" => Group,
    "since" => Since,
    "duration" => Duration,
    "time" => Time,
    "seen_by" => SeenBy,
    "cluster" => Cluster,
    "node" => Node,
    "incident" => Incident,
    "id" => Id,
    "repetition" => Repetition,
    "purpose" => Purpose,
    "subject" => Subject,
    "text" => Text,
    "severity" => Severity,
    "previous" => Previous,
    "color" => Color,
    "emoji" => Emoji,
    "description" => Description,
    "runbook" => Runbook,
    "link" => Link,
    "acknowledged_by" => AcknowledgedBy,
    "local_since" => LocalSince,
    "local_time" => LocalTime,
    "reports" => Reports,
    "passing" => Passing,
    "failing" => Failing,
    "count" => Count,
}

/// A function that returns the value of a template variable. Its second argument is a length limit
/// in bytes. Only the variables `subject` and `text` honor that limit.
pub type Values<'a> = &'a dyn Fn(Variable, usize) -> String;

/// The possible values of the variable `verb`, with the most urgent first.
pub(crate) const VERBS: [&str; 8] = [
    "down",
    "flapping",
    "still down",
    "warning",
    "acknowledged",
    "recovered",
    "cleared",
    "withdrawn",
];

/// The variables that have a fixed set of values, with those values. The template parser uses this
/// list to reject a misspelled value in a condition.
const CHOICES: [(Variable, &[&str]); 7] = [
    (Variable::State, &["down", "still-down", "acknowledged", "up"]),
    (Variable::Verb, &VERBS),
    (Variable::Repetition, &["true", "false"]),
    (Variable::Purpose, &["alert", "test", "rehearsal"]),
    (Variable::Severity, &["critical", "error", "warning", "info"]),
    (Variable::Previous, &["up", "warning", "partly", "down", "unreachable", "paused", "unknown"]),
    (Variable::Color, &["red", "amber", "grey", "green"]),
];

impl Variable {
    pub(super) fn named(name: &str) -> Result<Self, String> {
        let found = VARIABLES.iter().find(|(known, _)| *known == name);
        found.map(|(_, variable)| *variable).ok_or_else(|| {
            let names: Vec<_> = VARIABLES.iter().map(|(name, _)| *name).collect();
            format!(
                "unknown variable `{}`{}",
                first_word(name),
                suggest::did_you_mean(name, &names)
            )
        })
    }

    /// Returns all possible values of this variable, if it has a fixed set of values.
    pub(super) fn choices(self) -> Option<&'static [&'static str]> {
        CHOICES.iter().find(|(variable, _)| *variable == self).map(|(_, words)| *words)
    }

    pub(super) fn is_number(self) -> bool {
        matches!(self, Self::Reports | Self::Passing | Self::Failing | Self::Count)
    }
}

/// Returns the first word of `text`, for quoting in an error message. Quoting more could reveal a
/// secret: if a tag lacks its closing braces, `text` includes all the rest of a request body.
pub(super) fn first_word(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric() && !"._-".contains(c)).next().unwrap_or_default()
}
