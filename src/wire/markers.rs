//! Fixed strings that have a meaning in the protocol: the receiver of a message compares a text
//! field with them to decide what to do.
//!
//! Although they look like sentences, they are part of the wire protocol and must never be
//! reworded. Messages for users are defined in the code that displays them.

/// The `obstacle` that a node reports for a service whose file exists but has not been read,
/// because no service runner is running. This exact text tells the receiver that the file has not
/// been deleted.
pub const FILE_UNREAD: &str = "the service runner is not running";

/// The master's error message if a node reports that a job has missed its time slot, although the
/// job was in fact started. That node checks for this text when it chooses the job's exit code.
pub const SLOT_STARTED: &str = "a master has started this slot";

/// The master's error message if a node reports that a job has missed its time slot, while the
/// master's own copy of the job is waiting to start. That node then keeps waiting (R316).
pub const SLOT_CLAIMED: &str = "the master is about to start this slot";
