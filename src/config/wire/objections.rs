//! The entries of `objections` in the status, which have the form `SOURCE: REASON`.

/// A source of objections to this node as master.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ObjectionSource {
    /// The health command.
    Health,
    /// The hooks: what ran as master earlier has not been undone.
    Hooks,
    /// The hardware watchdog: it cannot be armed.
    Watchdog,
    /// Processes of an earlier mastership that are still alive.
    Processes,
    /// The service runner: it is missing, starting, or has not undone a mastership.
    ServiceRunner,
    /// Services that this node could not run.
    Services,
    /// Services of the master that this node lacks.
    MissingServices,
}

impl ObjectionSource {
    /// The name in `status`.
    pub fn word(self) -> &'static str {
        match self {
            Self::Health => "health",
            Self::Hooks => "hooks",
            Self::Watchdog => "watchdog",
            Self::Processes => "processes",
            Self::ServiceRunner | Self::Services | Self::MissingServices => "services",
        }
    }

    /// The entry of `objections` for `reason`.
    pub fn entry(self, reason: &str) -> String {
        format!("{}: {reason}", self.word())
    }

    /// Whether `entry` has the name of this source.
    pub fn is_source_of(self, entry: &str) -> bool {
        entry.split_once(": ").is_some_and(|(source, _)| source == self.word())
    }
}
