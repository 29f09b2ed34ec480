//! Reports about the web interface, and the replicated record of sessions that were signed out.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The output of `quorate web status --json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct WebReport {
    /// Always 1.
    pub schema: u32,
    /// Whether cluster.yaml enables the web interface.
    pub enabled: bool,
    /// The `url` in cluster.yaml; null if there is none.
    pub url: Option<String>,
    /// The web listeners of at most 64 nodes: first the queried node, then the other voters, then
    /// the observers. Empty while the web interface is disabled.
    pub nodes: Vec<NodeWebReport>,
}

/// The web listener of one node, as that node reports it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeWebReport {
    /// The node's name.
    pub node: String,
    /// The revision of cluster.yaml that the node's listener has applied; null if the node has not
    /// answered.
    pub revision: Option<u64>,
    /// The URL at which the node serves the web interface; null if it does not serve it.
    pub url: Option<String>,
    /// The SHA-256 fingerprint of the node's certificate, in hexadecimal; null without HTTPS.
    pub certificate: Option<String>,
    /// Why the node does not serve the web interface; null if it does.
    pub reason: Option<String>,
}

/// The name under which `SignOuts` is replicated.
pub const SIGN_OUT_RECORD: &str = "signed-out";
/// The maximum lifetime of a login session: 30 days.
pub const SESSION_MS_MAX: u64 = 30 * 24 * 3_600_000;
/// The maximum number of sign-outs that are stored for one operator.
const SIGN_OUTS_MAX: usize = 32;

/// Identifies a login session by the operator's name and the start time, in milliseconds since
/// 1970.
pub type SessionName = (String, u64);

/// The login sessions that were signed out. For each operator, they are stored as a sorted list of
/// their start times.
///
/// When a list overflows, its oldest entry is dropped. That must not make the session valid again.
/// So if a list is full, all sessions that are older than its first entry count as signed out too.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SignOuts(BTreeMap<String, Vec<u64>>);

impl SignOuts {
    /// Whether the given session counts as signed out.
    pub fn has(&self, (operator, began_ms): &SessionName) -> bool {
        let Some(starts) = self.0.get(operator) else { return false };

        // When the list of sign-outs is full, its oldest entries are dropped. If this session is
        // older than all remaining entries, its own entry may have been dropped. To be safe, treat
        // it as signed out.
        let may_be_dropped = starts.len() >= SIGN_OUTS_MAX && *began_ms < starts[0];
        starts.contains(began_ms) || may_be_dropped
    }

    /// Records `session` as signed out, and removes the operators whose recorded sessions have all
    /// expired.
    pub fn add(&mut self, session: &SessionName, now_ms: u64) {
        if self.has(session) {
            return;
        }

        let is_live = |began_ms: &u64| began_ms.saturating_add(SESSION_MS_MAX) > now_ms;
        self.0.retain(|_, starts| starts.iter().any(is_live));

        // Keep the list sorted, and drop its oldest entries if it becomes too long.
        let (operator, began_ms) = session;
        let starts = self.0.entry(operator.clone()).or_default();
        starts.insert(starts.partition_point(|start| start < began_ms), *began_ms);
        starts.drain(..starts.len().saturating_sub(SIGN_OUTS_MAX));
    }
}
