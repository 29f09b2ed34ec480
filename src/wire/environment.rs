//! Environment variables that quorate sets for hooks and for programs under `quorate run`.

/// The value of `PATH` for hooks.
pub const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The value of `LANG` for hooks.
pub(crate) const LANG: &str = "C.UTF-8";
/// The value of `HOME` for hooks.
pub(crate) const HOME: &str = "/";

/// The reason why the hook was started: `master`, `backup`, `no_quorum`, or an event code.
pub const EVENT: &str = "QUORATE_EVENT";
/// This node's role: `master`, `backup` or `no_quorum`.
pub const ROLE: &str = "QUORATE_ROLE";
/// This node's previous role.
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
/// The election term, which storage can use as a fencing token (R35).
pub const TERM: &str = "QUORATE_TERM";
/// The sequence number of the hook call, counted separately on each node.
pub(crate) const SEQ: &str = "QUORATE_SEQ";
/// The code of the reason for the event, as listed by `quorate explain`.
pub(crate) const REASON: &str = "QUORATE_REASON";
/// How many events the `event` hook missed before this one.
pub const LOST: &str = "QUORATE_LOST";
/// The remaining time of the master's lease, in milliseconds.
pub const LEASE_MS: &str = "QUORATE_LEASE_MS";
/// The time of the event, in RFC 3339 format and UTC.
pub(crate) const TIMESTAMP: &str = "QUORATE_TIMESTAMP";
/// The path of the daemon's control socket.
pub const SOCKET: &str = "QUORATE_SOCKET";
/// The daemon's version.
pub const VERSION: &str = "QUORATE_VERSION";
/// The name of the job. It is set only for `quorate run --once`.
pub const JOB: &str = "QUORATE_JOB";
/// The start of the period for which the job runs, in RFC 3339 format and UTC. It is set only for
/// `quorate run --once`.
pub const SLOT: &str = "QUORATE_SLOT";

/// The name of the service. It is set for the service's steps and probes.
pub const SERVICE: &str = "QUORATE_SERVICE";
/// The reason why a step of a service is stopped: `planned`, or `lost` if the node has lost its
/// lease as master.
pub const STOP: &str = "QUORATE_STOP";
/// `1` for the program of a probe that has to keep running, and to answer questions.
pub const RESIDENT: &str = "QUORATE_RESIDENT";

/// The secret with which `quorate serve --peers` founds a cluster. Every program that inherits
/// quorate's environment is started without this variable.
pub const SECRET: &str = "QUORATE_SECRET";

/// The variables of the daemon that the program of `quorate serve -- CMD` does not inherit: those
/// that admit a node to the cluster, and those with which systemd addresses the daemon
/// (sd_notify(3), sd_watchdog_enabled(3)).
pub const DAEMON_ONLY: [&str; 7] = [
    SECRET,
    "QUORATE_SECRET_FILE",
    "QUORATE_JOIN",
    "QUORATE_JOIN_FILE",
    "NOTIFY_SOCKET",
    "WATCHDOG_PID",
    "WATCHDOG_USEC",
];

/// The names of the variables that hooks get, in display order.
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

/// Returns the base environment for programs that do not inherit one from a user's shell.
pub fn plain() -> [(&'static str, String); 3] {
    [("PATH", PATH), ("LANG", LANG), ("HOME", HOME)].map(|(name, value)| (name, value.to_owned()))
}

/// Converts one of [`NAMES`] to its key in the JSON that a hook reads. For example, `QUORATE_NODE`
/// becomes `node`.
pub fn key(name: &str) -> String {
    name.trim_prefix("QUORATE_").to_ascii_lowercase()
}
