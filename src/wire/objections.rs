//! The entries of `objections` in the status report. An objection is a reason why this node should
//! not be master. Each entry has the form `SOURCE: REASON`.

/// The component that reports a reason why this node should not be master.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ObjectionSource {
    /// The health command fails.
    Health,
    /// The hooks have not cleaned up after this node's last term as master.
    Hooks,
    /// The hardware watchdog cannot be armed.
    Watchdog,
    /// Processes from this node's last term as master are still alive.
    Processes,
    /// The service runner is not running, is still starting, or has not cleaned up after this
    /// node's last term as master.
    ServiceRunner,
    /// This node would be unable to run some services.
    Services,
    /// This node lacks some of the master's services.
    MissingServices,
}

impl ObjectionSource {
    /// Returns the name of this source, as `quorate status` shows it.
    pub fn word(self) -> &'static str {
        match self {
            Self::Health => "health",
            Self::Hooks => "hooks",
            Self::Watchdog => "watchdog",
            Self::Processes => "processes",
            Self::ServiceRunner | Self::Services | Self::MissingServices => "services",
        }
    }

    /// Formats `reason` as an entry of `objections`: `SOURCE: REASON`.
    pub fn entry(self, reason: &str) -> String {
        format!("{}: {reason}", self.word())
    }

    /// Whether `entry` begins with the name of this source.
    pub fn is_source_of(self, entry: &str) -> bool {
        entry.split_once(": ").is_some_and(|(source, _)| source == self.word())
    }
}
