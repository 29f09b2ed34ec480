//! The input of a hook: why it runs, this node's role and its term; as arguments, as environment
//! and as one JSON object.

use std::ffi::OsString;
use std::path::PathBuf;

use quorate_config::settings::hooks::ArgvStyle;
use quorate_config::wire::control::SCHEMA;
use quorate_config::wire::{environment as names, json};
use serde::Serialize;
use serde_json::Value;

/// keepalived passes a priority to its scripts; here it is the same for all.
const PRIORITY: &str = "100";

/// A node's role, as its hooks know it.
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
    /// The name that hooks get.
    pub fn word(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::Backup => "backup",
            Self::NoQuorum => "no_quorum",
        }
    }

    /// The role with the name `word`.
    pub fn parse(word: &str) -> Option<Self> {
        [Self::Master, Self::Backup, Self::NoQuorum].into_iter().find(|role| role.word() == word)
    }

    /// The state in keepalived's terms.
    fn keepalived(self) -> &'static str {
        match self {
            Self::Master => "MASTER",
            Self::Backup => "BACKUP",
            Self::NoQuorum => "FAULT",
        }
    }
}

/// The facts for one run of a hook.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HookContext {
    /// `master`, `backup`, `no_quorum`, or the code of an event.
    pub event: String,
    /// This node's current role.
    pub role: HookRole,
    /// Its previous role, if that is known.
    pub prev_role: Option<HookRole>,
    /// This node's name.
    pub node: String,
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id, hexadecimal.
    pub cluster_id: String,
    /// The master's name, if there is one.
    pub master: Option<String>,
    /// The address at which peers reach the master.
    pub master_address: Option<String>,
    /// The name of the previous master.
    pub prev_master: Option<String>,
    /// The fencing token (R35).
    pub term: u64,
    /// A sequence number: a larger one is later.
    pub seq: u64,
    /// The code of the reason.
    pub reason: Option<String>,
    /// The remaining time of this node's lease, if it is master.
    pub lease_ms: Option<u64>,
    /// When it happened: RFC 3339, UTC.
    pub timestamp: String,
    /// The daemon's control socket.
    #[serde(serialize_with = "json::lossy_path")]
    pub socket: PathBuf,
    /// The daemon's version.
    pub version: String,
    /// For an event: how many were dropped before it, because the hook was too slow.
    pub lost: Option<u64>,
}

impl HookContext {
    /// The command line: the command's `own` arguments, and what `style` appends to them.
    pub fn argv(&self, own: &[String], style: ArgvStyle) -> Vec<OsString> {
        let more = match style {
            ArgvStyle::Quorate => vec![self.event.as_str(), self.role.word(), &self.cluster],
            ArgvStyle::Keepalived => {
                vec!["INSTANCE", &self.cluster, self.role.keepalived(), PRIORITY]
            }
        };
        own.iter().map(OsString::from).chain(more.into_iter().map(OsString::from)).collect()
    }

    /// The complete environment. It contains nothing of the daemon's own; unknown values are empty.
    pub fn environment(&self) -> Vec<(String, String)> {
        let input = self.input();
        let own = names::NAMES.map(|name| (name, text(&input[names::key(name)])));
        let all = names::plain().into_iter().chain(own);
        all.map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// The same as one line of JSON: numbers are numbers, and unknown values are null.
    pub fn stdin(&self) -> Vec<u8> {
        json::line(&self.input()).into_bytes()
    }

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

/// A fact as an environment variable, which cannot contain a zero byte.
fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.replace('\0', ""),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => value.to_string(),
    }
}
