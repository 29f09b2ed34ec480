//! The variables of templates. contrib/doc/contacts.md explains them.

use quorate_config::settings::suggest;

macro_rules! variables {
    ($($name:literal => $variant:ident,)*) => {
        /// A variable. Releases before 0.9 know those up to `Text`.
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

/// The value of each variable. The number is a length in bytes that a subject or text should fit.
pub type Values<'a> = &'a dyn Fn(Variable, usize) -> String;

/// The values of `verb`, the most urgent first.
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

/// The variables that have one of a few values, so that a misspelled condition is found early.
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

    /// All its values, if there are only a few.
    pub(super) fn choices(self) -> Option<&'static [&'static str]> {
        CHOICES.iter().find(|(variable, _)| *variable == self).map(|(_, words)| *words)
    }

    pub(super) fn is_number(self) -> bool {
        matches!(self, Self::Reports | Self::Passing | Self::Failing | Self::Count)
    }
}

/// What an error may quote of `text`. After a missing brace comes the rest of a body, which may
/// contain a secret.
pub(super) fn first_word(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric() && !"._-".contains(c)).next().unwrap_or_default()
}
