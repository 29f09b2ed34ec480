//! Values of text fields that the receiver compares in order to decide.
//!
//! They read as sentences because earlier releases send them so. They belong to the wire protocol
//! and must never be reworded. The messages for people are written where they are shown.

/// The `obstacle` of a service whose file no service runner has read. It distinguishes an unread
/// file from a deleted one.
pub const FILE_UNREAD: &str = "the service runner is not running";

/// The master's refusal to record a slot as missed, because a master has started that slot. It
/// decides the exit code of the job on the node that asked.
pub const SLOT_STARTED: &str = "a master has started this slot";
