//! The input of a hook: the reason for the run, this node's role, and the term.
//!
//! A hook receives this input in three forms: as arguments, as environment variables, and as a JSON
//! object on its standard input.

use std::ffi::OsString;
use std::path::PathBuf;

use quorate_settings::hooks::ArgvStyle;
use quorate_wire::control::SCHEMA;
use quorate_wire::{environment as names, json};
use serde::Serialize;
use serde_json::Value;

/// The priority argument for hooks that use keepalived's calling convention. It is the same on all
/// nodes.
const PRIORITY: &str = "100";

/// The role of a node, as it is passed to hooks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum HookRole {
    /// This node is master.
    Master,
    /// Another node is master, or may be.
    Backup,
    /// This node is not master and has no quorum.
    NoQuorum,
}

impl HookRole {
    /// Returns the name of the role that is passed to hooks.
    pub fn word(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::Backup => "backup",
            Self::NoQuorum => "no_quorum",
        }
    }

    /// Returns the role whose name is `word`.
    pub fn parse(word: &str) -> Option<Self> {
        [Self::Master, Self::Backup, Self::NoQuorum].into_iter().find(|role| role.word() == word)
    }

    /// Returns keepalived's name for this role.
    fn keepalived(self) -> &'static str {
        match self {
            Self::Master => "MASTER",
            Self::Backup => "BACKUP",
            Self::NoQuorum => "FAULT",
        }
    }
}

/// The information that is passed to one run of a hook.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HookContext {
    /// `master`, `backup`, `no_quorum`, or the code of an event.
    pub event: String,
    /// This node's current role.
    pub role: HookRole,
    /// This node's previous role, if it is known.
    pub prev_role: Option<HookRole>,
    /// This node's name.
    pub node: String,
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id, in hexadecimal.
    pub cluster_id: String,
    /// The master's name, if there is one.
    pub master: Option<String>,
    /// The address at which peers reach the master.
    pub master_address: Option<String>,
    /// The name of the previous master.
    pub prev_master: Option<String>,
    /// The election term, which can be used as a fencing token (R35).
    pub term: u64,
    /// A sequence number, which is greater for later runs.
    pub seq: u64,
    /// The code of the reason for the change of role, or for the event.
    pub reason: Option<String>,
    /// The remaining time of this node's lease in milliseconds, if the node is master.
    pub lease_ms: Option<u64>,
    /// The time of this run in UTC, as RFC 3339.
    pub timestamp: String,
    /// The daemon's control socket.
    #[serde(serialize_with = "json::lossy_path")]
    pub socket: PathBuf,
    /// The daemon's version.
    pub version: String,
    /// For the `event` hook: the number of events that were dropped before this one because the
    /// hook was too slow.
    pub lost: Option<u64>,
}

impl HookContext {
    /// Returns the hook's command line: the `configured` command, followed by the arguments that
    /// `style` prescribes.
    pub fn argv(&self, configured: &[String], style: ArgvStyle) -> Vec<OsString> {
        let appended = match style {
            ArgvStyle::Quorate => vec![self.event.as_str(), self.role.word(), &self.cluster],
            ArgvStyle::Keepalived => {
                vec!["INSTANCE", &self.cluster, self.role.keepalived(), PRIORITY]
            }
        };

        configured
            .iter()
            .map(OsString::from)
            .chain(appended.into_iter().map(OsString::from))
            .collect()
    }

    /// Returns the hook's complete environment. No variable is inherited from the daemon, and
    /// unknown values are empty strings.
    pub fn environment(&self) -> Vec<(String, String)> {
        let input = self.input();
        // Each `QUORATE_*` variable takes its value from the corresponding key of the JSON input.
        let quorate_variables =
            names::NAMES.map(|name| (name, environment_value(&input[names::key(name)])));

        let all = names::plain().into_iter().chain(quorate_variables);
        all.map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// Returns the hook's standard input: the context as one line of JSON, in which unknown values
    /// are null.
    pub fn stdin(&self) -> Vec<u8> {
        json::line(&self.input()).into_bytes()
    }

    /// Returns the context as a JSON object, with the schema version added.
    fn input(&self) -> Value {
        serde_json::to_value(HookInput { schema: SCHEMA, context: self })
            .expect("a context has string keys only")
    }
}

/// The JSON object on a hook's standard input.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Hook"))]
pub struct HookInput<'a> {
    schema: u32,
    #[serde(flatten)]
    context: &'a HookContext,
}

/// Converts a JSON value to the text of an environment variable. NUL bytes are removed, because a
/// variable cannot contain them.
fn environment_value(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.replace('\0', ""),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => value.to_string(),
    }
}
