//! The settings of a supervised program: what it starts with, and how it is asked to stop.

use alloc::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The working directory, variables and log of a `command` step. Each field but the last two is the
/// key of the same name in the service file.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ProgramSetup {
    pub dir: Option<String>,
    pub env: BTreeMap<String, String>,
    pub env_file: Option<String>,
    pub log: Option<String>,
    /// Whether this is the program of `quorate serve -- CMD`. It starts with the daemon's directory,
    /// variables and umask, and may belong to any account.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_from_command_line: bool,
    /// The name under which the runner knows the containers of the program, if it starts any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub containers: Option<String>,
}

/// How a program is asked to stop. This has no effect on the SIGKILL at its deadline.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StopRequest {
    pub signal: StopSignal,
    pub to: SignalTarget,
}

/// The signals that can ask a program to stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum StopSignal {
    #[default]
    Term,
    Int,
    Quit,
    Hup,
    Usr1,
    Usr2,
    Winch,
}

impl StopSignal {
    /// Each signal with its name. The default comes first.
    pub const NAMED: [(&str, Self); 7] = [
        ("TERM", Self::Term),
        ("INT", Self::Int),
        ("QUIT", Self::Quit),
        ("HUP", Self::Hup),
        ("USR1", Self::Usr1),
        ("USR2", Self::Usr2),
        ("WINCH", Self::Winch),
    ];

    /// Returns the signal with this name, which may be in any case and may begin with `SIG`.
    pub fn named(name: &str) -> Option<Self> {
        let name = name.to_ascii_uppercase();
        let name = name.trim_prefix("SIG");
        Self::NAMED.iter().find(|(known, _)| *known == name).map(|(_, signal)| *signal)
    }

    pub fn name(self) -> &'static str {
        let named = Self::NAMED.iter().find(|(_, signal)| *signal == self);
        named.expect("every signal is listed").0
    }

    /// Lists the names, for an error message.
    pub fn names() -> String {
        Self::NAMED.map(|(name, _)| name).join(", ")
    }
}

/// The processes that get the request to stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum SignalTarget {
    /// The program and all its descendants.
    #[default]
    All,
    /// Only the process that was started, which stops its children itself.
    First,
}
