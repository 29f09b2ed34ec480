//! The messages of `quorate service signal` and `service show`, which ask about the running programs
//! of a service.
//!
//! ```text
//! command ──► daemon ──► daemon of the master ──► its service runner ──► program
//! ```
//!
//! Process ids are not replicated, because a program that recycles would cause a commit every second.

use serde::{Deserialize, Serialize};

/// A request about the programs of a service's `command` steps on the master.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ProgramQuery {
    pub service: String,
    pub action: ProgramAction,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProgramAction {
    /// Lists the main process of each program.
    List,
    /// Sends the signal to the main process of each program.
    Signal(ProgramSignal),
}

/// A signal that an operator may send. It is transmitted by name, because the numbers depend on the
/// processor.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum ProgramSignal {
    Hup,
    Usr1,
    Usr2,
    Winch,
    Ttin,
    Ttou,
    Alrm,
    Cont,
    Int,
    Quit,
    Term,
    Abrt,
    Kill,
}

impl ProgramSignal {
    pub const ALL: [Self; 13] = [
        Self::Hup,
        Self::Usr1,
        Self::Usr2,
        Self::Winch,
        Self::Ttin,
        Self::Ttou,
        Self::Alrm,
        Self::Cont,
        Self::Int,
        Self::Quit,
        Self::Term,
        Self::Abrt,
        Self::Kill,
    ];

    /// Returns the signal with this name, which may be in any case and may begin with `SIG`.
    pub fn named(name: &str) -> Option<Self> {
        let name = name.to_ascii_uppercase();
        let name = name.trim_prefix("SIG");
        Self::ALL.into_iter().find(|signal| signal.name() == name)
    }

    /// Returns the name without `SIG`, such as `HUP`.
    pub fn name(self) -> String {
        format!("{self:?}").to_ascii_uppercase()
    }
}

/// The answer to a `ProgramQuery`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProgramAnswer {
    /// The master's service runner has carried the request out, as far as it could.
    Done(ProgramOutcome),
    /// The request was rejected for this reason, and no signal was sent.
    Rejected(String),
    /// The answer is missing for this reason, so a signal may or may not have been sent.
    Unknown(String),
}

/// What the service runner has done for a `ProgramQuery`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ProgramOutcome {
    /// The processes that were found, and have got the signal if there was one.
    pub processes: Vec<ServiceProcess>,
    /// Why the other programs are not among `processes`.
    pub problems: Vec<String>,
    /// For each unit of the service, which gets no signal, the advice on how to reload it.
    pub unit_advice: Vec<String>,
}

/// The main process of a service's program.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServiceProcess {
    /// The node on which the process runs.
    pub node: String,
    /// The process id, in the PID namespace of that node's service runner.
    pub pid: i32,
    /// The name of the process, as `ps -o comm` shows it.
    pub name: String,
}

impl std::fmt::Display for ServiceProcess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "process {} ({}) on {}", self.pid, self.name, self.node)
    }
}
