//! Reports about the web interface, and the replicated record of sessions that were signed out.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// `quorate web status --json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct WebReport {
    /// Always 1.
    pub schema: u32,
    /// Whether cluster.yaml enables the web interface.
    pub enabled: bool,
    /// The `url` in cluster.yaml; null if there is none.
    pub url: Option<String>,
    /// The queried node, the other voters, then observers, at most 64; none while the web interface is off.
    pub nodes: Vec<NodeWebReport>,
}

/// The web listener of one node, as that node reports it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeWebReport {
    /// The node's name.
    pub node: String,
    /// The revision of cluster.yaml that its listener follows; null if it has not answered.
    pub revision: Option<u64>,
    /// Where it serves the web interface; null if it does not.
    pub url: Option<String>,
    /// The SHA-256 fingerprint of its certificate, in hexadecimal; null without HTTPS.
    pub certificate: Option<String>,
    /// Why it does not serve the web interface; null if it does.
    pub reason: Option<String>,
}

/// The name of the replicated record.
pub const SIGN_OUT_RECORD: &str = "signed-out";
/// The longest life of a session.
pub const SESSION_MS_MAX: u64 = 30 * 24 * 3_600_000;
/// Most sign-outs that are kept for one operator.
const SIGN_OUTS_MAX: usize = 32;

/// A session: its operator, and when it began, in milliseconds since 1970.
pub type SessionName = (String, u64);

/// The sessions that were signed out: for each operator their beginnings, in order. A full list
/// also stands for every session that began before its first entry, so none is ever forgotten.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SignOuts(BTreeMap<String, Vec<u64>>);

impl SignOuts {
    pub fn has(&self, (operator, began_ms): &SessionName) -> bool {
        self.0.get(operator).is_some_and(|all| {
            all.contains(began_ms) || all.len() >= SIGN_OUTS_MAX && *began_ms < all[0]
        })
    }

    /// Adds a session, and forgets operators whose sessions have all expired.
    pub fn add(&mut self, session: &SessionName, now_ms: u64) {
        if self.has(session) {
            return;
        }
        let is_live = |began_ms: &u64| began_ms.saturating_add(SESSION_MS_MAX) > now_ms;
        self.0.retain(|_, all| all.iter().any(is_live));
        let all = self.0.entry(session.0.clone()).or_default();
        all.insert(all.partition_point(|it| *it < session.1), session.1);
        all.drain(..all.len().saturating_sub(SIGN_OUTS_MAX));
    }
}
