//! An event of the daemon, as the store thread and the network report it.

use quorate_wire::codes::{Code, Severity};

/// An event in the form in which it is logged and sent to subscribers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DaemonEvent {
    pub code: Code,
    pub severity: Severity,
    /// The code of the event's cause, if it has one.
    pub reason: Option<Code>,
    /// A description of the event in one sentence.
    pub message: String,
}

impl DaemonEvent {
    /// Creates an event with the default severity of `code`.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, severity: code.row().severity, reason: None, message: message.into() }
    }

    /// Overrides the default severity. This is for codes that report both good and bad outcomes.
    pub fn with_severity(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }

    pub fn with_reason(self, reason: Code) -> Self {
        Self { reason: Some(reason), ..self }
    }
}
