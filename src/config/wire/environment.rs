//! Environment variables that quorate sets for hooks and for programs under `quorate run`.

/// Search path of hooks.
pub const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Locale of hooks.
pub(crate) const LANG: &str = "C.UTF-8";
/// Home directory of hooks.
pub(crate) const HOME: &str = "/";

/// Why it was started: `master`, `backup`, `no_quorum`, or an event code.
pub const EVENT: &str = "QUORATE_EVENT";
/// This node's role: `master`, `backup` or `no_quorum`.
pub const ROLE: &str = "QUORATE_ROLE";
/// The previous role.
pub(crate) const PREV_ROLE: &str = "QUORATE_PREV_ROLE";
/// This node's name.
pub const NODE: &str = "QUORATE_NODE";
/// The cluster's name.
pub const CLUSTER: &str = "QUORATE_CLUSTER";
/// The cluster's id, hexadecimal.
pub const CLUSTER_ID: &str = "QUORATE_CLUSTER_ID";
/// The master's name.
pub const MASTER: &str = "QUORATE_MASTER";
/// The address at which peers reach the master.
pub const MASTER_ADDRESS: &str = "QUORATE_MASTER_ADDRESS";
/// The previous master's name.
pub(crate) const PREV_MASTER: &str = "QUORATE_PREV_MASTER";
/// The fencing token (R35).
pub const TERM: &str = "QUORATE_TERM";
/// Sequence number of hook calls, for each node.
pub(crate) const SEQ: &str = "QUORATE_SEQ";
/// The reason code.
pub(crate) const REASON: &str = "QUORATE_REASON";
/// How many events the `event` hook missed before this one.
pub const LOST: &str = "QUORATE_LOST";
/// Rest of the lease, in milliseconds.
pub const LEASE_MS: &str = "QUORATE_LEASE_MS";
/// Time of the event: RFC 3339, UTC.
pub(crate) const TIMESTAMP: &str = "QUORATE_TIMESTAMP";
/// Path of the control socket.
pub const SOCKET: &str = "QUORATE_SOCKET";
/// The daemon's version.
pub const VERSION: &str = "QUORATE_VERSION";
/// Only for `quorate run --once`: the name of the job.
pub const JOB: &str = "QUORATE_JOB";
/// Only for `quorate run --once`: the beginning of the slot, RFC 3339, UTC.
pub const SLOT: &str = "QUORATE_SLOT";

/// The name of the service, for its steps and probes.
pub const SERVICE: &str = "QUORATE_SERVICE";
/// Why a step is stopped: `planned`, or `lost` with the lease.
pub const STOP: &str = "QUORATE_STOP";

/// The variables of hooks, in the order for display.
pub const NAMES: [&str; 17] = [
    EVENT,
    ROLE,
    PREV_ROLE,
    NODE,
    CLUSTER,
    CLUSTER_ID,
    MASTER,
    MASTER_ADDRESS,
    PREV_MASTER,
    TERM,
    SEQ,
    REASON,
    LEASE_MS,
    TIMESTAMP,
    SOCKET,
    VERSION,
    LOST,
];

/// Environment of every program that is not started from a shell.
pub fn plain() -> [(&'static str, String); 3] {
    [("PATH", PATH), ("LANG", LANG), ("HOME", HOME)].map(|(name, value)| (name, value.to_owned()))
}

/// The key that corresponds to one of our [`NAMES`] in the JSON that a hook reads.
pub fn key(name: &str) -> String {
    name.strip_prefix("QUORATE_").unwrap_or(name).to_ascii_lowercase()
}
